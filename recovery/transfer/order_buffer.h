// Stands between the learner and the engine. While a replica has no root to follow the order from,
// decided values wait in a log here, so that the root and the order meet however soon the acceptors
// trim. The network stage's core owns it.
#pragma once

#include <algorithm>
#include <cstdint>
#include <utility>

#include "consensus/learner/replica_recovery.h"
#include "recovery/transfer/transfer_options.h"
#include "recovery/transfer/value_log.h"

namespace annulus::recovery {

class OrderBuffer {
 public:
  OrderBuffer(const consensus::ReplicaRecovery::Setting& setting, const TransferOptions& options)
      : learner_(setting.learner),
        pool_(setting.pool),
        value_bytes_max_(options.value_bytes_max),
        log_(options.log_bytes, options.value_bytes_max) {}

  /// Whether values go straight to the engine.
  bool is_bypassed() const { return state_ == State::kBypassed; }
  bool is_holding() const { return state_ == State::kHolding || state_ == State::kDiscarding; }
  /// The engine has been given nothing from this instance on, as a value or in a root.
  consensus::Instance passed_below() const {
    return is_bypassed() ? learner_.delivered_below() : passed_below_;
  }
  void on_root_passed(consensus::Instance through) { passed_below_ = through + 1; }
  /// The log has, or will have, all values from here on.
  consensus::Instance from() const { return from_; }

  /// Keeps the values from `next` on, which the learner has to learn anew.
  void hold_from(consensus::Instance next) {
    passed_below_ = passed_below();
    CHECK(next >= passed_below_);
    released_through_ = {};
    log_.clear();
    from_ = next;
    state_ = State::kHolding;
    learner_.restart_at(next);
  }
  /// The engine gets no more values, but the learner goes on from where it is.
  void discard_all() {
    passed_below_ = passed_below();
    log_.clear();
    state_ = State::kDiscarding;
  }
  /// The engine is about to get a root that contains everything before `next`.
  void hold_only_from(consensus::Instance next) {
    if (state_ != State::kHolding || next < from_ || next > learner_.delivered_below()) {
      return hold_from(next);
    }
    released_through_ = {};
    log_.drop_through(next - 1);
    from_ = next;
  }
  /// Lets next() return the values up to `last`, and keeps holding the later ones. Returns true
  /// once it has returned them all.
  bool release_through(consensus::Instance last) {
    released_through_ = last;
    return learner_.delivered_below() > last && (log_.empty() || log_.front() > last);
  }
  void release() {
    if (state_ != State::kHolding) return;
    state_ = State::kReleasing;
    held_at_release_ = log_.held();
    released_ = 0;
  }

  /// While it is emptied, it takes in nine values for every ten. So it ends however much comes.
  bool has_room() const {
    return log_.takes(value_bytes_max_) &&
           (is_holding() || log_.held() + released_ / 10 < held_at_release_);
  }
  void keep(const consensus::Delivery& delivery) {
    if (state_ != State::kDiscarding) log_.push(delivery);
  }
  /// The next value for the engine, if there is one.
  bool next(consensus::Delivery& delivery) {
    if (state_ == State::kReleasing && log_.empty()) state_ = State::kBypassed;
    if (log_.empty() || (is_holding() && log_.front() > released_through_)) return false;
    if (!log_.pop(delivery, pool_)) return false;
    from_ = passed_below_ = delivery.instance + 1;
    released_ += ValueLog::cost(delivery.bytes.size());
    return true;
  }

 private:
  enum class State : std::uint8_t { kBypassed, kHolding, kReleasing, kDiscarding };

  consensus::Learner& learner_;
  dataplane::BufferPool& pool_;
  const std::uint32_t value_bytes_max_;
  ValueLog log_;
  State state_ = State::kBypassed;
  consensus::Instance from_{};
  consensus::Instance passed_below_{};
  consensus::Instance released_through_{};
  std::uint64_t held_at_release_ = 0;
  std::uint64_t released_ = 0;
};

}  // namespace annulus::recovery
