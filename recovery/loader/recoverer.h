// Decides from which root a replica goes on, and sees its load through. A restart, a replica that
// was away, a new replica and a partition move differ only in where that root and its units are
// found. The network stage's core owns it.
//
// Rules:
// - A replica begins with its own root. It changes to a peer's if the acceptors no longer have what
//   follows, if the peer is far ahead, if the ReplayGuard withholds a value, or if some unit can be
//   had only as of a later instance.
// - First it learns, then it asks for a root that reaches what it has learned.
// - The engine never goes back: a root contains every value and every root that it was given
//   before. If only an earlier root can help, the replica ends, and its host constructs a new one.
// - A salvage loads the roots from the oldest to the newest, until no unit is missing. Between two
//   roots it replays the logs on the units that it has, and the engine keeps those.
// - A standby whose fetch the logs have outrun finishes it, and writes it as its own root. Its next
//   fetch then needs only what has changed since.
// - What is ordered during a load waits in memory. Half of the room for that is given at once, and
//   the rest as the load proceeds, so a load that would be outrun slows the order down instead.
//   A cut frees the room of the commands that have been executed.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <string>

#include "recovery/loader/group_merger.h"
#include "recovery/loader/replay_guard.h"
#include "recovery/loader/root_sources.h"
#include "recovery/loader/start_from.h"
#include "recovery/store/checkpointer.h"
#include "recovery/transfer/order_buffer.h"

namespace annulus::recovery {

/// This is one class because its methods are the transitions of one state machine.
class Recoverer {
 public:
  enum class State : std::uint8_t {
    kWhole,      // The engine has all of the state.
    kAsking,     // It holds the order back, and waits for a peer's root that reaches it.
    kSurveying,  // A salvage finds out which roots there are, and how far back the logs reach.
    kChosen,     // It waits until the workers have left the previous load.
    kDelivered,  // It waits until the engine has taken the root.
    kLoading,
    kStuck,      // No source can give some units as of the root.
    kReplaying,  // A salvage gives the engine the values up to the next root.
    kEnded,      // The replica has to be constructed again.
  };

  /// The references outlive it.
  Recoverer(const consensus::ReplicaRecovery::Setting& setting, statemachine::StorageLink& link,
            Checkpointer& checkpointer, const RecoveryMode& mode, const StoreOptions& store_options,
            const TransferOptions& options, ReplayGuard& guard, StartFrom start,
            std::unique_ptr<RestoredState> restored);

  OrderBuffer& buffer() { return buffer_; }
  dataplane::Counters<ReceiverCounter>& counters() { return counters_; }
  /// Whoever reads from the replica with this index.
  Peer& peer(std::size_t index) {
    return (merger_.givers().is_peer(index) ? merger_.givers() : sources_.peers()).all()[index];
  }
  Loader& loader() { return loader_; }
  RootSources& sources() { return sources_; }

  /// The engine has the state of one instance, and all of it.
  bool is_whole() const { return state_ == State::kWhole && !merger_.is_active(); }
  /// The engine has a state or is loading one, and its mode lets it take commands.
  bool takes_commands() const;
  /// Whether the engine may be given another value.
  bool has_room() const;
  /// Whether it loads the replica's own checkpoint, which has been intact so far.
  bool allows_cuts() const;
  /// Whether it has no room, and a cut would free most of it.
  bool needs_cut() const { return !has_room() && waiting_bytes() < bytes_since_cut() / 2; }
  /// The state is not, or not all, on this replica yet.
  bool lacks_state() const;
  /// Whether it has long failed to load tails that another build has recorded.
  bool is_stuck_at_other_build(Nanos now) const;
  /// Whether peers may read its root, which must not be of an abandoned history.
  bool may_offer_root() const;
  /// Where the replica's successor begins. Once this is set, tick() must not be called any more.
  std::optional<StartFrom> fallback() const { return fallback_; }
  const std::optional<std::string>& failure() const { return failure_; }
  /// From having to ask to executing again.
  const dataplane::Histogram& absent_ns() const { return absent_ns_; }

