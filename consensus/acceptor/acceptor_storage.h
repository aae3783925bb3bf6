// The durable side of an acceptor. It turns promises, accepts and configurations into writes for
// the log, and knows which of them are durable. Without a log it writes nothing, and everything
// counts as durable at once. The acceptor owns it, and asks it before it reveals a promise or a
// vote (T5).
#pragma once

#include <cstdint>

#include "consensus/acceptor/instance_window.h"
#include "consensus/acceptor/log_repair.h"
#include "consensus/acceptor/log_retention.h"
#include "consensus/acceptor/write_tracker.h"

namespace annulus::consensus {

class AcceptorStorage {
 public:
  using Slot = InstanceWindow::Slot;

  /// All arguments but the options outlive it.
  AcceptorStorage(const Configuration& configuration, const AcceptorOptions& options,
                  InstanceWindow& window, dataplane::BufferPool& pool, AcceptorCounters& counters);

  /// Fills the window with what the log recovered. Returns whether the log has lost any values.
  bool restore(const RecoveredAcceptor& recovered);
  /// Whether it has a log, and therefore trims nothing that a replica may need.
  bool keeps_all() const { return has_log_; }

  /// Logs a promise that is higher than all before it.
  void keep_promise(Ballot ballot, Effects& effects);
  /// Whether the log can take the value now. If not, it counts a drop.
  bool can_keep(const Value& value);
  /// Marks the value in `slot.held` as accepted at `ballot`, and logs it.
  void keep_accept(Slot& slot, Ballot ballot, const Route& route, Nanos now, Effects& effects);
  /// Rejects a proposal at `ballot` if the log has no space for its value.
  void refuse_if_full(const Value& value, Ballot ballot, Ballot promised, const Route& route,
                      Nanos now, Effects& effects);
  /// Logs how far the instances are chosen, if the log is nearly full.
  void keep_chosen(const LogProgress& progress, Ballot promised, Effects& effects);

  bool promise_durable() const { return writes_.promise_durable(); }
  bool accept_durable(Instance instance) const {
    const Slot& slot = window_.slot(instance);  // Only durable accepts leave the window.
    return slot.instance != instance || writes_.is_durable(slot.number);
  }

  /// Advances the window's chosen_below(). Call it after a slot has become chosen.
  void advance_chosen();
  /// A replica has the outcome of every instance before `below` on its disk.
  void on_held(std::uint32_t learner, std::uint64_t epoch, Instance below, Nanos now);

  /// Notes what is accepted and chosen so far, before a configuration that governs from `from` on
  /// is logged. marked_durable() tells when those accepts are durable.
  void mark(Instance from);
  bool marked_durable() const { return writes_.is_durable(marked_); }
  /// Logs the configuration with the mark. promise_durable() tells when it is durable.
  void keep_configuration(const Slice& bytes, Effects& effects);
  /// Call it after the configuration has changed, and after advance_chosen().
  void on_configuration(Nanos now);

  /// Whether it durably holds all that was decided before the present configuration.
  bool settled() const {
    return window_.chosen_below() >= configuration_.from && writes_.is_durable(settled_at_);
  }
  /// Only a settled acceptor promises and votes (T5b).
  bool may_take_part() const { return settled(); }
  /// The instances for which a damaged log may have lost an accept.
  InstanceRange unknown() const { return log_repair_.unknown(window_.chosen_below()); }
  /// Whether the acceptor may speak for a quorum about what is decided. After a change of members
  /// that it has not adopted, the others may have continued without it.
  bool knows_all_accepts() const {
    return may_take_part() && unknown().empty() && !window_.has_pending_change();
  }

  auto& writes(this auto& storage) { return storage.writes_; }
  auto& log_repair(this auto& storage) { return storage.log_repair_; }
  auto& retention(this auto& storage) { return storage.retention_; }

 private:
  void trim_log(Nanos now);

  const Configuration& configuration_;
  InstanceWindow& window_;
  dataplane::BufferPool& pool_;
  AcceptorCounters& counters_;
  const bool has_log_;
  WriteTracker writes_;
  LogRepair log_repair_{configuration_, counters_};
  LogRetention retention_{configuration_, window_};
  std::uint64_t marked_ = 0;               // the last write as of mark()
  Instance marked_below_{};                // what was chosen as of mark()
  std::uint64_t settled_at_ = 0;           // the write that settled() waits for
  Instance chosen_kept_ = kFirstInstance;  // what keep_chosen() has last logged
  Nanos refuse_at_ = 0;
};

}  // namespace annulus::consensus
