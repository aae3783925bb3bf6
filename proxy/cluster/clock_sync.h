// Keys expire by the time that proxies tell the cluster, in the order of commands. This job sends
// such a tick before a write, or when a read has met a key that is due; see also ExpirySweeper. The
// time comes from a ClusterClock, whose ClockKeeper reads the store's clock and status through it.
#pragma once

#include <cstdint>
#include <vector>

#include "consensus/clock/cluster_clock.h"
#include "proxy/cluster/background_job.h"
#include "proxy/cluster/session_pool.h"
#include "services/kv/clock_keeper.h"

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

  ClockSync(ThreadState& state, statemachine::Client& client, SessionPool& sessions,
            StatusSink& sink);

  consensus::ClusterClock& time() { return time_; }
  /// Commands of the store wait until this is true.
  bool is_settled() const { return keeper_.is_settled() || state_.options.services.kv == 0; }
  /// A command of this thread gives a key an expiry time.
  void note_expiry(Nanos now) {
    expiry_set_at_ = now;
    ++ticks_.expiries_since;
  }
  /// Tells the time if that is due. It goes in the session of the write that it is for, which must
  /// not overtake it. If `session` is null, any session will do.
  void tell_time(const statemachine::SessionHandle* session, Nanos now);
  /// Returns false if the last status has shown that no key expires, and is recent enough.
  bool may_have_expiry() const {
    return may_have_expiry_ || keeper_.status_asked_at() - expiry_set_at_ < kSecond / 2;
  }
  /// When a command last needed a tick.
  Nanos told_at() const { return ticks_.sent_at; }
  /// Sends a tick that searches for expired keys. The answer of one group has `tag`. Returns false
  /// if no session takes it.
  bool send_search(std::uint32_t place, std::uint64_t tag, Nanos now);
  /// Call it for each read. Returns true if the read has to be ordered behind a tick.
  bool precedes_read(std::uint32_t place, bool counts_keys, Nanos now);
  /// A read waits until the clock has reached `time_ms`.
  void on_clock_behind(std::uint64_t time_ms);
  /// Sets the clocks of all entity services right, and marks them so that their drivers follow.
  /// Returns false if it has to be called again.
  bool mark_entity_clocks(Nanos now);

  void poll(Nanos now) override;
  Nanos deadline(Nanos /*now*/) const override { return keeper_.deadline(); }
  void on_answer(const statemachine::Completion& completion, Nanos now) override;

 private:
  static constexpr Nanos kLongAgo = -3'600 * kSecond;

  /// Every group of replicas executes each tick.
  struct Ticks {
    Nanos sent_at = kLongAgo;
    std::uint64_t sent_ms = 0;
    std::uint64_t wanted_ms = 0;       // by a read, since the last poll()
    std::uint64_t expiries_since = 0;  // commands that gave a key an expiry time
  };

  bool is_in_use(Nanos now) const { return may_have_expiry_ || now - expiry_set_at_ < kSecond; }

  Nanos tick_interval(Nanos now) const;
  void send_wanted_ticks(Nanos now);
  void send_time(const statemachine::SessionHandle* session, Nanos now);
  void encode_tick(const statemachine::kv::KvRequest& request, std::span<std::byte> body) const;
  bool submit(const statemachine::kv::KvRequest& request, Nanos now);
  void ask_status_if_old(Nanos now);

  ThreadState& state_;
  statemachine::Client& client_;
  SessionPool& sessions_;
  StatusSink& sink_;
  consensus::ClusterClock time_{*state_.options.clock};
  statemachine::kv::ClockKeeper keeper_{time_, std::as_bytes(std::span{kProbeKey})};
  Ticks ticks_;
  std::uint32_t ticks_in_flight_ = 0;
  Nanos expiry_set_at_ = kLongAgo;
  Nanos skew_published_at_ = kLongAgo;
  bool may_have_expiry_ = true;  // It is false only if the last status has said so.
};

}  // namespace annulus::proxy
