#include "recovery/loader/recoverer.h"

#include <algorithm>
#include <utility>

#include "dataplane/defect.h"
#include "recovery/store/state_file.h"
#include "statemachine/storage/engine_state.h"

namespace annulus::recovery {
namespace {

using consensus::Instance;
using Phase = statemachine::StorageLink::Phase;

/// What other acceptors were asked for may still come. Only after this is a value gone.
constexpr Nanos kBehindFor = 5 * kMillisecond;
/// For so long after its start a replica finds out whether a peer is far ahead.
constexpr Nanos kProbeFor = 200 * kMillisecond;
/// A full buffer holds the order up while a peer has promised a root this recently, and so long.
constexpr Nanos kPromise = 50 * kMillisecond;
constexpr Nanos kBlockMax = 500 * kMillisecond;
constexpr Nanos kRetryEvery = 2 * kMillisecond;
constexpr Nanos kRefreshAfter = 50 * kMillisecond;
/// If no peer gives a root or a missing unit for so long, the acceptors' logs are tried.
constexpr Nanos kStuckMax = 5 * kSecond;
/// Acceptors give what their logs hold before they have a coordinator, and all of that is old.
constexpr std::uint64_t kAllOld = ~std::uint64_t{0};

}  // namespace

Recoverer::Recoverer(const consensus::ReplicaRecovery::Setting& setting,
                     statemachine::StorageLink& link, Checkpointer& checkpointer,
                     const RecoveryMode& mode, const StoreOptions& store_options,
                     const TransferOptions& options, std::unique_ptr<RestoredState> restored)
    : setting_(setting),
      link_(link),
      checkpointer_(checkpointer),
      mode_(mode),
      options_(options),
      buffer_(setting, options),
      peers_(setting, link.units, options, counters_, PeerSet::Group::kOwn),
      loader_(link, store_options),
      merger_(setting, link, loader_, options, counters_),
      no_root_(link.units.count()),
      restored_(std::move(restored)),
      nothing_{.catalog = &no_root_} {
  if (restored_ != nullptr) {
    own_ = {&restored_->disk, &restored_->catalog, true, "the backup"};
    choose(own_);
  }
  if (!checkpointer.has_disk()) return;
  Store& store = *checkpointer.store();
  own_ = {&store.disk(), &store.catalog(), true, store.disk().disk().name()};
  if (store.has_root()) {
    choose(own_);
  } else if (store.held() != Instance{}) {
    setting.learner.restart_at(store.held() + 1);
  }
  const consensus::OrderMark mark{Instance{store.head().mark_below.get()},
                                  consensus::OrderHash{store.head().mark_hash.get()}};
  setting.learner.history().resume(mark);
}

bool Recoverer::takes_commands() const {
  using Wait = RecoveryMode::Wait;
  if (stage_ != Stage::kLoading) return stage_ == Stage::kWhole;
  return mode_.commands_wait == Wait::kForNothing ||
         (mode_.commands_wait == Wait::kForImages && loader_.has_images());
}

bool Recoverer::has_room() const {
  if (stage_ != Stage::kLoading && !merger_.is_active()) return stage_ == Stage::kWhole;
  const double progress = merger_.is_asking() ? 0 : loader_.progress();
  const double allowed = static_cast<double>(waiting_bytes_max_) * (1 + progress) / 2;
  return static_cast<double>(checkpointer_.order_bytes() - order_bytes_at_root_) < allowed;
}

bool Recoverer::lacks_state() const {
  return stage_ == Stage::kAsking ||
         (stage_ != Stage::kWhole && (is_fetching_ || !loader_.stuck_units().empty()));
}

Instance Recoverer::least_root() const {
  const Instance next =
      std::max({setting_.learner.trimmed_below(), reached_, consensus::kFirstInstance});
  return (stage_ == Stage::kAsking ? std::min(next, buffer_.from()) : next) - 1;
}

void Recoverer::limit_waiting(std::uint64_t order_bytes, std::uint64_t stored_bytes) {
  order_bytes_at_root_ = order_bytes;
  waiting_bytes_max_ = std::max(options_.waiting_bytes, stored_bytes / 4);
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

Nanos Recoverer::watch_log(Nanos now) {
  const consensus::Learner& learner = setting_.learner;
  if (!learner.behind_log() || learner.delivered_below() != behind_at_) {
    behind_at_ = learner.delivered_below();
    behind_since_ = now;
  }
  if (!learner.behind_log() || peers_.empty()) return kNever;
  if (now - behind_since_ < kBehindFor) return behind_since_ + kBehindFor;
  if (stage_ != Stage::kWhole && is_fetching_) counters_[ReceiverCounter::kOutrun].add();
  begin_asking(now);
  return now;
}

void Recoverer::begin_asking(Nanos now) {
  const consensus::Learner& learner = setting_.learner;
  counters_[ReceiverCounter::kBegun].add();
  asking_since_ = std::min(asking_since_, now);
  if (stage_ == Stage::kWhole) {
    reached_ = buffer_.is_bypassed() ? learner.delivered_below() : std::max(reached_, target_ + 1);
  }
  if (stage_ != Stage::kAsking) peers_.forget(now);
  loader_.stop();
  merger_.abandon();
  stage_ = Stage::kAsking;
  behind_at_ = {};
  blocked_since_ = kNever;
  buffer_.hold_from(std::max({learner.decided_below(), learner.trimmed_below(), reached_}));
}

std::optional<Peer::Wish> Recoverer::wish(Nanos now) {
  if (stage_ == Stage::kAsking) return Peer::Wish{buffer_.from() - 1, least_root()};
  if (stage_ != Stage::kWhole && (is_fetching_ || !loader_.stuck_units().empty())) {
    return Peer::Wish{std::max(target_, consensus::kFirstInstance)};
  }
  if (!checkpointer_.has_disk() || now - started_at_ > kProbeFor) return {};
  return Peer::Wish{.least = setting_.learner.delivered_below(),
                    .order_bytes_least = checkpointer_.order_bytes() + options_.far_behind_bytes};
}

/// A peer may have dropped this replica's partitions since it was asked.
Source* Recoverer::find_root(Instance least, Nanos now) {
  for (Peer& peer : peers_.all()) {
    const Catalog* const root = peer.source().catalog;
    if (root == nullptr) continue;
    const consensus::PartitionMask held = statemachine::EngineState::partitions_in(root->directory);
    const consensus::PartitionMask own = setting_.exchange.partitions().assigned().own;
    if (held != consensus::kAllPartitions && !(intersects(held, own) && contains(held, own))) {
      peer.forget(now + kRefreshAfter);
    } else if (root->through >= least) {
      return &peer.source();
    } else if (stage_ == Stage::kAsking) {
      peer.forget(now);
    }
  }
  return nullptr;
}

void Recoverer::choose(Source& origin) {
  if (stage_ == Stage::kWhole) {
    reached_ = buffer_.is_bypassed() ? setting_.learner.delivered_below()
                                     : std::max(reached_, target_ + 1);
  }
  loader_.stop();
  merger_.abandon();
  origin_ = &origin;
  target_ = origin.catalog->through;
  is_fetching_ = &origin != &own_;
  if (is_fetching_) counters_[ReceiverCounter::kFetched].add();
  stage_ = Stage::kChosen;
  blocked_since_ = kNever;
  behind_at_ = {};
  loader_.counters()[LoaderCounter::kClassesMissing].set(link_.units.count());
  buffer_.hold_only_from(target_ + (DEFECT(kImageOffByOne) && is_fetching_ ? 2 : 1));
}

void Recoverer::deliver_root(Nanos now) {
  if (origin_->catalog == nullptr || origin_->catalog->through != target_) return begin_asking(now);
  if (link_.loads_begun.load(std::memory_order_acquire) != roots_delivered_) return;
  if (!std::exchange(is_announced_, true))
    link_.loads_announced.fetch_add(1, std::memory_order_release);
  if (merger_.is_offered() || !loader_.is_idle() || setting_.deliveries.room() == 0) return;
  const Catalog& root = *origin_->catalog;
  link_.root = root.to_load(mode_.uses_dependency_log);
  link_.old_below.store(kAllOld, std::memory_order_relaxed);
  checkpointer_.begin_state(root);
  if (is_fetching_) checkpointer_.owe_root();
  limit_waiting(root.order_bytes, root.image_bytes + root.piece_bytes);
  CHECK(setting_.deliveries.push({consensus::DeliveryKind::kLoadRoot, target_}));
  ++roots_delivered_;
  is_announced_ = false;
  stage_ = Stage::kDelivered;
}

std::vector<Source*> Recoverer::own_sources() {
  if (origin_ == &previous_) return {&own_, &previous_};
  return own_.catalog != nullptr ? std::vector{&own_} : std::vector<Source*>();
}

void Recoverer::begin_load(Nanos now) {
  if (link_.loads_begun.load(std::memory_order_acquire) != roots_delivered_) return;
  if (link_.phase.load(std::memory_order_acquire) == Phase::kRefused) {
    failure_ = "the state of " + origin_->name + " does not fit this replica: " + link_.refusal;
    return counters_[ReceiverCounter::kRefused].add();
  }
  if (origin_->catalog == nullptr || origin_->catalog->through != target_) return begin_asking(now);
  std::vector<Source*> sources = own_sources();
  for (std::size_t i = 0; i < peers_.all().size(); ++i) {
    if (peers_.is_peer(i) || &peers_.all()[i].source() == origin_)
      sources.push_back(&peers_.all()[i].source());
  }
  loader_.begin(*origin_, std::move(sources), mode_);
  if (asking_since_ != kNever) {
    absent_ns_.record(static_cast<std::uint64_t>(now - std::exchange(asking_since_, kNever)));
  }
  stage_ = Stage::kLoading;
}

void Recoverer::load(Nanos now) {
  const Instance decided_below = setting_.learner.decided_below();
  if (link_.old_below.load(std::memory_order_relaxed) == kAllOld &&
      decided_below > consensus::kFirstInstance) {
    link_.old_below.store(raw(decided_below), std::memory_order_relaxed);
  }
  for (const std::uint32_t unit : loader_.take_fetched()) {
    if (!checkpointer_.has_disk()) break;
    checkpointer_.store()->mark_missing(unit);
    checkpointer_.owe_root();
  }
  failure_ = loader_.failure();
  loader_.counters()[LoaderCounter::kClassesMissing].set(std::max(loader_.units_left(), 1U));
  if (loader_.must_begin_again()) {
    // A peer that has restarted may offer an older root than before.
    const Catalog* const root = origin_->catalog;
    const bool is_usable =
        root != nullptr && (is_origin_on_own_disk() || root->through + 1 >= reached_);
    return is_usable ? choose(*origin_) : begin_asking(now);
  }
  if (!loader_.stuck_units().empty()) return find_stuck_units(now);
  if (!loader_.is_complete() || link_.phase.load(std::memory_order_acquire) == Phase::kLoading)
    return;
  loader_.stop();
  loader_.counters()[LoaderCounter::kClassesMissing].set(0);
  if (is_fetching_) counters_[ReceiverCounter::kInstalled].add();
  peers_.forget(now);
  own_.damaged.clear();
  own_.unusable.clear();
  previous_.catalog = nullptr;
  previous_root_.reset();
  if (std::exchange(restored_, nullptr) != nullptr) own_ = {};
  has_missed_merge_ = false;
  stage_ = Stage::kWhole;
}

/// A peer's root that is too new for a unit, or that has the only intact copy, replaces the target.
void Recoverer::find_stuck_units(Nanos now) {
  blocked_since_ = std::min(blocked_since_, now);
  if (now < retry_at_) return;
  retry_at_ = now + kRetryEvery;
  find_root(Instance{~std::uint64_t{0}}, now);
  const std::uint32_t unit = loader_.stuck_units()[0];
  stuck_unit_ = unit;
  std::vector<Source*> sources = own_sources();
  for (Peer& peer : peers_.all()) sources.push_back(&peer.source());
  const bool may_mix = link_.root.units[unit].summary && !mode_.uses_dependency_log;
  if (!mode_.uses_dependency_log && plan_load(unit, target_, sources, may_mix)) {
    blocked_since_ = kNever;
    return loader_.retry(std::move(sources));
  }
  if (loader_.has_other_work()) return;
  for (Peer& peer : peers_.all()) {
    Source* const source = &peer.source();
    if (source->catalog == nullptr) continue;
    const Instance through = source->catalog->through;
    if (through >= std::max(target_, least_root()) &&
        plan_load(unit, through, {&source, 1}, false)) {
      return choose(*source);
    }
    peer.forget(now + kRefreshAfter);
  }
  if (peers_.empty() || now - blocked_since_ > kStuckMax) go_back();
}

/// Chooses the newest local state from which the acceptors' logs continue, if there is one.
void Recoverer::go_back() {
  if (!checkpointer_.has_disk() || origin_ == &nothing_) return;
  const Instance least = has_missed_merge_ ? least_root() : setting_.learner.trimmed_below() - 1;
  Source* const local = has_own_root_failed() ? open_previous_root() : own_root();
  if (local != nullptr && local->catalog->through >= least) return choose(*local);
  if (least == Instance{}) choose(nothing_);
}

bool Recoverer::has_own_root_failed() const {
  const bool is_stuck_on_own_disk = stage_ == Stage::kLoading && is_origin_on_own_disk();
  return is_stuck_on_own_disk || !own_.damaged.empty() || !own_.unusable.empty();
}

Source* Recoverer::own_root() {
  return checkpointer_.store()->has_root() && own_.catalog != nullptr ? &own_ : nullptr;
}

/// Returns null if that root was tried before, or cannot give the unit that is stuck either.
Source* Recoverer::open_previous_root() {
  if (previous_.reader != nullptr) return nullptr;
  previous_root_ = read_previous_root(*checkpointer_.store(), link_.units);
  previous_ = {own_.reader, previous_root_ ? &*previous_root_ : nullptr, false, own_.name,
               own_.damaged};
  if (!previous_root_) return nullptr;
  Source* const source = &previous_;
  const bool has_unit = !previous_root_->units[stuck_unit_].is_stored ||
                        plan_load(stuck_unit_, previous_root_->through, {&source, 1}, false);
  return has_unit ? source : nullptr;
}

Nanos Recoverer::tick(Nanos now, consensus::Effects& effects, bool heard) {
  started_at_ = std::min(started_at_, now);
  const bool is_switching = stage_ == Stage::kChosen || stage_ == Stage::kDelivered;
  Nanos deadline = is_switching ? now : watch_log(now);
  if (stage_ == Stage::kWhole) deadline = std::min(deadline, follow_merge(now, effects, heard));
  const std::optional<Peer::Wish> wanted = wish(now);
  if (stage_ == Stage::kWhole && !wanted) {
    if (std::exchange(has_asked_, false)) peers_.forget(now);
    buffer_.release();
    return deadline;
  }
  has_asked_ = true;
  if (restored_ != nullptr) restored_->disk.poll();
  const bool is_behind =
      raw(setting_.learner.delivered_below()) < link_.old_below.load(std::memory_order_relaxed);
  deadline = std::min(deadline, loader_.poll(now, is_behind));
  const bool was_loading = stage_ == Stage::kLoading;
  if (stage_ == Stage::kAsking) {
    blocked_since_ = buffer_.has_room() ? kNever : std::min(blocked_since_, now);
    const auto has_promised = [now](const Peer& peer) {
      return now - peer.promised_at() <= kPromise;
    };
    if (blocked_since_ != kNever &&
        (now - blocked_since_ > kBlockMax || std::ranges::none_of(peers_.all(), has_promised))) {
      counters_[ReceiverCounter::kLogsDropped].add();
      buffer_.hold_from(
          std::max(setting_.learner.decided_below(), setting_.learner.delivered_below()));
    }
    if (Source* const root = find_root(least_root(), now)) {
      choose(*root);
    } else if (!has_missed_merge_ && (peers_.empty() || now - asking_since_ > kStuckMax)) {
      go_back();
    }
  } else if (wanted && wanted->order_bytes_least != 0 && !is_switching) {
    if (Source* const root = find_root(wanted->least, now)) choose(*root);
  }
  if (stage_ == Stage::kChosen) deliver_root(now);
  if (stage_ == Stage::kDelivered) begin_load(now);
  if (stage_ == Stage::kLoading) load(now);
  if (takes_commands()) buffer_.release();
  deadline = std::min(deadline, peers_.tick(wish(now), now, effects, heard));
  const bool is_waiting = stage_ == Stage::kAsking || stage_ == Stage::kWhole ||
                          (stage_ == Stage::kLoading && was_loading && !loader_.is_complete());
  const auto has_root = [](Peer& peer) { return peer.source().catalog != nullptr; };
  if (!is_waiting || (stage_ == Stage::kAsking && std::ranges::any_of(peers_.all(), has_root)))
    return now;
  return std::min(deadline, now + kRetryEvery);
}

}  // namespace annulus::recovery
