// What is old while a replica restores its state: commands that an order log tells of, and which
// new ones have to wait for them.
#include <algorithm>

#include "dataplane/defect.h"
#include "statemachine/on_demand_restore.h"

namespace annulus::statemachine {

namespace {
/// Values that are wanted before their turn at a time. One sequential pass is faster for many.
constexpr std::size_t kPullsMax = 16;
/// And in all: some at once, and more as classes are read and values have their turn. Most come
/// again, for only some of their commands can be executed early.
constexpr std::uint32_t kPullsFree = 64;
constexpr std::uint32_t kPullsPerClass = 1;
constexpr std::uint32_t kTurnsPerPull = 16;
/// Of a class. Each takes a chunk of memory.
constexpr std::size_t kKeysAsideMax = 1'024;
}  // namespace

// --- The order log

void OnDemandRestore::begin_old() {
  old_ = std::make_unique<OldCommands>();
  recalling_ = true;
  for (std::size_t i = 0; i < services_.size(); ++i) {
    OwnedService* const owned = services_[i] == nullptr ? nullptr : services_[i]->owned();
    if (owned == nullptr || owned->on_demand() == nullptr) continue;
    if (domains_[i] == nullptr) make_domain(i);
    domains_[i]->begun = domains_[i]->state->moment();
  }
}

void OnDemandRestore::add_old(const OldCommands::Value& value) { old_->begin(value); }

/// Classes as of a later instance have seen it.
void OnDemandRestore::add_old(bool awaited, std::span<const Touch> touches) {
  const consensus::Instance instance = old_->value(old_->values() - 1).instance;
  touches_.assign(touches.begin(), touches.end());
  std::erase_if(touches_, [&](const Touch& each) {
    Domain* const domain = this->domain(each.service);
    return domain != nullptr && each.kind != Touch::Kind::kService &&
           instance <= domain->classes[each.key_class].position;
  });
  const bool seen = !touches.empty() && touches_.empty();
  old_->add(awaited && !seen, touches_);
}

/// What is not read back by class has followed no clock yet.
void OnDemandRestore::end_old() {
  old_->end();
  recalling_ = false;
  for (std::size_t service = 0; service < domains_.size(); ++service) {
    if (domains_[service] == nullptr) continue;
    Domain& domain = *domains_[service];
    in_turn_ |= domain.service->room() < old_->growth();
    for (std::uint32_t i = 0; i < domain.classes.size(); ++i) {
      KeyClass& each = domain.classes[i];
      if (each.unread) continue;
      const auto id = static_cast<std::uint8_t>(service);
      each.clocked = old_->clocked(id, i) || domain.state->ends(i);
      if (!domain.ticks.empty() || (each.clocked && (in_turn_ || old_->left(id, i) != 0)))
        close(each, 0);
    }
  }
}

// --- New commands

/// What comes for the class from now on waits.
void OnDemandRestore::close(KeyClass& key_class, std::size_t tick) {
  key_class.missing = true;
  key_class.held = false;
  key_class.tick = tick;
  ++missing_;
}

/// Whether anything new of a service has to.
bool OnDemandRestore::waits_for_old(std::uint8_t service) {
  if (old_left() == 0 || (!in_turn_ && old_->left(service) == 0)) return false;
  blocks_ = true;
  return true;
}

/// Whether a new command has to wait for an old one, which is wanted then if somebody awaits
/// the answer.
bool OnDemandRestore::waits_for_old(Domain& domain, std::uint8_t service, const Command& command,
                                    bool awaited) {
  if (old_left() == 0 || DEFECT(kOldOvertaken)) return false;
  touches_.clear();
  std::uint64_t growth = 0;
  bool waits = !domain.state->touches_of(command, touches_, growth);
  for (Touch& each : touches_) {
    each.service = service;
    if (old_->left(service, each.key_class) == 0) continue;
    const bool all = each.kind != Touch::Kind::kKey || domain.classes[each.key_class].clocked;
    const std::uint32_t first = all ? OldCommands::kNone : old_->first_on(each);
    if (awaited && first != OldCommands::kNone) pull(each, first);
    waits |= all || first != OldCommands::kNone;
  }
  return waits;
}

/// The same of the class whose commands are to be executed next, and of the first of them.
bool OnDemandRestore::held_by_old(const PutOff* next) {
  if (old_left() != 0 && in_turn_ && class_of(current_).clocked) return true;
  if (old_left() == 0 || old_->left(current_.service, current_.key_class) == 0) return false;
  if (class_of(current_).clocked) return !DEFECT(kOldOvertaken);
  return next != nullptr && waits_for_old(*domains_[current_.service], current_.service,
                                          next->command, next->kind != PutOff::Kind::kBlind);
}

/// `next` is first in its class, and held by old commands. False: it has to stay there.
bool OnDemandRestore::step_aside(const PutOff& next) {
  touches_.clear();
  std::uint64_t growth = 0;
  const bool told = domains_[current_.service]->state->touches_of(next.command, touches_, growth);
  if (!told || touches_.size() != 1 || touches_[0].kind != Touch::Kind::kKey) return false;
  Touch key = touches_[0];
  key.service = current_.service;
  KeyClass& key_class = class_of(current_);
  if (key_class.aside.size() == kKeysAsideMax && !key_class.aside.contains(key.key)) return false;
  PutOffQueue& aside = key_class.aside[key.key];
  if (mode_.pulls && next.replying) keys_aside_.emplace(next.recipient.instance, key);
  aside.push(next);
  key_class.waiting.pop(1);
  return true;
}

/// An old command on the key was executed.
void OnDemandRestore::step_back(Domain& domain, const Touch& key) {
  KeyClass& key_class = domain.classes[key.key_class];
  const auto aside = key_class.aside.find(key.key);
  if (aside == key_class.aside.end() || old_->first_on(key) != OldCommands::kNone) return;
  if (!key_class.missing) close(key_class, domain.ticks.size());
  key_class.waiting.prepend(std::move(aside->second));
  key_class.aside.erase(aside);
}

std::uint32_t OnDemandRestore::waiting(std::span<const PutOff*> into) {
  const std::uint32_t count = class_of(current_).waiting.front(into);
  for (std::uint32_t i = 1; i < count; ++i) {
    if (held_by_old(into[i])) return i;
  }
  return count;
}

// --- Old ones

/// Whether an old command can be executed before its turn once the older ones on `key` are.
bool OnDemandRestore::may_be_pulled(std::uint32_t number, const Touch* key) {
  const std::span<const Touch> touches = old_->touches_of(number);
  return !touches.empty() && std::ranges::all_of(touches, [&](const Touch& each) {
    if (each.kind != Touch::Kind::kKey) return false;
    const KeyClass& key_class = domains_[each.service]->classes[each.key_class];
    if (key_class.unread || key_class.clocked) return false;
    return (key != nullptr && each == *key) || old_->first_on(each) == number ||
           DEFECT(kOldOutOfOrder);
  });
}

/// Wants the values of those that touch a key, from the first on, unless their turn comes anyway,
/// or has to.
void OnDemandRestore::pull(const Touch& key, std::uint32_t first) {
  const std::uint32_t allowed =
      kPullsFree + classes_read_ * kPullsPerClass + next_value_ / kTurnsPerPull;
  if (!mode_.pulls || in_turn_ || pulled_ >= allowed) return;
  for (std::uint32_t number = first;
       number != OldCommands::kNone && pulls_wanted_.size() < kPullsMax &&
       may_be_pulled(number, &key);
       number = old_->next_on(key, number)) {
    const std::uint32_t value = old_->value_of(number);
    if (value < next_value_) continue;
    if (std::ranges::find(pulls_wanted_, value, &Pull::value) != pulls_wanted_.end()) continue;
    pulls_wanted_.push_back({value});
    ++pulled_;
  }
}

/// Of those that stand aside. The oldest were ordered before the start: their clients may be gone.
void OnDemandRestore::pull_for_newest() {
  while (!keys_aside_.empty()) {
    const auto newest = std::prev(keys_aside_.end());
    const Touch& key = newest->second;
    const std::uint32_t first = old_->first_on(key);
    if (first != OldCommands::kNone && may_be_pulled(first, &key)) return pull(key, first);
    keys_aside_.erase(newest);
  }
}

const OldCommands::Value* OnDemandRestore::ask_old(std::size_t in_turn_most, std::size_t most) {
  const auto ask = [this](std::uint32_t value, bool in_turn) {
    asked_.push_back({value, in_turn});
    in_turn_asked_ += in_turn ? 1 : 0;
    return &old_->value(value);
  };
  if (asked_.size() >= most) return nullptr;
  pull_for_newest();
  for (Pull& each : pulls_wanted_) {
    if (!std::exchange(each.told, true)) return ask(each.value, false);
  }
  if (unread_ != 0 || in_turn_asked_ >= in_turn_most) return nullptr;
  for (; next_value_ < old_->values(); ++next_value_) {
    if (old_->awaits_any(next_value_)) return ask(next_value_++, true);
    old_->passed(next_value_);
  }
  return nullptr;
}

void OnDemandRestore::enter_old() {
  for (const auto& domain : domains_) {
    if (domain == nullptr) continue;
    domain->present = domain->state->moment();
    const std::size_t ticks = domain->old_ticks;
    domain->state->go_to(ticks == 0 ? domain->begun : domain->ticks[ticks - 1].moment);
  }
}

void OnDemandRestore::leave_old() {
  for (const auto& domain : domains_) {
    if (domain != nullptr) domain->state->go_to(domain->present);
  }
}

void OnDemandRestore::prepare_old(std::uint32_t number) {
  for (const Touch& each : old_->touches_of(number)) {
    Domain* const domain = this->domain(each.service);
    if (domain == nullptr || each.kind == Touch::Kind::kService) continue;
    if (domain->classes[each.key_class].clocked) catch_up(*domain, each.key_class);
  }
}

void OnDemandRestore::pass_tick(std::uint8_t service) {
  Domain& domain = *domains_[service];
  ++domain.old_ticks;
  for (std::uint32_t i = 0; in_turn_ && i < domain.classes.size(); ++i) {
    if (domain.classes[i].clocked) catch_up(domain, i);
  }
}

/// The class follows the clock as far as old commands have got.
void OnDemandRestore::catch_up(Domain& domain, std::uint32_t index) {
  KeyClass& key_class = domain.classes[index];
  if (key_class.tick >= domain.old_ticks) return;
  const Moment moment = domain.state->moment();
  for (; key_class.tick < domain.old_ticks; ++key_class.tick) {
    const Tick& tick = domain.ticks[key_class.tick];
    if (tick.instance <= key_class.position) continue;
    domain.state->go_to(tick.moment);
    domain.state->tidy({index, index}, again(tick.instance));
  }
  domain.state->go_to(moment);
}

void OnDemandRestore::old_executed(std::uint32_t number) {
  old_->executed(number);
  for (const Touch& each : old_->touches_of(number)) {
    Domain* const domain = this->domain(each.service);
    if (domain == nullptr || each.kind == Touch::Kind::kService) continue;
    domain->classes[each.key_class].held = false;
    if (each.kind == Touch::Kind::kKey) step_back(*domain, each);
  }
  if (old_left() != 0) return;
  for (const auto& domain : domains_) {
    if (domain == nullptr) continue;
    for (KeyClass& each : domain->classes) each.held = false;
  }
}

/// One that was asked for both before its turn and in it comes twice, and either serves for either.
OnDemandRestore::OldValue OnDemandRestore::take_old(consensus::Instance instance) {
  const auto came = [&](const OldValue& each) {
    return old_->value(each.index).instance == instance;
  };
  auto found = std::ranges::find_if(asked_, &OldValue::in_turn);
  if (found == asked_.end() || !came(*found)) {
    found = std::ranges::find_if(asked_, came);
    CHECK(found != asked_.end() && !found->in_turn);
  }
  const OldValue value = *found;
  asked_.erase(found);
  return value;
}

void OnDemandRestore::old_passed(const OldValue& value) {
  if (value.in_turn) {
    --in_turn_asked_;
    return old_->passed(value.index);
  }
  std::erase_if(pulls_wanted_, [&](const Pull& each) { return each.value == value.index; });
}

/// Positions ascend with the classes: those that have not seen the command are the first ones.
std::optional<KeyClasses> OnDemandRestore::unseen(const AtomicCommand& command,
                                                  consensus::Instance instance) {
  Domain* const domain = this->domain(command.service);
  KeyClasses unseen;
  if (domain == nullptr || !domain->by_class) return unseen;
  std::vector<std::uint32_t> classes;
  domain->state->classes_of({nullptr, command.body}, classes);
  const bool any = !classes.empty();
  std::erase_if(classes,
                [&](std::uint32_t each) { return instance <= domain->classes[each].position; });
  if (any && classes.empty()) return {};
  if (any) unseen.last = std::ranges::max(classes);
  return unseen;
}

}  // namespace annulus::statemachine
