#include "recovery/loader/recoverer.h"

#include <algorithm>
#include <utility>

namespace annulus::recovery {
namespace {

using consensus::Instance;
using Phase = statemachine::StorageLink::Phase;

/// What other acceptors were asked for may still come. Only after this is a value gone.
constexpr Nanos kBehindFor = 5 * kMillisecond;
/// For so long a replica finds out whether a peer is far ahead: at its start, and again at this
/// interval while its backlog may be large. The peer's lease for it ends in between.
constexpr Nanos kProbeFor = 200 * kMillisecond;
constexpr Nanos kProbeAgainAfter = 3 * kSecond;
/// A full buffer holds the order up for at most this long while a peer promises a root.
constexpr Nanos kBlockMax = 500 * kMillisecond;
constexpr Nanos kRetryEvery = 2 * kMillisecond;
/// A stuck load asks its peers for newer roots at intervals that grow between these bounds.
constexpr Nanos kRefreshMin = 50 * kMillisecond;
constexpr Nanos kRefreshMax = kSecond;
/// A peer that runs has offered or promised a root by then.
constexpr Nanos kPeersAnswerWithin = kSecond;
/// The longest wait for a peer or for the engine, if there is another way to go on.
constexpr Nanos kStuckMax = 5 * kSecond;
/// A store that writes nothing for so long will not complete the root that it owes. One that has
/// failed pauses for longer; see StoreOptions::retry_after.
constexpr Nanos kStoreSilentMax = 3 * kSecond;
constexpr std::uint64_t kLiveBytesPerWaitingByte = 16;
/// Acceptors give what their logs hold before they have a coordinator, and all of that is old.
constexpr std::uint64_t kAllOld = ~std::uint64_t{0};

/// Only the modes without a dependency log can combine several sources.
constexpr const RecoveryMode& kRepairMode = kRecoveryModes[0];
/// A salvage must not execute beyond the next root while it may still need that one.
constexpr const RecoveryMode& kSalvageMode = kRecoveryModes[3];
static_assert(kRepairMode.name == "ranges" && kSalvageMode.name == "classic");

template <typename... States>
bool is_one_of(Recoverer::State state, States... states) {
  return ((state == states) || ...);
}

bool may_follow(Recoverer::State state, Recoverer::State next) {
  using enum Recoverer::State;
  switch (state) {
    case kWhole:
    case kSurveying:
      return is_one_of(next, kAsking, kChosen);
    case kAsking:
      return is_one_of(next, kAsking, kChosen, kEnded);
    case kChosen:
      return is_one_of(next, kAsking, kDelivered);
    case kDelivered:
      return is_one_of(next, kAsking, kLoading);
    case kLoading:
      return is_one_of(next, kAsking, kChosen, kStuck, kWhole);
    case kStuck:
      return is_one_of(next, kAsking, kChosen, kLoading, kReplaying, kEnded);
    case kReplaying:
      return is_one_of(next, kAsking, kChosen, kStuck);
    case kEnded:
      break;
  }
  return false;
}

/// Whether the source's root is complete in this unit, as far as is known.
bool has_unit(Source* source, std::uint32_t unit) {
  const Catalog& root = *source->catalog;
  return !root.units[unit].is_stored || plan_load(unit, root.through, {&source, 1}, false);
}

}  // namespace

Recoverer::Recoverer(const consensus::ReplicaRecovery::Setting& setting,
                     statemachine::StorageLink& link, Checkpointer& checkpointer,
                     const RecoveryMode& mode, const StoreOptions& store_options,
                     const TransferOptions& options, ReplayGuard& guard, StartFrom start,
                     std::unique_ptr<RestoredState> restored)
    : setting_(setting),
      link_(link),
      checkpointer_(checkpointer),
      mode_(mode),
      options_(options),
      guard_(guard),
      start_(start),
      replay_bytes_(store_options.replay_bytes),
      buffer_(setting, options),
      sources_(setting, link.units, checkpointer.store(), options, counters_, std::move(restored)),
      loader_(link, store_options),
      merger_(setting, link, loader_, options, counters_) {
  const Store* const store = checkpointer.store();
  CHECK(store != nullptr || start == StartFrom::kBestRoot);
  const bool has_imported = store != nullptr && !store->has_root() && store->held() != Instance{};
  if (has_imported) setting.learner.restart_at(store->held() + 1);
  if (start == StartFrom::kOldestRoot) {
    state_ = State::kSurveying;
    buffer_.hold_from(buffer_.passed_below());
  } else if (Source* const own = sources_.own()) {
    choose({.origin = own, .mode = &mode_}, kNever);
  }
  if (store == nullptr) return;
  const consensus::OrderMark mark{Instance{store->head().mark_below.get()},
                                  consensus::OrderHash{store->head().mark_hash.get()}};
  setting.learner.history().resume(mark);
  setting.founding.learn(consensus::FoundingId{store->head().founding.get()});
}

void Recoverer::enter(State next, Nanos now) {
  CHECK(may_follow(state_, next));
  state_ = next;
  entered_at_ = now;
  blocked_since_ = kNever;
}

void Recoverer::check_invariants() const {
  using enum State;
  CHECK(fallback_.has_value() == (state_ == kEnded));
  CHECK((load_.origin == nullptr) == is_one_of(state_, kWhole, kAsking, kSurveying, kEnded));
  CHECK(state_ == kWhole || !merger_.is_active());
  CHECK(state_ == kWhole || loader_.stuck_units().empty() != is_one_of(state_, kStuck, kReplaying));
  CHECK(state_ != kReplaying || (load_.is_salvage && loader_.is_idle()));
  CHECK(buffer_.is_holding() || (is_one_of(state_, kWhole, kLoading, kStuck) && !load_.is_salvage));
  CHECK(state_ == kDelivered ||
        link_.loads_begun.load(std::memory_order_relaxed) == roots_delivered_);
}

bool Recoverer::takes_commands() const {
  using Wait = RecoveryMode::Wait;
  if (!is_one_of(state_, State::kLoading, State::kStuck)) return state_ == State::kWhole;
  return load_.mode->commands_wait == Wait::kForNothing ||
         (load_.mode->commands_wait == Wait::kForImages && loader_.has_images());
}

bool Recoverer::has_room() const {
  if (!is_one_of(state_, State::kLoading, State::kStuck) && !merger_.is_active()) {
    return is_one_of(state_, State::kWhole, State::kReplaying);
  }
  const double progress = merger_.is_asking() ? 0 : loader_.progress();
  const double allowed = static_cast<double>(waiting_bytes_max_) * (1 + progress) / 2;
  return static_cast<double>(std::max(bytes_since_cut(), waiting_bytes())) < allowed;
}

std::uint64_t Recoverer::bytes_since_cut() const {
  const std::uint64_t ordered = checkpointer_.order_bytes();
  return ordered -
         std::max(order_bytes_at_root_, std::min(checkpointer_.order_bytes_in_cuts(), ordered));
}

bool Recoverer::allows_cuts() const {
  return state_ == State::kLoading && link_.root.allows_cuts && !lacks_state() &&
         !checkpointer_.owes_root() && setting_.configuration.versions.rules().cuts_while_loading();
}

bool Recoverer::lacks_state() const {
  if (load_.origin == nullptr) return state_ != State::kWhole;
  return load_.is_fetched() || load_.is_salvage || stall_.since != kNever;
}

bool Recoverer::is_stuck_at_other_build(Nanos now) const {
  const Nanos since = std::min(stall_.since, asking_since_);
  return since != kNever && now - since > kPeersAnswerWithin && guard_.knows_other_build() &&
         loader_.has_seen_edit();
}

/// The check of the history has to follow the order to its end, which a replica that lacks units
/// may have no room for. So a replica that falls back completes the check for its successor.
bool Recoverer::may_offer_root() const {
  const consensus::HistoryCheck& check = setting_.check;
  return check.may_copy_state() ||
         (start_ != StartFrom::kBestRoot && check.plausible() && !check.has_conflicts());
}

/// The oldest root that the engine may take, and from which the order can be followed.
Instance Recoverer::least_root() const {
  Instance next = setting_.learner.trimmed_below();
  if (state_ == State::kAsking) next = std::min(next, buffer_.from());
  return std::max(next, buffer_.passed_below()) - 1;
}

void Recoverer::limit_waiting(std::uint64_t order_bytes, std::uint64_t live_bytes) {
  order_bytes_at_root_ = order_bytes;
  waiting_bytes_max_ = std::max(options_.waiting_bytes, live_bytes / kLiveBytesPerWaitingByte);
}

/// A replica that comes to a merge after that has been finished needs the state of its own group.
Nanos Recoverer::follow_merge(Nanos now, consensus::Effects& effects, bool heard) {
  if (!merger_.is_active()) limit_waiting(checkpointer_.order_bytes(), 0);
  const Nanos deadline = merger_.tick(now, effects, heard);
  if (merger_.failure()) failure_ = merger_.failure();
  if (merger_.is_hopeless() || link_.need.load() == statemachine::StorageLink::Need::kLaterRoot) {
    has_missed_merge_ = true;
    begin_asking(now);
  }
  return deadline;
}

/// Whether a standby is still loading a peer's root, or writing it to its disk.
bool Recoverer::finishes_fetch(Nanos now) {
  if (!options_.is_standby || !checkpointer_.has_disk()) return false;
  const bool is_fetching =
      is_one_of(state_, State::kLoading, State::kStuck) && load_.is_fetched() && !load_.is_salvage;
  const std::uint64_t written = checkpointer_.counters().file[StoreCounter::kBytesWritten].get();
  if (std::exchange(bytes_written_, written) != written || is_fetching) fetch_moved_at_ = now;
  return is_fetching || (state_ == State::kWhole && checkpointer_.owes_root() &&
                         now - fetch_moved_at_ < kStoreSilentMax);
}

Nanos Recoverer::watch_log(Nanos now) {
  if (is_one_of(state_, State::kSurveying, State::kChosen, State::kDelivered)) return kNever;
  const consensus::Learner& learner = setting_.learner;
  if (!learner.behind_log() || learner.delivered_below() != behind_at_) {
    behind_at_ = learner.delivered_below();
    behind_since_ = now;
  }
  if (!learner.behind_log() || sources_.peers().empty()) return kNever;
  if (now - behind_since_ < kBehindFor) return behind_since_ + kBehindFor;
  if (finishes_fetch(now)) return now + kRetryEvery;
  if (load_.origin != nullptr && load_.is_fetched()) counters_[ReceiverCounter::kOutrun].add();
  begin_asking(now);
  return now;
}

std::optional<Peer::Wish> Recoverer::wish(Nanos now) const {
  // The peers' tails have the same commands as those that this build has executed differently.
  const bool needs_images = loader_.has_seen_edit();
  if (state_ == State::kAsking) {
    return Peer::Wish{
        .from = buffer_.from() - 1, .least = least_root(), .wants_images = needs_images};
  }
  if (lacks_state()) {
    // If a load that the logs have outrun gets stuck, only a root that reaches them can replace it.
    const bool needs_later = state_ == State::kStuck && setting_.learner.behind_log();
    const Instance from = needs_later ? least_root() : load_.through;
    return Peer::Wish{.from = std::max(from, consensus::kFirstInstance),
                      .wants_images = needs_images && stall_.since != kNever};
  }
  if (guard_.is_withholding()) {
    // Images of a large state take long, and a new replica most likely runs the peers' build.
    const bool are_worth_it = guard_.is_strict() || loader_.bytes_loaded() < replay_bytes_;
    return Peer::Wish{
        .from = guard_.needed_root(), .least = guard_.needed_root(), .wants_images = are_worth_it};
  }
  if (now > probe_.until) return {};
  return Peer::Wish{.least = setting_.learner.delivered_below(),
                    .order_bytes_least = checkpointer_.order_bytes() + probe_.lead_bytes};
}

/// A peer's root is worth taking if it saves more replay than what has to be loaded again. Only the
/// peer knows the size of the backlog, so an upper bound decides whether it is asked.
void Recoverer::plan_probe(Nanos now) {
  if (!checkpointer_.has_disk() || start_ != StartFrom::kBestRoot || guard_.is_strict()) return;
  if (probe_.until < 0) probe_ = {now + kProbeFor, now, options_.far_behind_bytes};
  if (now <= probe_.until) {
    // A large root takes longer to read.
    if (sources_.is_root_promised(now)) probe_.until = std::max(probe_.until, now + kProbeFor / 4);
    return;
  }
  const consensus::Learner& learner = setting_.learner;
  if (now < probe_.again_at || merger_.is_active() ||
      learner.decided_below() <= learner.delivered_below()) {
    return;
  }
  const std::uint64_t lead_bytes =
      options_.far_behind_bytes +
      (state_ == State::kWhole ? checkpointer_.store()->live_bytes() : loader_.bytes_loaded());
  const std::uint64_t backlog = learner.decided_below() - learner.delivered_below();
  if (backlog * options_.value_bytes_max > lead_bytes) {
    probe_ = {now + kProbeFor, now + kProbeAgainAfter, lead_bytes};
  }
}

void Recoverer::begin_asking(Nanos now) {
  const consensus::Learner& learner = setting_.learner;
  counters_[ReceiverCounter::kBegun].add();
  asking_since_ = std::min(asking_since_, now);
  if (state_ != State::kAsking) sources_.peers().forget(now);
  loader_.stop();
  merger_.abandon();
  load_ = {};
  exhausted_.clear();
  behind_at_ = {};
  buffer_.hold_from(
      std::max({learner.decided_below(), learner.trimmed_below(), buffer_.passed_below()}));
  enter(State::kAsking, now);
}

void Recoverer::ask(Nanos now) {
  const consensus::Learner& learner = setting_.learner;
  blocked_since_ = buffer_.has_room() ? kNever : std::min(blocked_since_, now);
  if (blocked_since_ != kNever &&
      (now - blocked_since_ > kBlockMax || !sources_.is_root_promised(now))) {
    counters_[ReceiverCounter::kLogsDropped].add();
    buffer_.hold_from(std::max(learner.decided_below(), learner.delivered_below()));
  }
  if (Source* const root = sources_.peer_root(least_root())) return change_root(*root, mode_, now);
  sources_.refresh_peers(now);
  fall_back_if_due(asking_since_, now);
}

/// The peers may be falling back at the same time, and offer nothing meanwhile.
bool Recoverer::has_heard_peers(Nanos now) {
  const std::size_t absent = sources_.peers_without_root();
  if (absent > absent_peers_ && now - entered_at_ <= kStuckMax) return false;
  absent_peers_ = absent;
  return true;
}

void Recoverer::survey(Nanos now) {
  const consensus::Learner& learner = setting_.learner;
  const bool has_heard_acceptors =
      std::max(learner.delivered_below(), learner.trimmed_below()) > consensus::kFirstInstance;
  if (!has_heard_acceptors || !has_heard_peers(now)) return;
  const std::vector<Source*> roots = sources_.roots_from(least_root());
  if (roots.empty()) return begin_asking(now);
  choose({.origin = roots.front(), .mode = &kSalvageMode, .is_salvage = true}, now);
}

void Recoverer::choose(Load load, Nanos now) {
  load.through = load.origin->catalog->through;
  CHECK(load.through + 1 >= buffer_.passed_below());
  loader_.stop();
  merger_.abandon();
  guard_.drop_withheld();
  if (load.through != load_.through) stall_ = {};
  load_ = load;
  if (load_.is_fetched()) counters_[ReceiverCounter::kFetched].add();
  behind_at_ = {};
  loader_.counters()[LoaderCounter::kClassesMissing].set(link_.units.count());
  buffer_.hold_only_from(load_.through + 1);
  enter(State::kChosen, now);
}

/// Gives up what the engine has for this root, or for a newer one if the engine has passed it.
void Recoverer::change_root(Source& origin, const RecoveryMode& mode, Nanos now) {
  if (origin.catalog == nullptr || origin.catalog->through + 1 < buffer_.passed_below()) {
    return begin_asking(now);
  }
  exhausted_.clear();
  choose({.origin = &origin, .mode = &mode}, now);
}

/// Makes an engine that has not taken the root yet give up its present load.
void Recoverer::announce_root() {
  if (std::exchange(is_announced_, true)) return;
  link_.loads_announced.fetch_add(1, std::memory_order_release);
}

void Recoverer::deliver_root(Nanos now) {
  if (!load_.is_offered()) return begin_asking(now);
  if (!load_.keeps_units || now - entered_at_ > kStuckMax) announce_root();
  if (merger_.is_offered() || !loader_.is_idle() || setting_.deliveries.room() == 0) return;
  const Catalog& root = *load_.origin->catalog;
  link_.root = root.to_load(load_.mode->uses_dependency_log);
  link_.root.keeps_units = load_.keeps_units;
  link_.root.allows_cuts = checkpointer_.has_disk() && &root == &checkpointer_.store()->catalog() &&
                           !load_.is_salvage && !mode_.uses_dependency_log;
  link_.old_below.store(kAllOld, std::memory_order_relaxed);
  checkpointer_.begin_state(root);
  if (load_.is_fetched() || load_.keeps_units) checkpointer_.owe_root();
  limit_waiting(root.order_bytes, root.live_bytes());
  CHECK(setting_.deliveries.push({consensus::DeliveryKind::kLoadRoot, load_.through}));
  buffer_.on_root_passed(load_.through);
  ++roots_delivered_;
  enter(State::kDelivered, now);
}

void Recoverer::begin_load(Nanos now) {
  const bool is_taken = link_.loads_begun.load(std::memory_order_acquire) == roots_delivered_;
  // A value that needs all units would keep the engine from the root for ever.
  if (is_taken || now - entered_at_ > kStuckMax) announce_root();
  if (!is_taken) return;
  if (link_.phase.load(std::memory_order_acquire) == Phase::kRefused) {
    failure_ =
        "the state of " + load_.origin->name + " does not fit this replica: " + link_.refusal;
    return counters_[ReceiverCounter::kRefused].add();
  }
  is_announced_ = false;
  if (!load_.is_offered()) return begin_asking(now);
  const bool keeps_fetched = checkpointer_.has_disk() && !load_.is_salvage;
  loader_.begin(*load_.origin, sources_.for_loader(), *load_.mode,
                keeps_fetched ? &checkpointer_.store()->fetched() : nullptr);
  load_.begun_at = now;
  if (asking_since_ != kNever) {
    absent_ns_.record(static_cast<std::uint64_t>(now - std::exchange(asking_since_, kNever)));
  }
  enter(State::kLoading, now);
}

void Recoverer::follow_load(Nanos now) {
  const Instance decided_below = setting_.learner.decided_below();
  if (link_.old_below.load(std::memory_order_relaxed) == kAllOld &&
      decided_below > consensus::kFirstInstance) {
    link_.old_below.store(raw(decided_below), std::memory_order_relaxed);
  }
  for (const std::uint32_t unit : loader_.take_unstored()) {
    if (checkpointer_.has_disk()) checkpointer_.store()->mark_missing(unit);
  }
  if (loader_.take_has_fetched()) checkpointer_.owe_root();
  failure_ = loader_.failure();
  loader_.counters()[LoaderCounter::kClassesMissing].set(std::max(loader_.units_left(), 1U));
  if (loader_.must_begin_again()) return change_root(*load_.origin, *load_.mode, now);
  if (!loader_.stuck_units().empty()) {
    if (loader_.units_left() < stall_.units_left) {
      stall_ = {now, loader_.units_left(), stall_.retry_at, now + kRefreshMin};
    }
    if (state_ == State::kLoading) enter(State::kStuck, now);
    return;
  }
  if (!loader_.is_complete() || link_.phase.load(std::memory_order_acquire) == Phase::kLoading)
    return;
  loader_.stop();
  loader_.counters()[LoaderCounter::kClassesMissing].set(0);
  if (load_.is_fetched()) counters_[ReceiverCounter::kInstalled].add();
  sources_.end_load(now);
  has_missed_merge_ = false;
  load_ = {};
  stall_ = {};
  enter(State::kWhole, now);
}

/// Tries the cheapest remedy first: another source for this root, a later root, and a fallback.
void Recoverer::find_stuck_units(Nanos now) {
  if (now < stall_.retry_at || failure_) return;
  stall_.retry_at = now + kRetryEvery;
  const bool has_one_source = load_.mode->uses_dependency_log;
  std::vector<Source*> sources = sources_.for_loader();
  const auto can_load = [&](std::uint32_t unit) {
    const bool may_mix = link_.root.units[unit].summary.has_value();
    return plan_load(unit, load_.through, sources, may_mix).has_value();
  };
  if (!has_one_source && std::ranges::any_of(loader_.stuck_units(), can_load)) {
    loader_.retry(std::move(sources));
    return enter(State::kLoading, now);
  }
  if (loader_.has_other_work()) return;
  if (load_.is_salvage) {
    if (!has_heard_peers(now)) return;
    for (const Source* const root : sources_.roots_from(load_.through)) {
      if (root->catalog->through == load_.through) exhausted_[root] = load_.through;
    }
    return enter(State::kReplaying, now);
  }
  // Another root means beginning again, so a peer that has fallen silent gets time to come back.
  const Nanos patience = std::min(stall_.since - load_.begun_at, kStuckMax);
  if (!has_one_source && sources_.has_silent_peer() && now - stall_.since < patience) return;
  if (load_.is_offered()) exhausted_[load_.origin] = load_.through;
  const Instance least =
      std::max(load_.through + (has_one_source ? 0 : 1), setting_.learner.trimmed_below() - 1);
  for (Peer& peer : sources_.peers().all()) {
    if (peer.catalog() != nullptr && peer.catalog()->through >= least &&
        has_unit(&peer.source(), loader_.stuck_units()[0])) {
      return change_root(peer.source(), has_one_source ? kRepairMode : *load_.mode, now);
    }
  }
  fall_back_if_due(stall_.since, now);
  if (now < stall_.refresh_at) return;
  stall_.refresh_at = now + std::clamp((now - stall_.since) / 2, kRefreshMin, kRefreshMax);
  sources_.refresh_peers(now);
}

void Recoverer::replay(Nanos now) {
  const std::vector<Source*> roots =
      sources_.roots_from(std::max(load_.through + 1, buffer_.passed_below() - 1));
  if (roots.empty()) {
    // The units that it has can serve while it waits for a peer with the others.
    load_.is_salvage = false;
    load_.mode = &kRepairMode;
    return enter(State::kStuck, now);
  }
  const bool is_replayed = buffer_.release_through(roots.front()->catalog->through);
  const Instance passed_below = buffer_.passed_below();
  const bool is_blocked = std::exchange(replayed_below_, passed_below) == passed_below &&
                          setting_.deliveries.size() != 0;
  blocked_since_ = is_blocked ? std::min(blocked_since_, now) : now;
  if (!is_replayed && now - blocked_since_ <= kStuckMax) return;
  choose({.origin = roots.front(),
          .mode = &kSalvageMode,
          .is_salvage = true,
          .keeps_units = is_replayed},
         now);
}

/// Ends the replica if it has waited long enough, and a new one would have another root to try, or
/// could offer this one.
void Recoverer::fall_back_if_due(Nanos waiting_since, Nanos now) {
  if (!checkpointer_.has_disk() || has_missed_merge_) return;
  // Peers that run and do not help may have damage too, and be waiting for this replica.
  const bool have_peers_answered = state_ == State::kAsking || sources_.peers_without_root() == 0;
  const bool is_urgent =
      sources_.is_own_damaged() && have_peers_answered && !sources_.is_root_promised(now);
  const Nanos patience = is_urgent ? kPeersAnswerWithin : kStuckMax;
  if (!sources_.peers().empty() && now - waiting_since <= patience) return;
  const Instance least = setting_.learner.trimmed_below() - 1;
  const auto is_exhausted = [this](const Source* root) {
    const auto found = exhausted_.find(root);
    return found != exhausted_.end() && found->second == root->catalog->through;
  };
  const bool needs_check = start_ == StartFrom::kBestRoot && !may_offer_root();
  if (!needs_check && std::ranges::all_of(sources_.roots_from(least), is_exhausted)) return;
  const bool is_own_usable = !sources_.is_own_damaged() && checkpointer_.store()->held() >= least;
  fallback_ = is_own_usable ? StartFrom::kOwnRoot : StartFrom::kOldestRoot;
  loader_.stop();
  load_ = {};
  buffer_.discard_all();
  enter(State::kEnded, now);
}

/// One turn may pass through several states.
void Recoverer::advance(Nanos now) {
  const bool is_probing =
      is_one_of(state_, State::kWhole, State::kLoading) && !lacks_state() && wish(now).has_value();
  if (is_probing) {
    Source* const ahead = sources_.peer_root(
        guard_.is_withholding() ? guard_.needed_root() : setting_.learner.delivered_below());
    if (ahead != nullptr) change_root(*ahead, mode_, now);
  }
  if (state_ == State::kSurveying) survey(now);
  if (state_ == State::kAsking) ask(now);
  if (state_ == State::kChosen) deliver_root(now);
  if (state_ == State::kDelivered) begin_load(now);
  if (is_one_of(state_, State::kLoading, State::kStuck)) follow_load(now);
  if (state_ == State::kStuck) find_stuck_units(now);
  if (state_ == State::kReplaying) replay(now);
  if (takes_commands()) buffer_.release();
  check_invariants();
}

Nanos Recoverer::tick(Nanos now, consensus::Effects& effects, bool heard) {
  entered_at_ = std::min(entered_at_, now);
  plan_probe(now);
  Nanos deadline = watch_log(now);
  if (state_ == State::kWhole) deadline = std::min(deadline, follow_merge(now, effects, heard));
  if (state_ == State::kWhole && !wish(now)) {
    if (std::exchange(has_asked_, false)) sources_.peers().forget(now);
    return deadline;
  }
  CHECK(state_ != State::kEnded);
  has_asked_ = true;
  sources_.poll(now);
  const bool is_behind =
      raw(setting_.learner.delivered_below()) < link_.old_below.load(std::memory_order_relaxed);
  deadline = std::min(deadline, loader_.poll(now, is_behind));
  const State before = state_;
  advance(now);
  deadline = std::min(deadline, sources_.peers().tick(wish(now), now, effects, heard));
  const bool awaits_engine =
      (is_one_of(state_, State::kChosen, State::kDelivered) && !load_.keeps_units) ||
      (state_ == State::kLoading && loader_.is_complete());
  const bool has_answer = state_ == State::kAsking && sources_.peer_root({}) != nullptr;
  if (state_ != before || awaits_engine || has_answer) return now;
  return std::min(deadline, now + kRetryEvery);
}

}  // namespace annulus::recovery
