#include "statemachine/range_recovery.h"

#include <algorithm>
#include <array>
#include <utility>

#include "dataplane/defect.h"

namespace annulus::statemachine {

using consensus::Instance;

namespace {

constexpr const char* kNearLimit = "the state is near its limit of memory";

std::uint32_t bits_of(const KeyClasses& classes) {
  return (2u << classes.last) - (1u << classes.first);
}

std::uint32_t class_at(std::span<const std::byte> segment) {
  if (segment.size() < sizeof(SegmentHeader)) return ~0u;
  return reinterpret_cast<const SegmentHeader*>(segment.data())->key_class;
}

}  // namespace

RangeRecovery::RangeRecovery(const StateParts& parts, std::span<const LeftOut> left_out,
                             const Options& options, consensus::RangeExchange& exchange,
                             Replies& replies)
    : parts_(parts),
      options_(options),
      exchange_(exchange),
      replies_(replies),
      domains_(parts.count()),
      names_(options.first_name) {
  for (const LeftOut& each : left_out) {
    Domain& domain = domains_[each.service];
    domain.service = parts.on_demand(each.service);
    domain.allowed = each.room;
    const std::uint32_t classes = domain.service->key_classes();
    add_ranges(each.service, classes, each.bytes);
    classes_missing_ += classes;
    bytes_missing_ += classes * domain.class_bytes;
  }
  add_ranges(kSystemService, kSessionClasses, parts.used_bytes(kSystemService));
}

void RangeRecovery::add_ranges(std::uint8_t service, std::uint32_t classes, std::uint64_t bytes) {
  Domain& domain = domains_[service];
  domain.first = static_cast<std::uint32_t>(ranges_.size());
  domain.class_bytes = bytes / classes + 1;
  domain.width = static_cast<std::uint32_t>(
      std::clamp<std::uint64_t>(options_.range_bytes / domain.class_bytes, 1, classes));
  for (std::uint32_t first = 0; first < classes; first += domain.width) {
    ranges_.push_back({service, {first, std::min(first + domain.width, classes) - 1}});
  }
}

// --- Commands

/// Into found_. False: it has to do with all of them.
bool RangeRecovery::find_ranges(const AtomicCommand& command) {
  const Domain& domain = domains_[command.service];
  found_.clear();
  if (!domain.service->on_demand()->classes_of({nullptr, command.body}, found_)) return false;
  for (std::uint32_t& each : found_) each = domain.first + each / domain.width;
  std::ranges::sort(found_);
  found_.erase(std::unique(found_.begin(), found_.end()), found_.end());
  return true;
}

bool RangeRecovery::has(const AtomicCommand& command) {
  if (domains_[command.service].service == nullptr) return true;
  // One without keys may tell of all of them.
  if (!find_ranges(command) || found_.empty()) return false;
  bool all = true;
  for (const std::uint32_t each : found_) {
    Range& range = ranges_[each];
    if (range.stage == Stage::kHere) continue;
    if (DEFECT(kRangeServedEarly) && range.stage == Stage::kAsked) continue;
    range.wanted = ++turn_;
    all = false;
  }
  return all;
}

void RangeRecovery::reserve(const AtomicCommand& command) {
  Domain& domain = domains_[command.service];
  if (domain.service == nullptr) return;
  const Command whole{nullptr, command.body};
  Route route;
  domain.service->route({&whole, 1}, {&route, 1});
  domain.grown += route.growth;
  if (domain.grown > domain.allowed) give_up(kNearLimit);
}

void RangeRecovery::apply(const AtomicCommand& command, Instance instance) {
  const Command whole{nullptr, command.body};
  if (has(command)) {
    replies_.clear();
    return parts_.services[command.service]->execute({&whole, 1}, replies_);
  }
  OwnedService& service = *domains_[command.service].service;
  if (service.on_demand()->moves_on(whole)) return move_on(command, instance);
  if (!find_ranges(command))
    return give_up("a command concerns all of them, as FLUSHALL and WATCH do");
  const bool apart = found_.size() == 1 || service.divides(whole);
  for (const std::uint32_t each : found_) {
    Range& range = ranges_[each];
    if (range.stage == Stage::kMissing) continue;
    if (apart) {
      range.stage == Stage::kHere ? execute(range, command.body)
                                  : keep(range, command.body, instance);
    } else if (range.stage == Stage::kAsked) {
      range.from = instance;
    } else {
      lose(range);
    }
  }
}

void RangeRecovery::move_on(const AtomicCommand& command, Instance instance) {
  constexpr KeyClasses kNone{1, 0};
  const Command whole{nullptr, command.body};
  replies_.clear();
  domains_[command.service].service->on_demand()->execute_again({&whole, 1}, kNone, replies_);
  for (Range& range : ranges_) {
    if (range.service != command.service || range.stage == Stage::kMissing) continue;
    range.stage == Stage::kHere ? execute(range, {}) : keep(range, {}, instance);
  }
}

/// As if there were no other keys than the range's.
void RangeRecovery::execute(const Range& range, std::span<const std::byte> body) {
  OwnedService& service = *domains_[range.service].service;
  if (body.empty()) return service.on_demand()->tidy(range.classes, false);
  const Command command{nullptr, body};
  replies_.clear();
  service.divides(command) ? service.execute_part(0, command, range.classes, replies_)
                           : service.execute_owned(0, {&command, 1}, replies_);
}

void RangeRecovery::keep(Range& range, std::span<const std::byte> body, Instance instance) {
  const CommandHeader nobodys{};
  bytes_kept_ += range.kept.push({.moment = domains_[range.service].service->on_demand()->moment(),
                                  .recipient = {.instance = instance},
                                  .command = {&nobodys, body}});
  ++commands_kept_;
  if (bytes_kept_ > options_.kept_bytes) give_up("commands come faster than ranges");
}

void RangeRecovery::drop_kept(Range& range, std::uint32_t count) {
  bytes_kept_ -= range.kept.pop(count);
  commands_kept_ -= count;
}

// --- Ranges

void RangeRecovery::enter(Range& range, Stage stage) {
  const Stage before = std::exchange(range.stage, stage);
  if (before == Stage::kAsked) --asked_;
  if (stage == Stage::kAsked) ++asked_;
  if (before == Stage::kInstalling) installing_ = nullptr;
  if (stage == Stage::kInstalling) installing_ = &range;
  while (stage == Stage::kMissing && !range.kept.empty()) drop_kept(range, 1);
  if (range.service == kSystemService) {
    if (stage == Stage::kHere) unanswered_ &= ~bits_of(range.classes);
    return;
  }
  const std::uint32_t classes = range.classes.last - range.classes.first + 1;
  const std::uint64_t bytes = classes * domains_[range.service].class_bytes;
  if (before == Stage::kHere) {
    classes_missing_ += classes;
    bytes_missing_ += bytes;
  } else if (stage == Stage::kHere) {
    classes_missing_ -= classes;
    bytes_missing_ -= bytes;
  }
}

void RangeRecovery::lose(Range& range) {
  if (range.stage != Stage::kAsked) {
    domains_[range.service].service->on_demand()->forget(range.classes);
  }
  enter(range, Stage::kMissing);
  if (++lost_ > ranges_.size()) give_up("too many commands need several of them at once");
}

bool RangeRecovery::step(Instance executed) {
  if (!status_) return false;
  const bool asked = ask(executed);
  if (installing_ == nullptr) return take(executed) || asked;
  if (left_.empty()) {
    replay(*installing_);
  } else {
    status_ = install(*installing_);
  }
  return true;
}

bool RangeRecovery::lacks(const Range& range) const {
  if (range.stage != Stage::kMissing) return false;
  if (range.service != kSystemService) return true;
  return classes_missing_ == 0 && (unanswered_ & bits_of(range.classes)) != 0;
}

/// For the one that was wanted last; of those that nobody has wanted, the first.
bool RangeRecovery::ask(Instance executed) {
  if (asked_ == exchange_.wanted.capacity() || exchange_.wanted.full()) return false;
  Range* next = nullptr;
  for (Range& each : ranges_) {
    if (lacks(each) && (next == nullptr || each.wanted > next->wanted)) next = &each;
  }
  if (next == nullptr) return false;
  enter(*next, Stage::kAsked);
  next->name = ++names_;
  next->from = DEFECT(kRangeCopiedEarly) ? Instance{} : executed;
  next->grown = domains_[next->service].grown;
  return exchange_.wanted.push({.name = next->name,
                                .service = next->service,
                                .first_class = next->classes.first,
                                .last_class = next->classes.last,
                                .position = next->from,
                                .bytes = std::exchange(spare_, {})});
}

/// A copy that has come, once the replica is as far as that.
bool RangeRecovery::take(Instance executed) {
  const consensus::RangeCopy* const next = exchange_.fetched.front();
  if (next == nullptr || (next->made && next->position > executed)) return false;
  spare_ = std::move(copy_.bytes);
  exchange_.fetched.pop(copy_);
  const auto range = std::ranges::find(ranges_, copy_.name, &Range::name);
  if (range == ranges_.end()) return true;
  if (!copy_.made || hash_of(copy_) != copy_.hash) {
    enter(*range, Stage::kMissing);
  } else if (copy_.position < range->from) {
    lose(*range);
  } else {
    enter(*range, Stage::kInstalling);
    left_ = copy_.bytes;
    installed_.clear();
    // Not the better of this and the last: until it has caught up the range weighs what it did.
    Domain& domain = domains_[range->service];
    domain.allowed = range->grown + copy_.room;
    if (domain.grown > domain.allowed) give_up(kNearLimit);
  }
  return true;
}

/// The next segment.
Status RangeRecovery::install(const Range& range) {
  SegmentStore& store = *parts_.store(range.service);
  const std::span<const std::byte> segment = take_segment(left_);
  if (Status sound = store.verify(segment); !sound) return sound;
  const std::uint32_t key_class = class_at(segment);
  if (!range.classes.has(key_class)) return Error{"a segment belongs to another range"};
  if (range.service == kSystemService) {
    return DEFECT(kAnswersNotFetched) ? Status() : parts_.sessions.take_answers(segment);
  }
  OwnedService& service = *domains_[range.service].service;
  const std::optional<SegmentId> id = store.install(segment);
  if (!id) return Error{kNearLimit};
  if (Status sound = service.on_segment_installed(*id); !sound) return sound;
  installed_.push_back(*id);
  if (class_at(left_) == key_class) return {};
  return service.on_demand()->on_class_fetched(key_class, std::exchange(installed_, {}));
}

void RangeRecovery::replay(Range& range) {
  // More than a turn of the worker adds.
  std::array<const PutOff*, 2 * kCommandsPerBatchMax> kept;
  const std::uint32_t count = range.kept.front(kept);
  for (const PutOff* each : std::span(kept).first(count)) {
    if (each->recipient.instance <= copy_.position && !DEFECT(kKeptExecutedTwice)) continue;
    OnDemandState& state = *domains_[range.service].service->on_demand();
    const Moment present = state.moment();
    state.go_to(each->moment);
    execute(range, each->command.body);
    state.go_to(present);
  }
  drop_kept(range, count);
  if (range.kept.empty()) enter(range, Stage::kHere);
}

}  // namespace annulus::statemachine