  /// Returns when to be called again.
  Nanos tick(Nanos now, consensus::Effects& effects, bool heard);

 private:
  /// The root that is chosen or being loaded.
  struct Load {
    Source* origin = nullptr;
    consensus::Instance through{};
    const RecoveryMode* mode = nullptr;
    bool is_salvage = false;
    bool keeps_units = false;  // as in statemachine::RootToLoad
    Nanos begun_at = 0;

    bool is_fetched() const { return !origin->is_own; }
    bool is_offered() const {
      return origin->catalog != nullptr && origin->catalog->through == through;
    }
  };
  /// A load that lacks units. It outlasts retries that bring no further unit.
  struct Stall {
    Nanos since = kNever;
    std::uint32_t units_left = ~0U;
    Nanos retry_at = 0;
    Nanos refresh_at = 0;
  };
  /// The peers are asked whether they are so far ahead that their root is better than a replay.
  struct Probe {
    Nanos until = -1;
    Nanos again_at = 0;
    std::uint64_t lead_bytes = 0;
  };

  void enter(State next, Nanos now);
  void check_invariants() const;
  std::uint64_t waiting_bytes() const {
    return link_.waiting_bytes.load(std::memory_order_relaxed);
  }
  std::uint64_t bytes_since_cut() const;
  void advance(Nanos now);
  Nanos follow_merge(Nanos now, consensus::Effects& effects, bool heard);
  void limit_waiting(std::uint64_t order_bytes, std::uint64_t live_bytes);
  bool finishes_fetch(Nanos now);
  Nanos watch_log(Nanos now);
  std::optional<Peer::Wish> wish(Nanos now) const;
  void plan_probe(Nanos now);
  consensus::Instance least_root() const;
  void begin_asking(Nanos now);
  void ask(Nanos now);
  bool has_heard_peers(Nanos now);
  void survey(Nanos now);
  void choose(Load load, Nanos now);
  void change_root(Source& origin, const RecoveryMode& mode, Nanos now);
  void announce_root();
  void deliver_root(Nanos now);
  void begin_load(Nanos now);
  void follow_load(Nanos now);
  void find_stuck_units(Nanos now);
  void replay(Nanos now);
  void fall_back_if_due(Nanos waiting_since, Nanos now);

  const consensus::ReplicaRecovery::Setting setting_;
  statemachine::StorageLink& link_;
  Checkpointer& checkpointer_;
  const RecoveryMode& mode_;
  const TransferOptions& options_;
  ReplayGuard& guard_;
  const StartFrom start_;
  const std::uint64_t replay_bytes_;
  OrderBuffer buffer_;
  dataplane::Counters<ReceiverCounter> counters_;
  RootSources sources_;
  Loader loader_;
  GroupMerger merger_;
  State state_ = State::kWhole;
  Nanos entered_at_ = kNever;  // the state
  Load load_;
  Stall stall_;
  Probe probe_;
  /// The roots that have gone into the present load. No fallback could get more out of them.
  std::map<const Source*, consensus::Instance> exhausted_;
  std::size_t absent_peers_ = 0;   // A salvage has waited in vain for so many.
  bool has_missed_merge_ = false;  // Replaying the logs would end at that merge again.
  bool is_announced_ = false;
  bool has_asked_ = false;
  std::uint64_t roots_delivered_ = 0;
  std::uint64_t order_bytes_at_root_ = 0;
  std::uint64_t waiting_bytes_max_ = 0;
  consensus::Instance behind_at_{};
  Nanos behind_since_ = 0;
  std::uint64_t bytes_written_ = 0;  // by the store, as finishes_fetch() has last seen it
  Nanos fetch_moved_at_ = 0;
  consensus::Instance replayed_below_{};
  Nanos blocked_since_ = kNever;  // The buffer is full, or the engine takes no value.
  Nanos asking_since_ = kNever;
  std::optional<StartFrom> fallback_;
  std::optional<std::string> failure_;
  dataplane::Histogram absent_ns_;
};

}  // namespace annulus::recovery
