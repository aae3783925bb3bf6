// Keys expire by the time that proxies tell the cluster, in the order of commands. This class does
// so before a write, or when a read has met a key that is due; see also ExpirySweeper. It
// asks for the store's status at start, while commands come, and while its clock is skewed. Before
// that it reads the clock of one key class, which a loading replica answers long before the status.
#pragma once

#include <cstdint>
#include <vector>

#include "proxy/cluster/cluster_time.h"
#include "proxy/cluster/session_pool.h"
#include "proxy/jobs/background_job.h"

namespace annulus::proxy {

class ClockSync final : public BackgroundJob {
 public:
  class StatusSink {
   public:
    /// Returns whether the store's status is needed before it is due.
    virtual bool wants_status() const = 0;
    virtual void on_status(const statemachine::kv::KvStatus& status, Nanos asked_at) = 0;

   protected:
    ~StatusSink() = default;
  };

  ClockSync(ThreadState& state, statemachine::PartitionedClient& client, SessionPool& sessions,
            StatusSink& sink)
      : state_(state), client_(client), sessions_(sessions), sink_(sink) {}

  ClusterTime& time() { return time_; }
  /// Commands of the store wait until this is true.
  bool is_settled() const {
    return (time_.known() && !repair_undecided_ && !repairing_) || state_.options.services.kv == 0;
  }
  /// A command of this thread gives a key an expiry time.
  void note_expiry(Nanos now) { expiry_set_at_ = now; }
  /// Tells the time if that is due. It goes in the session of the write that it is for, which must
  /// not overtake it. If `session` is null, any session will do.
  void tell_time(const statemachine::SessionHandle* session, std::uint32_t place, Nanos now);
  /// Returns false if the last status has shown that no key expires, and is recent enough.
  bool may_have_expiry() const {
    return may_have_expiry_ || status_asked_at_ - expiry_set_at_ < kSecond / 2;
  }
  /// When a command last needed a tick of this partition.
  Nanos told_at(std::uint32_t place) { return ticks_of(place).sent_at; }
  /// Sends a tick that searches a partition for expired keys. Its answer has `tag`. Returns false
  /// if no session takes it.
  bool send_search(std::uint32_t place, std::uint64_t tag, Nanos now);
  /// Call it for each read. Returns true if the read has to be ordered behind a tick.
  bool precedes_read(std::uint32_t place, bool counts_keys, Nanos now);
  /// A read of these partitions waits until their clock has reached `time_ms`.
  void on_clock_behind(consensus::PartitionMask partitions, std::uint64_t time_ms);

  /// Sets the cluster's calendar time to this machine's, if the last status has called for that.
  void repair_if_wanted(Nanos now);
  /// Publishes the clock's skew, and asks for the store's status if that is due or wanted.
  void poll(Nanos now) override;
  void on_answer(const statemachine::Completion& completion, Nanos now) override;

 private:
  static constexpr Nanos kLongAgo = -3'600 * kSecond;

  /// The ticks for one partition, or for all of them together.
  struct Ticks {
    Nanos sent_at = kLongAgo;
    std::uint64_t sent_ms = 0;
    std::uint64_t wanted_ms = 0;  // by a read, since the last poll()
  };

  bool is_in_use(Nanos now) const { return may_have_expiry_ || now - expiry_set_at_ < kSecond; }
  Ticks& ticks_of(std::uint32_t place) {
    return ticks_[std::min<std::size_t>(place, ticks_.size() - 1)];
  }
  void send_wanted_ticks(Nanos now);
  void send_time(const statemachine::SessionHandle* session, std::uint32_t place, Nanos now);
  void encode_tick(const statemachine::kv::KvRequest& request, std::span<std::byte> body) const;
  bool submit(const statemachine::kv::KvRequest& request, std::uint64_t tag, Nanos now);

  ThreadState& state_;
  statemachine::PartitionedClient& client_;
  SessionPool& sessions_;
  StatusSink& sink_;
  ClusterTime time_;
  /// The last entry is for all partitions together.
  std::vector<Ticks> ticks_{client_.lanes().size()};
  std::uint32_t ticks_in_flight_ = 0;
  bool replicas_check_time_ = false;
  Nanos expiry_set_at_ = kLongAgo;
  Nanos status_asked_at_ = kLongAgo;
  Nanos skew_checked_at_ = kLongAgo;
  Nanos repaired_at_ = kLongAgo;
  bool may_have_expiry_ = true;  // It is false only if the last status has said so.
  bool status_wanted_ = false;
  bool status_pending_ = false;  // or a reading of the clock
  bool status_known_ = false;
  bool replicas_read_clock_ = true;  // Those of earlier releases do not know KvOp::kReadClock.
  bool repair_undecided_ = false;
  bool repair_wanted_ = false;
  bool repairing_ = false;
};

}  // namespace annulus::proxy
