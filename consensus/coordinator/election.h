// The election role: notices that the coordinator has fallen silent, makes sure that others notice
// it too, and says when this node should run Phase 1. Pure; beside the acceptor, on its core.
//
// Rules:
// - Safety is none of its business: Phase 1 keeps any two coordinators apart. It decides only when
//   one is started, from times and nothing else.
// - A coordinator promises when it will be heard again: kBusySilence after a proposal, or what its
//   decision says (a heartbeat). It is suspected once that is over by the slack: twice the worst
//   lateness seen lately, but at most a few times what a takeover takes. Waiting any longer for one
//   that comes back would cost more than doing without it. So the timeout follows the network and
//   the hosts; none is fixed. While a lease is renewed, kLeasedSilence replaces kBusySilence.
// - Time in which this node did not run does not count. Whoever finds its own timer late knows that
//   it was absent, and takes nobody's silence for a death. Nor does it wait any longer for one that
//   dies later: what is awaited is always what was promised last.
// - Before it raises a ballot, a node asks whether a majority misses the coordinator as well ("A
//   Raft leader must be missed by a majority": PreVote, Ongaro's thesis, section 9.6). One that is
//   cut off, or slow, disturbs nobody.
// - Nodes that follow the coordinator in the configuration's circular order suspect it one after
//   another, a slack apart: the first has settled it before the second would begin.
// - Who asks for promises is waited for once, as long as an idle coordinator may be silent.
//   Where several in a row come to nothing, each is given twice as long.
// - Promises wait for disks, so a candidate also gets the time that a promise may take on this
//   node's disk. That time starts again when the node's own promise is durable, and until then the
//   node misses nobody. Only a majority with faster disks can therefore replace a working
//   candidate.
// - A takeover costs five flushes or more, so a coordinator may be late by one, up to a limit.
// - A node misses nobody while a lease binds it, because it could not promise a new ballot.
#pragma once

#include <cstdint>

#include "consensus/effects.h"
#include "consensus/latency.h"
#include "consensus/ring.h"
#include "consensus/wire/port.h"
#include "dataplane/counters.h"

namespace annulus::consensus {

enum class ElectionCounter : std::uint8_t {
  kSuspected,    // the coordinator was late; the others were asked
  kRefused,      // somebody hears it
  kStarted,      // a majority misses it: Phase 1 was begun
  kPreVotes,     // given to others
  kHeardAgain,   // a coordinator that was taken for dead
  kAbsences,     // times this node did not run for long
  kDropPreVote,  // from a stranger, or of an earlier question
  kCount,
};

class Election {
 public:
  /// `promised`: by an acceptor that starts again.
  Election(const Configuration& configuration, std::uint32_t self, Ballot promised);

  /// `sender` was heard as the coordinator of `ballot`, and promises the next word within `within`.
  void on_coordinator(NodeId sender, Ballot ballot, Nanos within, Nanos now);
  /// The acceptor promised to `ballot`, whose coordinator runs Phase 1.
  void on_promised(Ballot ballot, Nanos now);
  /// Tells the others, once for each ballot, that this node is logging it, so that they do not
  /// compete.
  void announce(Ballot ballot, Effects& effects);
  /// Takes the state of the acceptor's log in every turn; see LogProgress::flush_time.
  void on_log(bool is_promise_pending, Nanos flush_time, Nanos now);
  /// A lease binds the node's acceptor for `remaining`, which replaces any earlier time.
  void on_lease(Nanos remaining, Nanos now);
  void on_pre_vote(const Received& in, Nanos now, Effects& effects);
  void on_pre_vote_answer(const Received& in, Nanos now);
  /// The node's configuration has changed; `self` is its place there.
  void on_configuration(std::uint32_t self);

  /// Once a turn, after all input was read. `leads`: this node runs Phase 1 or coordinates. `able`:
  /// it could. True: it should run Phase 1 now.
  bool tick(bool leads, Nanos now, Effects& effects, bool able = true);
  Nanos deadline() const { return deadline_; }
  /// The highest ballot heard of. The others ignore the heartbeats of a lower one.
  Ballot ballot() const { return ballot_; }

  /// Who was heard to coordinate lately, for people to know: a takeover that goes well is no loss.
  NodeId coordinator(Nanos now) const;

  /// How late the coordinator may be.
  Nanos slack() const;
  dataplane::Counters<ElectionCounter>& counters() { return counters_; }

 private:
  /// Stands still while this node does not run.
  Nanos own_time(Nanos now) const {
    return deadline_ == 0 ? now : attention_.awake(now, deadline_);
  }
  std::uint32_t rank() const;
  Nanos phase1_time() const;
  Nanos turn() const { return slack() * (1 + rank()); }
  /// When the coordinator or candidate should have been heard.
  Nanos expected_by() const { return heard_ + within_ + (awaits_candidate_ ? promise_time_ : 0); }
  Nanos missed_from() const;
  bool misses_coordinator(Nanos now) const {
    return !is_promise_pending_ && own_time(now) > missed_from();
  }
  void send_to_others(std::uint32_t question, Effects& effects) const;
  void on_told(Ballot ballot, Nanos now);
  void expect(Nanos within, Nanos now);
  void note_takeover(Nanos took);
  void ask(Effects& effects);

  const Configuration& configuration_;
  std::uint32_t self_;
  Attention attention_;
  Ballot ballot_;     // the highest heard of; its coordinator is watched
  Ballot deposed_{};  // the one missed last
  Ballot announced_{};
  bool leads_ = false;
  bool start_ = false;
  bool awaits_candidate_ = false;  // The node of ballot_ has not been heard to coordinate yet.
  bool has_deferred_ = false;      // It has let another node try first during the present silence.
  bool is_promise_pending_ = false;
  Nanos promise_time_ = 0;  // the longest that a promise takes on this node's disk
  // Times are by own_time() from here on.
  Nanos heard_ = 0;
  Nanos spoke_ = 0;  // as heard_, but only of its own words
  Nanos within_;     // promised then
  Nanos deposed_due_ = 0;
  Nanos lease_ends_ = 0;
  WorstDelay lateness_;       // of the coordinator's words
  Nanos takeover_;            // running mean: from a promise to the first word of who asked for it
  bool taking_over_ = false;  // that word is to come
  std::uint32_t attempts_ = 0;  // ballots promised since a coordinator was heard
  Nanos ask_from_ = 0;
  Nanos rival_since_ = kNever;   // when another node announced a ballot during the present silence
  std::uint32_t questions_ = 0;  // asked in a row
  std::uint32_t question_ = 0;   // the last
  AcceptorSet missed_by_{};      // the answers to it
  Nanos deadline_ = 0;           // 0: nothing was done yet
  dataplane::Counters<ElectionCounter> counters_;
};

}  // namespace annulus::consensus
