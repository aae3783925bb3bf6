// Gets the decided values for the learner of a standby (docs/internals/standby.md). A standby is no
// member and sends its frames without an id, so no client, quorum or log can count on it. One node
// at a time streams the values to it: an acceptor, or else another standby, which brings all groups
// to one instance when the acceptors are gone. The core of the replica's network stage owns it.
#pragma once

#include <optional>
#include <vector>

#include "consensus/learner/learner.h"
#include "consensus/standby/recent_values.h"
#include "consensus/standby/standby_feed.h"
#include "consensus/standby/standby_lag.h"

namespace annulus::consensus {

struct StandbyOptions {
  NodeId id{};
  std::uint32_t partition = 0;        // It holds the state of the group that has this one.
  std::vector<Endpoint> others = {};  // the other standbys
};

/// A standby has this index among the learners, in its own copy of the members only.
constexpr std::uint32_t kStandbyPlace = kLearnersMax - 1;
/// Returns the members as a standby sees them, and unchanged for any other replica.
Configuration members_seen_by(const std::optional<StandbyOptions>& standby, Configuration members);

enum class StandbyCounter : std::uint8_t {
  kLagMs,        // It counts from the start until the standby has caught up once.
  kHasCaughtUp,  // 1: it has done so
  kStreams,      // that it has asked for
  kCount,
};

class Follower final : private DecidedValues {
 public:
  /// The references outlive it. `pool` has buffers for values.
  Follower(const StandbyOptions& options, Port& port, Learner& learner,
           dataplane::BufferPool& pool);

  /// Returns false if the frame is for the other roles of the replica.
  bool on_frame(const Received& in, Nanos now, Effects& effects);
  /// Call it once a turn. `has_state` says that all that the learner has
  /// delivered counts. Returns when to be called again.
  Nanos tick(bool has_state, Nanos now, Effects& effects);
  dataplane::Counters<StandbyCounter>& counters() { return counters_; }

 private:
  struct Source {
    Endpoint address;
    bool is_acceptor = false;
    // These are of its newest answer.
    Nanos asked_at = kNever;
    Decided held = {};
  };

  Decided held() const override { return {learner_.ballot(), held_from_, wanted_}; }
  Lookup find(LogValue& read) override;
  void list_sources();
  void on_answer(const Received& in, Nanos now);
  void on_value(const Received& in);
  void hand_over(Nanos now);
  void judge_answers(Nanos now);
  void choose_source(Nanos now);
  void ask(Nanos now, Effects& effects);
  Nanos patience() const;
  bool is_heard(const Source& source, Nanos now) const;
  bool has_wanted(const Source& source, Nanos now) const;

  const std::vector<Endpoint> others_;
  Port& port_;
  Learner& learner_;
  dataplane::BufferPool& pool_;
  RecentValues values_;
  StandbyFeed feed_{*this, port_.transport()};
  StandbyLag lag_;
  std::vector<Source> sources_;  // The acceptors come first.
  std::uint32_t epoch_ = 0;      // of the members in `sources_`
  std::size_t source_ = 0;
  std::uint64_t stream_;
  bool is_streaming_ = false;
  std::uint32_t stalls_ = 0;  // of streams in a row

  // It has all values from `held_from_` to before `wanted_`.
  Instance held_from_ = kFirstInstance;
  Instance wanted_ = kFirstInstance;
  Instance handed_below_ = kFirstInstance;
  std::uint64_t learner_restarts_ = 0;
  std::uint32_t recent_bytes_;  // the mean of the recent values

  Nanos started_at_ = kNever;
  Nanos answered_at_ = kNever;  // when it asked what a majority has answered, or else started
  Nanos ask_at_ = 0;
  Nanos moved_at_ = 0;
  Nanos round_trip_ = 0;
  dataplane::Counters<StandbyCounter> counters_;
};

}  // namespace annulus::consensus
