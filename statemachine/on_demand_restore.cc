#include "statemachine/on_demand_restore.h"

#include <algorithm>
#include <array>
#include <utility>

#include "dataplane/defect.h"

namespace annulus::statemachine {

namespace {
/// Blind writes are answered at once until one part in so many of what may wait does.
constexpr std::uint64_t kAcknowledgedShare = 4;
}  // namespace

OnDemandRestore::OnDemandRestore(std::unique_ptr<StoredSegments> stored,
                                 std::unique_ptr<SavedAnswers> answers,
                                 const std::vector<Service*>& services, std::uint64_t bytes_max,
                                 const RecoveryMode& mode)
    : stored_(std::move(stored)),
      answers_(std::move(answers)),
      answered_(stored_ == nullptr ? consensus::Instance{} : stored_->answered()),
      services_(services),
      bytes_max_(bytes_max),
      mode_(mode),
      domains_(services.size()) {
  if (stored_ == nullptr) return;
  const std::span<const StoredSegments::Segment> list = stored_->list();
  for (std::uint32_t i = 0; i < list.size(); ++i) {
    Domain* domain = this->domain(list[i].service);
    if (domain == nullptr) domain = &make_domain(list[i].service);
    domain->by_class = true;
    KeyClass& key_class = domain->classes[list[i].key_class];
    key_class.position = list[i].position;
    if (list[i].bytes == 0) continue;
    key_class.stored.push_back(i);
    bytes_missing_ += list[i].bytes;
    missing_ += key_class.missing ? 0 : 1;
    unread_ += key_class.missing ? 0 : 1;
    key_class.missing = key_class.unread = true;
  }
  for (std::size_t service = 0; service < domains_.size(); ++service) {
    if (domains_[service] == nullptr) continue;
    domains_[service]->state->begin_on_demand(answers_->weights[service]);
  }
}

OnDemandRestore::Domain& OnDemandRestore::make_domain(std::size_t service) {
  auto domain = std::make_unique<Domain>();
  domain->service = services_[service]->owned();
  domain->state = domain->service->on_demand();
  domain->classes = std::vector<KeyClass>(domain->service->key_classes());
  domains_[service] = std::move(domain);
  return *domains_[service];
}

// --- Commands

/// Into classes_. False: all of them are wanted.
bool OnDemandRestore::find_classes(Domain& domain, const Command& command) {
  late_.reset();
  growth_ = 0;
  blocks_ = false;
  classes_.clear();
  touches_.clear();
  std::uint64_t growth = 0;
  if (!domain.state->classes_of(command, classes_) ||
      (classes_.empty() && !domain.state->touches_of(command, touches_, growth))) {
    all_wanted_ = true;
    return false;
  }
  std::ranges::sort(classes_);
  classes_.erase(std::unique(classes_.begin(), classes_.end()), classes_.end());
  return true;
}

bool OnDemandRestore::any_missing(const Domain& domain) const {
  return std::ranges::any_of(classes_,
                             [&](std::uint32_t each) { return domain.classes[each].missing; });
}

/// Somebody cannot go on without them.
bool OnDemandRestore::want_classes(Domain& domain) {
  blocks_ = true;
  for (const std::uint32_t each : classes_) domain.classes[each].asked = ++turn_;
  return false;
}

/// Positions ascend with the classes: those that have not seen the command are the first ones.
OnDemandRestore::Effect OnDemandRestore::effect_of(const AtomicCommand& command,
                                                   consensus::Instance instance,
                                                   KeyClasses& classes) {
  classes = {};
  Domain* const domain = this->domain(command.service);
  if (domain == nullptr) return Effect::kNow;
  if (!find_classes(*domain, {nullptr, command.body})) {
    fail("it was copied while a command concerned all of it");
    return Effect::kWaits;
  }
  const bool any = !classes_.empty();
  std::erase_if(classes_,
                [&](std::uint32_t each) { return instance <= domain->classes[each].position; });
  if (any && classes_.empty()) return Effect::kNone;
  if (any) classes.last = classes_.back();
  if (!any_missing(*domain)) return Effect::kNow;
  if (classes_.size() > 1 || bytes_ + command.body.size() > bytes_max_) {
    want_classes(*domain);
    return Effect::kWaits;
  }
  late_ = classes_.front();
  return Effect::kLater;
}

/// Classes that are missing follow once they are here.
void OnDemandRestore::move_on(const Command& command, consensus::Instance instance,
                              Replies& replies) {
  constexpr KeyClasses kNone{1, 0};
  Domain& domain = *domains_[command.header->service];
  domain.state->execute_again({&command, 1}, kNone, replies);
  domain.ticks.push_back({instance, domain.state->moment()});
  if (recalling_) return;
  for (std::uint32_t i = 0; i < domain.classes.size(); ++i) {
    const KeyClass& each = domain.classes[i];
    if (!each.missing && instance > each.position) domain.state->tidy({i, i}, again(instance));
  }
}

bool OnDemandRestore::takes(const Command& command) {
  const std::uint8_t service = command.header->service;
  if (waits_for_old(service)) return false;
  Domain* const domain = this->domain(service);
  if (domain == nullptr) return true;
  if (!find_classes(*domain, command)) return false;
  acknowledges_ = mode_.acknowledges && bytes_ < bytes_max_ / kAcknowledgedShare &&
                  domain->state->blind(command);
  bool missing = any_missing(*domain);
  if (!missing && waits_for_old(*domain, service, command, !acknowledges_)) {
    if (classes_.size() > 1) return want_classes(*domain);
    close(domain->classes[classes_.front()], domain->ticks.size());
    missing = true;
  }
  if (missing && (classes_.size() > 1 || bytes_ + command.body.size() > bytes_max_)) {
    return want_classes(*domain);
  }
  if ((command.header->flags & kReadOnly) == 0 && !has_room(*domain, command)) return false;
  if (missing) {
    late_ = classes_.front();
  } else {
    taken_growth_ += growth_;
  }
  return true;
}

bool OnDemandRestore::takes(const AtomicCommand& part, std::uint64_t& growth) {
  if (waits_for_old(part.service)) return false;
  Domain* const domain = this->domain(part.service);
  if (domain == nullptr) return true;
  const Command command{nullptr, part.body};
  if (!find_classes(*domain, command)) return false;
  if (any_missing(*domain) || waits_for_old(*domain, part.service, command, true)) {
    return want_classes(*domain);
  }
  const bool room = has_room(*domain, command, growth);
  growth += growth_;
  return room;
}

/// Whether there is room for it whatever becomes of what waits. If not, that is wanted first.
bool OnDemandRestore::has_room(const Domain& domain, const Command& command, std::uint64_t growth) {
  Route route;
  domain.service->route({&command, 1}, {&route, 1});
  growth_ = route.growth;
  const std::uint64_t old = old_ == nullptr ? 0 : old_->growth();
  const std::uint64_t taken = old + domain.growth + taken_growth_ + growth;
  if (growth_ == 0 || domain.service->room() >= taken + growth_) return true;
  all_wanted_ = true;
  return false;
}

void OnDemandRestore::put_off(std::uint8_t service, const PutOff& item) {
  Domain& domain = *domains_[service];
  KeyClass& key_class = domain.classes[*late_];
  const bool blind = item.kind == PutOff::Kind::kBlind;
  if (!blind && item.kind != PutOff::Kind::kAgain) key_class.asked = ++turn_;
  PutOff copy = item;
  copy.growth = blind || item.kind == PutOff::Kind::kWrite ? growth_ : 0;
  copy.moment = domain.state->moment();
  domain.growth += copy.growth;
  bytes_ += key_class.waiting.push(copy);
  ++commands_waiting_;
}

void OnDemandRestore::pop(std::uint32_t count) {
  std::array<const PutOff*, 64> items;
  PutOffQueue& queue = class_of(current_).waiting;
  CHECK(count <= items.size() && queue.front({items.data(), count}) == count);
  for (std::uint32_t i = 0; i < count; ++i) {
    domains_[current_.service]->growth -= items[i]->growth;
  }
  bytes_ -= queue.pop(count);
  commands_waiting_ -= count;
  // Under load there would be more by the next step, and so for ever.
  if (queue.empty() && class_of(current_).tick == domains_[current_.service]->ticks.size())
    finish();
}

// --- Segments

OnDemandRestore::Step OnDemandRestore::step(consensus::Instance executed) {
  if (!status_) return Step::kFailed;
  if (whole()) return executed >= answered_ ? Step::kWhole : Step::kResting;
  if (stage_ == Stage::kIdle && !choose()) return Step::kWorking;
  return stage_ == Stage::kExecuting ? follow() : read();
}

/// One that is here, and for which only commands wait; then the class that was asked for last; of
/// those that nobody has asked for, the first. None: all wait for old commands, or are being read.
std::optional<OnDemandRestore::Ref> OnDemandRestore::most_wanted(bool unread_first) {
  const KeyClass* const taken = stage_ == Stage::kReading ? &class_of(current_) : nullptr;
  std::optional<Ref> found;
  const KeyClass* best = nullptr;
  const auto before = [&](const KeyClass& each) {
    if (best == nullptr) return true;
    return each.unread == best->unread ? each.asked > best->asked : each.unread == unread_first;
  };
  for (std::size_t service = 0; service < domains_.size(); ++service) {
    if (domains_[service] == nullptr) continue;
    const std::vector<KeyClass>& classes = domains_[service]->classes;
    for (std::size_t i = 0; i < classes.size(); ++i) {
      if (!classes[i].missing || classes[i].held || !before(classes[i])) continue;
      if (&classes[i] == taken) continue;
      best = &classes[i];
      found = {static_cast<std::uint8_t>(service), static_cast<std::uint32_t>(i)};
    }
  }
  return found;
}

/// Under load there is always one that is here: every other turn is for one that is not.
bool OnDemandRestore::choose() {
  if (missing_ == 0) return false;
  const std::optional<Ref> best = most_wanted(crowded() && !chose_unread_);
  if (!best) return false;
  current_ = *best;
  chose_unread_ = class_of(current_).unread;
  stage_ = chose_unread_ ? Stage::kReading : Stage::kExecuting;
  if (!chose_unread_) return true;
  current_ = std::exchange(ahead_, std::nullopt).value_or(current_);
  begun_ = std::exchange(begun_ahead_, 0);
  return true;
}

/// The disk goes on with another class while this one is installed. Only where many wait: a single
/// command would wait for one class more.
void OnDemandRestore::read_ahead() {
  if (!ahead_ && unread_ > 1 && (crowded() || all_wanted_ || holds_all())) {
    ahead_ = most_wanted(true);
  }
  if (!ahead_) return;
  const std::vector<std::uint32_t>& stored = class_of(*ahead_).stored;
  while (begun_ahead_ < stored.size() && stored_->begin(stored[begun_ahead_])) ++begun_ahead_;
}

OnDemandRestore::Step OnDemandRestore::read() {
  const KeyClass& key_class = class_of(current_);
  while (begun_ < key_class.stored.size() && stored_->begin(key_class.stored[begun_])) ++begun_;
  if (begun_ == key_class.stored.size()) read_ahead();
  std::span<const std::byte> bytes;
  switch (stored_->front(bytes)) {
    case StoredSegments::Reading::kUnderWay:
      return Step::kWorking;
    case StoredSegments::Reading::kDamaged:
      return fail("a segment is damaged: " + stored_->damage());
    case StoredSegments::Reading::kHere:
      break;
  }
  return install(bytes);
}

OnDemandRestore::Step OnDemandRestore::install(std::span<const std::byte> bytes) {
  Domain& domain = *domains_[current_.service];
  KeyClass& key_class = class_of(current_);
  SegmentStore& store = domain.service->segments();
  if (const Status sound = store.verify(bytes); !sound) return fail(sound.error().message);
  const std::optional<SegmentId> id = store.install(bytes);
  bytes_missing_ -= bytes.size();
  stored_->pop();
  if (!id) return fail("service " + std::to_string(current_.service) + " has no room for it");
  if (const Status sound = domain.service->on_segment_installed(*id); !sound) {
    return fail(sound.error().message);
  }
  key_class.installed.push_back(*id);
  if (key_class.installed.size() < key_class.stored.size()) return Step::kWorking;
  const Status fits =
      domain.state->on_class_installed(current_.key_class, std::exchange(key_class.installed, {}));
  if (!fits) return fail(fits.error().message);
  key_class.unread = false;
  --unread_;
  ++classes_read_;
  key_class.clocked = old_left() != 0 && (old_->clocked(current_.service, current_.key_class) ||
                                          domain.state->ends(current_.key_class));
  stage_ = Stage::kExecuting;
  if (DEFECT(kClassServedEarly)) key_class.missing = false;
  return Step::kWorking;
}

/// What has waited for the class is executed, and in between the clock moves on as it did then.
OnDemandRestore::Step OnDemandRestore::follow() {
  constexpr std::uint32_t kTicksPerStep = 256;
  constexpr std::uint32_t kAsidePerStep = 256;
  Domain& domain = *domains_[current_.service];
  KeyClass& key_class = class_of(current_);
  const PutOff* next = nullptr;
  key_class.waiting.front({&next, 1});
  for (std::uint32_t i = 0; held_by_old(next); ++i) {
    if (i == kAsidePerStep) return Step::kWorking;
    if (key_class.clocked || !step_aside(*next)) {
      key_class.held = true;
      stage_ = Stage::kIdle;
      return Step::kWorking;
    }
    if (key_class.waiting.front({&next, 1}) == 0) next = nullptr;
  }
  const Moment present = domain.state->moment();
  const std::uint64_t turn = next == nullptr ? present.turn : next->moment.turn;
  for (std::uint32_t i = 0; i < kTicksPerStep; ++i, ++key_class.tick) {
    const bool due =
        key_class.tick < domain.ticks.size() && domain.ticks[key_class.tick].moment.turn <= turn;
    if (!due) {
      domain.state->go_to(present);
      return next == nullptr ? finish() : Step::kExecute;
    }
    const Tick& tick = domain.ticks[key_class.tick];
    if (tick.instance <= key_class.position) continue;
    domain.state->go_to(tick.moment);
    domain.state->tidy(waiting_class(), again(tick.instance));
  }
  domain.state->go_to(present);
  return Step::kWorking;
}

/// All that has waited for the class is executed.
OnDemandRestore::Step OnDemandRestore::finish() {
  class_of(current_).missing = false;
  stage_ = Stage::kIdle;
  --missing_;
  return Step::kWorking;
}

OnDemandRestore::Step OnDemandRestore::fail(const std::string& why) {
  const std::string where = stored_ == nullptr ? "the order log" : stored_->name();
  status_ = Error{where + ": a part of this replica's state cannot be read back: " + why};
  return Step::kFailed;
}

}  // namespace annulus::statemachine
