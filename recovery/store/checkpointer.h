// Keeps a replica's state on its disk, so that the order need not be kept for ever: when acceptors
// ask for more there, as their logs fill, it has a copy made and written, and tells
// them. Pure but for the copy; on the core of the network stage.
//
// Rules:
// - What is told is on disk, whole: acceptors give up the log by it (consensus/floor.h).
// - A state that came from another replica is written at once, and all of it: disk and logs did not
//   lead to it, and what is on the disk may be damaged.
// - A damaged checkpoint is replaced as soon as the replica has got beyond the older one.
// - It is told when it changes, and again and again: acceptors start anew, and messages are lost.
// - How fast a copy is written follows how fast the log fills: the sooner acceptors ask again after
//   the last one, the sooner the next has to be there. And it keeps step with the log: whole by
//   the time another fifth of that is used. Two replicas that take turns then need three fifths.
// - Execution pauses while the copy is made, but not while it is written. The pauses take at most a
//   fifth of the time, unless the logs are nearly full.
#pragma once

#include "consensus/effects.h"
#include "consensus/part_exchange.h"
#include "consensus/ring.h"
#include "recovery/store/checkpoint.h"

namespace annulus::recovery {

enum class CheckpointerCounter : std::uint8_t {
  kBegun,
  kDone,
  kFailed,
  kGivenUp,       // by the engine
  kParts,         // copies that the engine has made
  kHeldInstance,  // the last one whose outcome is on disk
  kOwed,          // 1: see Checkpointer::owed()
  kCount,
};

class Checkpointer {
 public:
  Checkpointer(const consensus::Configuration& configuration, consensus::PartExchange& exchange,
               CheckpointStore& store);

  void on_hold(const consensus::Hold& wanted, Nanos now);

  /// With each turn in which the replica goes over to another one's state.
  void on_fetching();
  /// That state is in memory only.
  bool owed() const { return debt_ != Debt::kNone; }

  /// Once a turn. `position`: all up to there is with the worker, or on its way; 0 while this
  /// replica does not execute what it learns.
  void tick(consensus::Instance position, Nanos now, consensus::Effects& effects);
  Nanos deadline() const { return deadline_; }

  /// A copy is wanted: to be asked of the worker behind what was delivered so far, once this was
  /// told by begun().
  bool wants_copy() const { return wants_copy_; }
  void begun(Nanos now);

  dataplane::Counters<CheckpointerCounter>& counters() { return counters_; }

 private:
  /// A copy that was begun before the state came does not pay for it.
  enum class Debt : std::uint8_t { kNone, kOwed, kBeingPaid };

  void set_debt(Debt debt);
  void keep_step(std::uint32_t full);
  void write(Nanos now);
  void end(CheckpointProgress how, Nanos now);
  void give_back(Nanos now);
  void tell(Nanos now, consensus::Effects& effects);

  const consensus::Configuration& configuration_;
  consensus::PartExchange& exchange_;
  CheckpointStore& store_;
  Debt debt_ = Debt::kNone;
  bool wanted_ = false;
  bool wants_copy_ = false;
  bool writing_ = false;
  bool has_copy_ = false;         // the store does
  bool gives_back_ = false;       // the memory of the last copy
  Nanos done_at_ = 0;             // the last one
  Nanos asked_at_ = 0;            // for the next
  std::uint32_t full_ = 0;        // percent of a log, the most since this copy was wanted
  std::uint32_t full_begun_ = 0;  // the same, when it was begun
  Nanos within_ = 0;              // how long writing this copy may take
  Nanos again_at_ = 0;            // after a failure
  Nanos rest_until_ = 0;          // after the worker stood still
  Nanos tell_at_ = 0;
  Nanos deadline_ = kNever;
  dataplane::Counters<CheckpointerCounter> counters_;
};

}  // namespace annulus::recovery
