#include "consensus/coordinator/coordinator.h"

#include <algorithm>
#include <bit>

#include "dataplane/counter_names.h"
#include "dataplane/defect.h"
#include "dataplane/hash.h"

namespace annulus::consensus {
namespace {

/// Phase 1 and the pulls of its values are repeated this often; loss is rare, elections too.
constexpr Nanos kPhase1Retry = 5 * kMillisecond;
/// A value that nobody alive holds was not chosen: after so many rounds of asking, Phase 1 is run
/// again, without whoever reported it and died.
constexpr std::uint32_t kCollectRoundsMax = 20;
/// How long a decision may wait for a proposal to ride on, if one is expected that soon.
constexpr Nanos kTellWithin = 20 * kMicrosecond;
/// Instances decided in a row without the vote of a ring member before the ring goes around it.
constexpr std::uint32_t kSilentMax = 16;
/// After this many retries without an answer from a majority, the coordinator is not heard.
constexpr std::uint32_t kRetriesMax = 10;
/// If a majority answers that its logs are full, proposals are repeated this often: a log may get
/// room.
constexpr Nanos kRepeatRefused = kSecond;
/// How long it stays at most without a decision. The limit starts at a second and doubles each
/// time. There must be one, because acceptors that do not hear it may be a majority among
/// themselves.
constexpr Nanos kStayMax = 600 * kSecond;
/// How long a refusal counts. The next one or two may be lost.
constexpr Nanos kRefusedFor = 4 * kRepeatRefused;
/// Proposals are repeated this often while their votes wait for slow disks.
constexpr Nanos kRepeatSlow = 250 * kMillisecond;
/// An election cannot help if too many disks are slow. It is still tried after this time, beyond
/// what the disks were measured to take, in case the votes are missing for another reason.
constexpr Nanos kStayForDisks = 10 * kSecond;

/// A takeover takes several times as long as a write, so heartbeats that are closer than one write
/// would hardly shorten an outage. Each of them costs a packet to every member and one back.
Nanos heartbeat_gap_min(Nanos write_time, const CoordinatorOptions& options) {
  return std::min(write_time, options.heartbeat);
}

}  // namespace

Coordinator::Coordinator(const Configuration& configuration, std::uint32_t self,
                         const CoordinatorOptions& options, Acceptor& acceptor,
                         dataplane::BufferPool& assembly_pool)
    : configuration_(configuration),
      self_(self),
      options_(options),
      acceptor_(acceptor),
      pool_(assembly_pool),
      streams_(options.submit, assembly_pool),
      slots_(options.window) {
  CHECK(std::has_single_bit(options.window) && options.window <= kUndecidedMax / 2);
}

void Coordinator::observe(Ballot ballot) {
  highest_seen_ = std::max(highest_seen_, ballot);
  if (state_ == State::kIdle || ballot <= ballot_) return;
  counters_[CoordinatorCounter::kSteppedDown].add();
  end_term();
}

/// A coordinator that gets no answer from a majority may be heard but unable to hear. The others
/// elect a new one only once it is silent.
void Coordinator::resign() {
  counters_[CoordinatorCounter::kResigned].add();
  end_term();
}

void Coordinator::end_term() {
  state_ = State::kIdle;
  deadline_ = kNever;
  blocked_ = false;
  crowded_since_ = 0;
  quorum_time_ = 0;
  streams_.clear();
  ticks_.clear();
  changes_.clear();
  for (Slot& place : slots_) place.bytes.reset();
  promises_.reset();
}

// --- Phase 1

void Coordinator::start(Nanos now, Effects& effects) {
  if (state_ != State::kIdle) end_term();  // an earlier term of its own
  begin_phase1(now, effects);
}

/// Starts Phase 1 with a new ballot. Submitted values stay queued.
void Coordinator::begin_phase1(Nanos now, Effects& effects) {
  const std::uint64_t round = round_of(std::max(highest_seen_, acceptor_.promised())) + 1;
  ballot_ = highest_seen_ = make_ballot(round, configuration_.acceptors[self_].id);
  if (DEFECT(kBallotNotUnique)) ballot_ = make_ballot(round, configuration_.acceptors[0].id);
  counters_[CoordinatorCounter::kElectionsStarted].add();
  CHECK(acceptor_.promise(ballot_, effects));
  state_ = State::kPhase1;
  phase1_began_at_ = now;
  route_ = Route(configuration_, self_);
  silent_ = {};
  refused_at_ = {};
  in_vain_since_ = 0;
  blocked_ = false;
  tell_by_ = retry_at_ = kNever;
  repeat_below_ = Instance{};
  barrier_ = kNoBarrier;
  promises_.reset();
  collect_rounds_ = 0;
  from_ = kFirstInstance;
  merge_own();
  phase1_retry_at_ = kNever;
  on_durable(now, effects);
}

/// Merges what the node's own acceptor would answer.
void Coordinator::merge_own() {
  from_ = std::max(from_, acceptor_.window().chosen_below());
  promises_.extend_to(from_);
  for (Instance i = from_; i < acceptor_.window().accepted_below(); ++i) {
    if (DEFECT(kPhase1ForgetsOwn)) break;
    const InstanceWindow::Accepted held = acceptor_.window().accepted(i);
    if (held.ballot != kNoBallot) promises_.merge(i, held.ballot, *held.value, self_);
  }
  promises_.set_unknown(self_, acceptor_.storage().unknown());
}

/// Nobody may hear of a ballot that the own acceptor could forget, because the same ballot could
/// then be used again for other values (T2).
void Coordinator::on_durable(Nanos now, Effects& effects) {
  if (state_ == State::kActive) count_own_votes(now);
  if (state_ != State::kPhase1 || promises_.has_promised(self_) ||
      !acceptor_.storage().promise_durable())
    return;
  send_phase1a(now, effects);
  count_promise(self_, now, effects);
}

void Coordinator::send_phase1a(Nanos now, Effects& effects) {
  const std::uint64_t settings = fingerprint(configuration_, options_.fingerprint);
  for (std::uint32_t i = 0; i < configuration_.acceptors.size(); ++i) {
    // An acceptor with a damaged log is asked again, since it may have been repaired meanwhile.
    if (i == self_ || (promises_.has_promised(i) && !promises_.has_unknown(i))) continue;
    effects.send_now(configuration_.acceptors[i].endpoint, MessageType::kPhase1A,
                     Phase1A{raw(ballot_), raw(from_), settings});
  }
  phase1_retry_at_ = now + kPhase1Retry;
  schedule(phase1_retry_at_);
}

/// The own acceptor's log may have been repaired, too.
void Coordinator::retry_phase1(Nanos now, Effects& effects) {
  // Time without a majority says nothing about the disks.
  if (size(present_) < configuration_.majority()) phase1_began_at_ = now;
  send_phase1a(now, effects);
  if (promises_.has_promised(self_) && promises_.has_unknown(self_))
    count_promise(self_, now, effects);
}

void Coordinator::on_phase1b(const Received& in, Nanos now, Effects& effects) {
  const auto& m = message<Phase1B>(in.frame);
  const auto acceptor = configuration_.acceptor_index(in.sender());
  if (state_ != State::kPhase1 || Ballot{m.ballot.get()} != ballot_ || !acceptor) {
    counters_[CoordinatorCounter::kDropStaleVote].add();
    return;
  }
  // Everything below is decided: not to be proposed again, whatever was accepted there.
  from_ = std::max(from_, Instance{m.chosen_below.get()});
  if (promises_.add_part(*acceptor, m)) count_promise(*acceptor, now, effects);
}

void Coordinator::count_promise(std::uint32_t acceptor, Nanos now, Effects& effects) {
  promises_.add_promise(acceptor);
  if (promises_.has_unknown(self_)) merge_own();  // Its log may have been repaired meanwhile.
  if (!promises_.has_majority() || state_ != State::kPhase1) return;
  if (!promises_.accepts_known(from_)) {
    counters_[CoordinatorCounter::kPhase1Unknown].add();
    return;
  }
  finish_phase1(now, effects);
}

void Coordinator::finish_phase1(Nanos now, Effects& effects) {
  CHECK(state_ == State::kPhase1 && promises_.has_majority());
  promises_.extend_to(from_);
  if (promises_.below() - from_ > kUndecidedMax) {
    counters_[CoordinatorCounter::kDropTooFarBehind].add();
    return end_term();
  }
  // Its own promise and those of the others were written one after the other.
  quorum_time_ = (now - phase1_began_at_) / 2;
  if (acceptor_.window().chosen_below() < from_) tell_own_acceptor(now, effects);
  for (Instance i = from_; i < promises_.below(); ++i) {
    Recovered& place = promises_.at(i);
    if (place.instance != i) {
      place = Recovered{};
      place.instance = i;
      place.assembly.set(kNoopValue, {});
      counters_[CoordinatorCounter::kHolesFilled].add();
      continue;
    }
    counters_[CoordinatorCounter::kValuesRecovered].add();
    const InstanceWindow::Accepted held = acceptor_.window().accepted(i);
    if (place.assembly.value().noop()) {
      place.assembly.set(place.assembly.value(), {});
    } else if (held.ballot != kNoBallot && *held.value == place.assembly.value()) {
      place.assembly.set(*held.value, *held.bytes);
    }
  }
  state_ = State::kCollecting;
  collect(now, effects);
}

/// Tells the node's acceptor what earlier ballots have decided. The others learn that from
/// heartbeats, but this one gets none.
void Coordinator::tell_own_acceptor(Nanos now, Effects& effects) {
  if (DEFECT(kLaggardCoordinates)) return;
  const Decided earlier{ballot_, from_, from_};
  acceptor_.on_decided(earlier, now);
  if (!acceptor_.window().is_far_behind()) return;
  // The node now has it resign. After one heartbeat, the others no longer wait for its disk.
  const Decision last{to_wire(earlier), static_cast<std::uint32_t>(kBusySilence / kMicrosecond)};
  effects.send_to_all_now(MessageType::kDecision, last).direct = true;
}

void Coordinator::collect(Nanos now, Effects& effects) {
  // The values may have to be read from a disk that is as slow as its own.
  if (collect_rounds_++ >= kCollectRoundsMax + 2 * flush_time_ / kPhase1Retry)
    return start(now, effects);
  bool missing = false;
  for (Instance i = from_; i < promises_.below(); ++i) {
    Recovered& place = promises_.at(i);
    if (place.assembly.complete()) continue;
    missing = true;
    if (effects.room() < Effects::kPerStepMax) break;
    // It asks the acceptor that reported the value, and now and then another that may have it.
    std::uint32_t from = place.holder;
    const auto count = static_cast<std::uint32_t>(configuration_.acceptors.size());
    if (collect_rounds_ % 3 == 0) from = (place.holder + collect_rounds_ / 3) % count;
    if (from == self_) from = (self_ + 1) % count;
    counters_[CoordinatorCounter::kValuesPulled].add();
    effects.pull_value(configuration_.acceptors[from].endpoint, ballot_, i,
                       place.assembly.missing());
  }
  if (missing) {
    phase1_retry_at_ = now + kPhase1Retry;
    schedule(phase1_retry_at_);
    return;
  }
  counters_[CoordinatorCounter::kElectionsWon].add();
  state_ = State::kActive;
  next_ = decided_below_ = told_below_ = own_next_ = from_;
  phase1_retry_at_ = kNever;
  credit_.begin_term(next_, own_time(now));
  heartbeat_gap_ = kBusySilence / 2;
  heartbeat_at_ = now;
  schedule(now);
}

void Coordinator::on_value(const Received& in, Nanos now, Effects& effects) {
  if (state_ != State::kCollecting) return;
  const auto& m = message<ValueMessage>(in.frame);
  const Instance instance{m.instance.get()};
  if (instance < from_ || instance >= promises_.below()) return;
  Recovered& place = promises_.at(instance);
  // Value::operator== in add() makes sure that only the recovered value is taken, at any ballot.
  const AssemblyOutcome outcome =
      place.assembly.add(from_wire(m.value), from_wire(m.fragment), in.frame.payload,
                         in.frame.header->payload_hash, pool_);
  if (outcome != AssemblyOutcome::kComplete) return;
  for (Instance i = from_; i < promises_.below(); ++i) {
    if (!promises_.at(i).assembly.complete()) return;
  }
  collect(now, effects);
}

// --- Phase 2

void Coordinator::flush(Nanos now, Effects& effects) {
  // What comes next was decided before this term, which its own acceptor was told of only since,
  // and has let go of: nobody can propose it anew.
  if (state_ == State::kActive && next_ < acceptor_.window().chosen_below() &&
      acceptor_.window().accepted(next_).ballot == kNoBallot) {
    start(now, effects);
  }
  if (state_ == State::kActive) {
    repeat_proposals(now, effects);
    if (ticks_.on_decided(decided_below_)) streams_.resume_deferred();
    propose_all(now, effects);
    ticks_.request_ticks(now, effects);
    if (state_ == State::kActive) tell_decisions(now, effects);
  }
  // An acknowledgement tells the ballot, which must not be one that all may forget, nor that of a
  // coordinator that is cut off from the others.
  if (state_ == State::kActive || state_ == State::kCollecting)
    streams_.flush(ballot_, now, effects);
  if (state_ == State::kIdle && coordinator_of(highest_seen_) != coordinator_of(ballot_))
    streams_.redirect(highest_seen_, effects);
}

const SubmitStreams::Ready* Coordinator::next_admitted() {
  for (;; streams_.defer()) {
    const SubmitStreams::Ready* const ready = streams_.front();
    if (ready == nullptr) return nullptr;
    if (!has_least_versions_ && !takes_value_of(ready->value.id.proposer)) continue;
    if (ticks_.admits({ready->bytes.bytes(), ready->from, ready->arrived_us})) return ready;
  }
}

/// Below the least versions, a value only starts the founding of a new cluster, which goes ahead of
/// it. Those of replicas are ordered, because a merge needs them, and it holds up the upgrade.
bool Coordinator::takes_value_of(NodeId proposer) const {
  if (DEFECT(kOldLevelServed)) return true;
  return next_ == kFirstInstance || configuration_.learner_index(proposer).has_value();
}

void Coordinator::raise_to_least_versions(Nanos now) {
  if (!takes_changes()) return;
  change({.operation = raw(ballot_),
          .verb = ChangeVerb::kUpgrade,
          .kind = JoinKind::kAcceptor,
          .versions = options_.least_versions},
         now);
}

void Coordinator::propose_all(Nanos now, Effects& effects) {
  Instance credit = credit_below();
  bool blocked = false;
  while (effects.room() >= Effects::kPerStepMax) {
    bool is_past_change = next_ >= barrier_;
    if (DEFECT(kProposesPastChange)) is_past_change = false;
    if (is_past_change) break;
    bool recovering = next_ < promises_.below();
    if (DEFECT(kHoleTakesCommand))
      recovering = recovering && promises_.at(next_).ballot != kNoBallot;
    const SubmitStreams::Ready* ready = recovering ? nullptr : next_admitted();
    if (!recovering && ready == nullptr && !changes_.is_waiting()) break;
    // The founding waits for the first value, because empty logs let a first start be repeated.
    if (!recovering) changes_.add_founding_values(ballot_, next_);
    if (next_ - decided_below_ >= options_.window) {
      counters_[CoordinatorCounter::kWindowFull].add();
      break;
    }
    if (link_.room_bytes == 0) {
      counters_[CoordinatorCounter::kLinkFull].add();
      break;
    }
    const bool change = !recovering && changes_.is_waiting();
    if (next_ >= (change ? changes_.allowed_below() : credit)) {
      counters_[CoordinatorCounter::kCreditBlocked].add();
      blocked = true;
      break;
    }
    if (change) {
      changes_.drop_abandoned(own_time(now));
      if (changes_.is_waiting() && !propose_change(now, effects)) break;
    } else if (recovering) {
      Recovered& place = promises_.at(next_);
      if (!propose(place.assembly.value(), place.assembly.bytes(), now, now, effects)) break;
      place = Recovered{};
      if (next_ == promises_.below()) credit = credit_below();  // commands follow
    } else {
      const bool room = leaves_room(ready->value);
      if (!room && yields(now)) return resign();
      if (!room || !pace_.allows()) {
        counters_[CoordinatorCounter::kLogPaced].add();
        schedule(now + LogPace::kAgain);
        break;
      }
      if (!propose(ready->value, ready->bytes, ready->received, now, effects)) break;
      pace_.spend(ready->value.bytes);
      ticks_.on_proposed({ready->bytes.bytes(), ready->from, ready->arrived_us},
                         Instance{raw(next_) - 1});
      streams_.pop();
    }
  }
  // A lone acceptor without a log decides a tick as it proposes it.
  if (ticks_.on_decided(decided_below_)) {
    streams_.resume_deferred();
    schedule(now);
  }
  if (effects.room() < Effects::kPerStepMax) schedule(now);
  if (blocked && !blocked_) schedule(now);  // whoever has long stood still need not be waited for
  blocked_ = blocked;
}

/// Whether the log could then take all undecided values once more, and a reserve. The next
/// coordinator must propose them again before it can retire a replica that holds up the log.
bool Coordinator::leaves_room(const Value& value) {
  std::uint64_t cost = log_cost(value.bytes) + log_reserve(pool_.capacity());
  for (Instance i = decided_below_; pace_.short_of_room() && i < next_; ++i) {
    cost += log_cost(slot(i).value.bytes);
  }
  const bool room = !pace_.short_of_room() || pace_.room() >= cost;
  if (room) crowded_since_ = 0;
  return room;
}

/// Whether to resign because other acceptors may have more log space. If none has, each gets its
/// turn again, twice as late each time, until one can retire a replica or a checkpoint frees space.
bool Coordinator::yields(Nanos now) {
  const Nanos awake = own_time(now);
  if (crowded_since_ == 0) crowded_since_ = awake;
  const Nanos patience = 2 * options_.replica_gone * (stay_ / kStayFirst);
  if (awake - crowded_since_ < patience) return false;
  crowded_since_ = 0;
  yields_until_ = now + patience;
  stay_ = std::min(2 * stay_, kStayMax);
  return true;
}

bool Coordinator::propose(const Value& value, const Slice& bytes, Nanos received, Nanos now,
                          Effects& effects) {
  CHECK(active() && next_ - decided_below_ < slots_.size());
  const Instance instance = next_;
  if (!acceptor_.accept(instance, ballot_, value, bytes, route_, now, effects)) {
    // Its log is full, or full of undecided instances, or it promised to another coordinator.
    observe(acceptor_.promised());
    return false;
  }
  ++next_;
  if (instance == decided_below_) restart_retry(now);
  if (value.follows(configuration_.epoch)) barrier_ = next_;
  counters_[CoordinatorCounter::kProposals].add();
  Slot& place = slot(instance);
  place = Slot{value, bytes, {}, received, now, false};
  send_proposal(instance, place, false, now, effects);
  proposal_gap_ += (std::min(now - last_proposed_, kMillisecond) - proposal_gap_) / 8;
  last_proposed_ = now;
  if (told_below_ < decided_below_) counters_[CoordinatorCounter::kDecisionsPiggybacked].add();
  told_below_ = decided_below_;
  tell_by_ = kNever;
  count_own_votes(now);
  return true;
}

/// The own vote counts once the accept is durable. Accepts become durable in instance order.
void Coordinator::count_own_votes(Nanos now) {
  for (; own_next_ < next_ && acceptor_.storage().accept_durable(own_next_); ++own_next_) {
    if (own_next_ >= decided_below_) add_votes(own_next_, just(self_), now);
  }
}

void Coordinator::send_proposal(Instance instance, const Slot& place, bool repeated, Nanos now,
                                Effects& effects) {
  heartbeat_gap_ = busy_silence_ / 2;
  heartbeat_at_ = now + heartbeat_gap_;
  schedule(heartbeat_at_);
  link_.room_bytes -= std::min<std::uint64_t>(link_.room_bytes, place.value.bytes);
  const std::uint32_t count = cut(place.value.bytes, options_.fragment_bytes, 0).count;
  Phase2A m{};
  m.instance = raw(instance);
  m.ballot = raw(ballot_);
  m.value = to_wire(place.value);
  m.decided = to_wire(decided());
  m.route = route_.wire();
  for (std::uint32_t i = 0; i < count; ++i) {
    const Fragment fragment = cut(place.value.bytes, options_.fragment_bytes, i);
    m.fragment = to_wire(fragment);
    Outgoing& out = effects.send_to_all_now(MessageType::kPhase2A, m);
    out.direct = repeated || !ring_whole(now);
    out.attach(place.value, place.bytes, fragment);
  }
}

/// Whether frames may go from one member to the next: see RelayWatch.
bool Coordinator::ring_whole(Nanos now) const {
  const auto acceptors = static_cast<std::uint32_t>(configuration_.acceptors.size());
  if (!relays_.whole(acceptors, self_, decided_below_, now)) return false;
  for (std::uint32_t i = 0; i < configuration_.learners.size(); ++i) {
    if (configuration_.learners[i].id == kNoNode) continue;
    if (!credit_.near(i)) return false;
  }
  return true;
}

void Coordinator::on_phase2b(const Received& in, Nanos now) {
  const auto& m = message<Phase2B>(in.frame);
  if (state_ == State::kActive && Ballot{m.ballot.get()} == ballot_) {
    for (const Phase2BEntry& entry : entries<Phase2BEntry>(m, m.count)) {
      const Instance instance{entry.instance.get()};
      if (configuration_.dissemination == Dissemination::kRing) {
        relays_.on_votes(instance, AcceptorSet{entry.acceptors.get()});
      }
      note_lost_race(instance, AcceptorSet{entry.acceptors.get()}, now);
      if (instance < decided_below_ || instance >= next_) {
        counters_[CoordinatorCounter::kDropStaleVote].add();
        continue;
      }
      const Value& value = slot(instance).value;
      if (value.id != from_wire(entry.value) || value.content_hash != entry.content_hash) {
        counters_[CoordinatorCounter::kDropMismatchedVote].add();
        continue;
      }
      add_votes(instance, AcceptorSet{entry.acceptors.get()}, now);
    }
  }
  for (const LearnerCredit& credit : credits_of(m)) {
    on_credit(credit.learner, credit.epoch, Instance{credit.delivered_below.get()}, now);
  }
}

void Coordinator::on_reject(const Received& in, Nanos now) {
  const auto& m = message<Reject>(in.frame);
  const auto acceptor = configuration_.acceptor_index(in.sender());
  if (Ballot{m.promised.get()} > ballot_ || m.refused != raw(ballot_) || !acceptor) {
    return observe(Ballot{m.promised.get()});
  }
  counters_[CoordinatorCounter::kRefused].add();
  refused_at_[*acceptor] = own_time(now);
}

void Coordinator::add_votes(Instance instance, AcceptorSet votes, Nanos now) {
  DCHECK(decided_below_ <= instance && instance < next_);
  Slot& place = slot(instance);
  if (place.decided) return;
  const std::uint32_t members = (1u << configuration_.acceptors.size()) - 1;
  if ((place.votes | votes) != place.votes) place.slowest_vote = now - place.proposed;
  place.votes = AcceptorSet{(raw(place.votes) | raw(votes)) & members};
  int needed = configuration_.majority();
  if (DEFECT(kQuorumOneTooFew)) --needed;
  if (DEFECT(kHalfEnough) && configuration_.acceptors.size() % 2 == 0) --needed;
  if (size(place.votes) < needed) return;
  place.decided = true;
  counters_[CoordinatorCounter::kDecided].add();
  note_decided(place, now);
  place.bytes.reset();
  if (instance == decided_below_) advance_decided(now);
}

/// A vote that takes at most twice as long as the decision did is no silence. A slower member is
/// still routed around, because a spare that does not race waits before it votes.
void Coordinator::note_lost_race(Instance instance, AcceptorSet votes, Nanos now) {
  if (instance < from_ || instance >= next_ || next_ - instance > slots_.size()) return;
  const Slot& place = slot(instance);
  if (!place.decided || now - place.proposed > 2 * place.slowest_vote) return;
  for (std::uint32_t i = 0; i < configuration_.acceptors.size(); ++i) {
    if (contains(votes, i)) silent_[i] = {};
  }
}

/// Updates the delays, and notes which members of the ring did not vote.
void Coordinator::note_decided(const Slot& place, Nanos now) {
  in_vain_since_ = 0;
  stay_ = kStayFirst;
  quorum_time_ = place.slowest_vote;
  vote_delay_ +=
      (std::min({now - place.proposed, 8 * vote_delay_, kStandstill}) - vote_delay_) / 64;
  ordered_ns_.record(static_cast<std::uint64_t>(now - place.received));
  bool bypassed = false;
  bool broken = false;
  for (std::uint32_t i = 0; i < configuration_.acceptors.size(); ++i) {
    const bool voted = contains(place.votes, i);
    Silence& silence = silent_[i];
    if (voted) silence = {};
    if (!voted && silence.instances++ == 0) silence.ends_race_at = now + place.slowest_vote;
    bypassed |= voted && !route_.contains(i);
    broken |= route_.contains(i) && silence.instances >= kSilentMax && now >= silence.ends_race_at;
  }
  if (bypassed) counters_[CoordinatorCounter::kDecidedBySpare].add();
  if (broken) reroute();
}

/// Routes the votes of later proposals through the acceptors that voted most recently. This needs
/// no Phase 1, because any majority decides.
void Coordinator::reroute() {
  const auto count = static_cast<std::uint32_t>(configuration_.acceptors.size());
  WireRoute wire;
  wire.acceptor.fill(kRouteEnd);
  AcceptorSet taken = just(self_);
  for (std::uint32_t place = 0; place + 1 < route_.size(); ++place) {
    std::uint32_t best = self_;
    for (std::uint32_t i = 1; i < count; ++i) {
      const std::uint32_t acceptor = (self_ + i) % count;
      if (contains(taken, acceptor)) continue;
      if (best == self_ || silent_[acceptor].instances < silent_[best].instances) best = acceptor;
    }
    taken = taken | just(best);
    wire.acceptor[place] = static_cast<std::uint8_t>(best);
  }
  wire.acceptor[route_.size() - 1] = static_cast<std::uint8_t>(self_);
  silent_ = {};
  if (Route(wire) == route_) return;
  route_ = Route(wire);
  counters_[CoordinatorCounter::kRerouted].add();
}

void Coordinator::advance_decided(Nanos now) {
  credit_.on_decided(decided_below_, own_time(now));
  for (; decided_below_ < next_ && slot(decided_below_).decided; ++decided_below_) {
    const Slot& place = slot(decided_below_);
    acceptor_.window().note_decision(decided_below_, place.received, place.votes, now);
  }
  DCHECK(from_ <= told_below_ && told_below_ < decided_below_ && decided_below_ <= next_);
  restart_retry(now);
  acceptor_.on_decided(decided(), now);
}

void Coordinator::tell_decisions(Nanos now, Effects& effects) {
  if (told_below_ == decided_below_) return;
  const bool soon = next_ > decided_below_ && proposal_gap_ < kTellWithin;
  if (soon && tell_by_ == kNever) tell_by_ = now + kTellWithin;
  if (soon && now < tell_by_) {
    schedule(tell_by_);
    return;
  }
  counters_[CoordinatorCounter::kDecisionsFlushed].add();
  heartbeat_gap_ = std::max(busy_silence_ / 2, heartbeat_gap_min(quorum_time_, options_));
  send_decision(false, now, effects);
}

void Coordinator::send_decision(bool repeated, Nanos now, Effects& effects) {
  // One heartbeat may be lost.
  const auto within_us = static_cast<std::uint32_t>(2 * heartbeat_gap_ / kMicrosecond);
  effects.send_to_all_now(MessageType::kDecision, Decision{to_wire(decided()), within_us}).direct =
      repeated;
  told_below_ = decided_below_;
  tell_by_ = kNever;
  heartbeat_at_ = now + heartbeat_gap_;
  schedule(heartbeat_at_);
}

// --- Timers

void Coordinator::tick(Nanos now, Effects& effects, bool heard) {
  if (now < deadline_ || state_ == State::kIdle) return;
  attention_.on_timer(deadline_, now);
  deadline_ = kNever;
  if (state_ == State::kPhase1 && now >= phase1_retry_at_) retry_phase1(now, effects);
  if (state_ == State::kCollecting && now >= phase1_retry_at_) collect(now, effects);
  if (state_ != State::kActive) {
    schedule(phase1_retry_at_);
    return;
  }
  if (!heard) schedule(now);
  if (heard) await_learners(now);
  if (heard) retry_undecided(now, effects);
  if (state_ != State::kActive) return;
  if (now >= heartbeat_at_) {
    counters_[CoordinatorCounter::kHeartbeats].add();
    // Acceptors expect a heartbeat within busy_silence_ of a proposal, however late that arrives.
    if (!link_.holds(now)) {
      heartbeat_gap_ = std::clamp(2 * heartbeat_gap_, heartbeat_gap_min(quorum_time_, options_),
                                  options_.heartbeat);
    }
    send_decision(true, now, effects);
  }
  schedule(heartbeat_at_);
  if (told_below_ != decided_below_) schedule(tell_by_);
}

void Coordinator::restart_retry(Nanos now) {
  retries_ = 0;
  retry_at_ = decided_below_ == next_ ? kNever : now + 2 * std::max(kRetryAfter, vote_delay_);
  schedule(retry_at_);
}

void Coordinator::retry_undecided(Nanos now, Effects& effects) {
  if (now < retry_at_) return schedule(retry_at_);
  const bool in_vain = retries_ == kRetriesMax;
  const Nanos repeat = size(refusing(now)) != 0 ? kRepeatRefused : kRepeatSlow;
  const Nanos wait = in_vain ? repeat : std::max(retry_again_after(retries_), 2 * vote_delay_);
  retry_at_ = now + wait;
  schedule(retry_at_);
  const bool on_link = link_.holds(std::max(slot(decided_below_).proposed, repeated_at_));
  if (on_link && !link_.silent) return;
  if (in_vain && !stays(slot(decided_below_), !on_link, now)) return resign();
  if (!in_vain && ++retries_ == 1 && route_.size() > 1) return pull_votes(effects);
  if (on_link) return;
  relays_.on_broken(now);
  repeat_next_ = decided_below_;
  repeat_below_ = next_;
  repeat_proposals(now, effects);
}

void Coordinator::repeat_proposals(Nanos now, Effects& effects) {
  repeat_next_ = std::max(repeat_next_, decided_below_);
  for (; repeat_next_ < repeat_below_ && link_.room_bytes != 0; ++repeat_next_) {
    if (effects.room() < Effects::kPerStepMax) return schedule(now);
    if (slot(repeat_next_).decided) continue;
    counters_[CoordinatorCounter::kProposalsRepeated].add();
    repeated_at_ = now;
    send_proposal(repeat_next_, slot(repeat_next_), true, now, effects);
  }
}

/// Whether to stay although a proposal was repeated in vain. It does for a while if a majority has
/// accepted it, refused it or is writing it, which shows that this coordinator is not cut off.
bool Coordinator::stays(const Slot& place, bool is_delivered, Nanos now) {
  const int majority = configuration_.majority();
  const Nanos awake = own_time(now);
  if (in_vain_since_ == 0) in_vain_since_ = awake;
  const Nanos overdue = awake - in_vain_since_ - 2 * std::max(quorum_time_, place.slowest_vote);
  const AcceptorSet refused = refusing(now);
  if (size(place.votes | refused) >= majority) {
    if (overdue < stay_) return true;
    stay_ = std::min(2 * stay_, kStayMax);
    return false;
  }
  if (!acceptor_.storage().keeps_all() || !is_delivered) return false;
  if (DEFECT(kTimeoutsIgnoreDisks)) return false;
  const AcceptorSet writing{raw(present_) & ~raw(place.votes | refused)};
  if (size(place.votes | writing) < majority) return false;
  // Absent acceptors count here. They may be dead, but they may also be cut off only from this
  // coordinator, and form a majority with those that have voted.
  const int others =
      static_cast<int>(configuration_.acceptors.size()) - size(writing | refused | just(self_));
  return overdue < (others >= majority ? 0 : kStayForDisks);
}

/// The acceptors that have said lately that their logs are full.
AcceptorSet Coordinator::refusing(Nanos now) const {
  AcceptorSet refused{};
  for (std::uint32_t i = 0; i < configuration_.acceptors.size(); ++i) {
    const Nanos at = refused_at_[i];
    if (at != 0 && own_time(now) - at < kRefusedFor) refused = refused | just(i);
  }
  return refused;
}

bool Coordinator::waits_for_disks(Nanos now) const {
  const AcceptorSet usable{raw(present_) & ~raw(refusing(now))};
  if (!acceptor_.storage().keeps_all() || size(usable) < configuration_.majority()) return false;
  if (state_ == State::kPhase1) return !promises_.has_majority();
  return active() && !link_.silent && (decided_below_ < next_ || barrier_ != kNoBarrier);
}

void Coordinator::pull_votes(Effects& effects) {
  const auto predecessor = route_.predecessor(self_);
  if (!predecessor) return;
  std::array<PullEntry, kPullEntriesMax> wanted;
  std::uint32_t count = 0;
  for (Instance i = decided_below_; i < next_ && count < kPullEntriesMax; ++i) {
    if (!slot(i).decided) wanted[count++] = {raw(i), ~std::uint64_t{0}};
  }
  effects.pull(configuration_.acceptors[*predecessor].endpoint, PullKind::kVote, ballot_,
               {wanted.data(), count});
  counters_[CoordinatorCounter::kVotesPulled].add(count);
}

// --- Replicas

void Coordinator::on_learner_status(std::uint32_t learner, const Credit::Report& report,
                                    Nanos now) {
  if (learner >= configuration_.learners.size()) return;
  credit_.on_report(learner, report, next_, own_time(now));
  if (blocked_) schedule(now);  // its word may be what is waited for, to go on without another
}

void Coordinator::on_credit(std::uint32_t learner, std::uint64_t epoch, Instance delivered_below,
                            Nanos now) {
  if (learner >= configuration_.learners.size()) return;
  credit_.on_passed_on(learner, epoch, delivered_below, next_, own_time(now));
}

void Coordinator::await_learners(Nanos now) {
  if (!blocked_) return;
  const Nanos stall = std::clamp(16 * vote_delay_, 2 * kMillisecond, 200 * kMillisecond);
  schedule(now + credit_.release(front(), stall, own_time(now)));
}

void Coordinator::on_log(const LogProgress& progress, Nanos now) {
  flush_time_ = progress.flush_time;
  pace_.update(progress, acceptor_.window().trimmed_below(), now);
  if (!takes_changes() || !pace_.short_of_room()) return;
  if (changes_.retire_replica(ballot_, pace_.in_vain(), own_time(now))) {
    counters_[CoordinatorCounter::kReplicasRetired].add();
  }
}

// --- Changes of members

ChangeVerdict Coordinator::change(const Change& change, Nanos now) {
  const ChangeVerdict verdict = judge(configuration_, change);
  if (verdict != ChangeVerdict::kAllowed) return verdict;
  return takes_changes() ? changes_.request(change, front(), own_time(now)) : ChangeVerdict::kBusy;
}

void Coordinator::finish_move(Nanos now) {
  if (takes_changes()) changes_.finish_move(ballot_, front(), own_time(now));
}

bool Coordinator::propose_change(Nanos now, Effects& effects) {
  const Slice bytes = changes_.encode_next(front(), pool_);
  if (!bytes) return false;
  const Value value{{kMembership, raw(ballot_), configuration_.epoch + 1},
                    dataplane::hash_bytes(bytes.bytes()),
                    kAllPartitions,
                    bytes.size()};
  if (!propose(value, bytes, now, now, effects)) return false;
  changes_.clear();
  CHECK(barrier_ == next_);
  counters_[CoordinatorCounter::kMembersChanged].add();
  return true;
}

void Coordinator::on_configuration(const Configuration& before, std::uint32_t self, Nanos now,
                                   Effects& effects) {
  self_ = self;
  for (std::uint32_t i = 0; i < kLearnersMax; ++i) {
    const bool same = i < before.learners.size() && i < configuration_.learners.size() &&
                      before.learners[i].id == configuration_.learners[i].id;
    if (!same) credit_.forget(i);
  }
  relays_.reset(configuration_.from);
  changes_.clear();
  has_least_versions_ = configuration_.versions.covers(options_.least_versions);
  streams_.resume_deferred();
  if (state_ == State::kIdle) return;
  // Somebody else decided it, or it is this node that goes: others are to elect one.
  const bool member = self < configuration_.acceptors.size();
  const bool own = state_ == State::kActive && decided_below_ == configuration_.from;
  if (own) send_decision(true, now, effects);
  if (!own || !member) return end_term();
  if (DEFECT(kChangeKeepsBallot)) {
    barrier_ = kNoBarrier;
    return;
  }
  begin_phase1(now, effects);
}

}  // namespace annulus::consensus

COUNTER_NAMES(consensus::CoordinatorCounter, "elections_started", "elections_won", "stepped_down",
              "resigned", "refused", "proposals", "decided", "decided_by_spare",
              "decisions_piggybacked", "decisions_flushed", "heartbeats", "votes_pulled",
              "proposals_repeated", "rerouted", "window_full", "credit_blocked", "link_full",
              "log_paced", "replicas_retired", "learners_left", "learners_back", "learners_awaited",
              "learners_gone", "recovery_awaited", "values_recovered", "holes_filled",
              "values_pulled", "members_changed", "phase1_unknown", "drop_stale_vote",
              "drop_mismatched_vote", "drop_too_far_behind");
