#include "services/redis/executor.h"

#include <algorithm>
#include <string>
#include <utility>

#include "services/kv/eviction/overdraft.h"
#include "services/kv/table/kv_garbage.h"
#include "services/kv/work_meter.h"
#include "services/redis/keys/repeated_keys.h"
#include "services/redis/notifications/key_events.h"
#include "services/redis/partial_state.h"
#include "services/redis/routing.h"
#include "services/redis/version.h"
#include "statemachine/border_refusal.h"
#include "statemachine/execution/worker/group_budget.h"

namespace annulus::statemachine::kv::redis {
namespace {

/// The reply must not be cached without the note, so it overflows if that does not fit.
void prepend_note(std::string_view note, Output& reply) {
  const std::size_t before = reply.written().size();
  reply.prepend_if_room(note);
  if (reply.written().size() == before) reply.raw(note);
}

CommandStatus status_with_reply(Call::Outcome outcome) {
  if (outcome == Call::Outcome::kBlocked) return CommandStatus::kNotFound;
  return outcome == Call::Outcome::kAtBorder ? CommandStatus::kOtherPartition : CommandStatus::kOk;
}

}  // namespace

static_assert(sizeof(BodyHead) >= kMarkedPrefixBytes, "a short body has no key that is too long");

void Executor::execute(const ParsedBody& parsed, const KvTable::Probe* probe,
                       const KeyClasses& held, std::int64_t weight_max, Replies& replies) {
  journal_.clear();
  const Rules rules = replies.rules();
  if (!parsed.valid() || is_left_to_proxies(parsed.command(), rules) ||
      (!rules.has_outputs() &&
       (parsed.has_outputs() || parsed.command().needs_level_4(parsed.arguments().size()))) ||
      (!rules.has_settings() && (!rules.has_redis_commands() || parsed.needs_settings_level()))) {
    return replies.done(CommandStatus::kMalformed);
  }
  const BodyHead& head = parsed.head();
  if (!rules.evicts_keys() && head.is_no_use()) return replies.done(CommandStatus::kMalformed);
  if (probe != nullptr) [[likely]] {
    const std::uint32_t key_class = class_of(probe->hash);
    keys_.begin(ClassSet().set(key_class), key_class, head.database, head.time);
    keys_.expect(parsed.arguments()[1], *probe);
    owns_partition_ = false;
  } else if (!begin(parsed, held)) {
    return replies.done(CommandStatus::kOtherPartition);
  }
  outer_ = &parsed;
  message_bytes_ = 0;
  random_ = head.time * 0x100000001b3 + head.seed;
  const std::uint32_t growth = parsed.growth(rules);
  native_.begin(replies);
  weight_max_ = weight_max;
  declared_weight_max_ = owner_.counted_weight() + (parsed.notifies() ? kUnboundedGrowth : growth);
  occupied_before_ = owner_.occupied();
  const std::span<std::byte> room = replies.reserve(replies.reply_bytes_max());
  const std::uint8_t flags = head.flags;
  Output reply({reinterpret_cast<char*>(room.data()), room.size()}, (flags & kResp3) != 0);
  Call call(*this, parsed.command(), parsed.arguments(), reply, (flags & kMayBlock) != 0);
  if (parsed.bytes() <= kKeyBytesMax || accepts_keys(call)) {
    keys_.load_bounds().is_limited() ? run_on_partial_state(call, growth) : run(call, growth);
  }
  owner_.journal = nullptr;
  if (probe == nullptr && !guess_.has_escaped()) combinations_.end();
  if (call.outcome() == Call::Outcome::kAtBorder) [[unlikely]] {
    refusal_note_.clear();
    reads_.reset();
  }
  const std::size_t own_bytes = reply.written().size();
  if (!refusal_note_.empty()) [[unlikely]] {
    reply.prepend_if_room(std::exchange(refusal_note_, {}));
  }
  if (reads_) [[unlikely]] {
    prepend_note(reads_->note(), reply);
    reads_.reset();
  }
  if (shortage_ != Shortage::kNone) [[unlikely]] {
    report_shortage(reply, reply.written().size() - own_bytes);
  }
  DCHECK(owner_.counted_weight() <= declared_weight_max_);
  if (call.outcome() == Call::Outcome::kNoSpace) return replies.done(CommandStatus::kNoSpace);
  if (reply.overflowed()) return replies.done(CommandStatus::kTooLarge);
  replies.done(status_with_reply(call.outcome()),
               static_cast<std::uint32_t>(reply.written().size()));
}

/// A script may handle the error of another limit. Its transaction never goes on without memory,
/// which Redis would have refused from the start.
[[gnu::cold]] void Executor::report_shortage(const Output& reply, std::size_t note_bytes) {
  const Shortage shortage = std::exchange(shortage_, Shortage::kNone);
  if (part_cost == nullptr) return;
  part_cost->lacks_memory = shortage == Shortage::kMemory;
  if (reply.overflowed()) return;
  constexpr std::size_t kErrorBytesMax = 1'024;
  const std::string_view text = reply.written().substr(note_bytes, kErrorBytesMax);
  if (text.starts_with('-')) part_cost->limit_error = text.substr(1, text.find('\r') - 1);
}

/// Returns false if the command needs a class that this replica does not hold.
bool Executor::begin(const ParsedBody& parsed, const KeyClasses& held) {
  const CommandInfo& command = parsed.command();
  held_ = held;
  ClassSet classes;
  KeyClasses range{kKeyClasses, 0};
  const auto add = [&](std::uint32_t key_class) {
    classes.set(key_class);
    range = {std::min(range.first, key_class), std::max(range.last, key_class)};
  };
  const bool has_any_key = parsed.may_touch_any_key();
  if (!has_any_key || !held.has({0, kKeyClasses - 1})) {
    for_each_key_hash(table_, parsed, [&](std::uint64_t hash) { add(class_of(hash)); });
  }
  if (classes.none() && !command.has(kAllPartitions)) add(0);
  if (has_any_key && held.first < kKeyClasses && held.first <= held.last) {
    const std::uint32_t last = std::min(held.last, kKeyClasses - 1);
    add(held.first);
    add(last);
    classes = class_set_of(held);
  }
  if (classes.none() || !held.has(range)) return false;
  const BodyHead& head = parsed.head();
  guess_.begin(parsed, owner_.counted_weight(), classes, range.first);
  keys_.begin(classes, range.first, head.database, head.time);
  owns_partition_ = has_any_key;
  combinations_.begin(parsed, owner_.group != nullptr);
  if (command.has(kWrites) && (has_any_key || range.first != range.last)) {
    owner_.journal = &journal_;
  }
  return true;
}

/// Replies with an error if it returns false.
bool Executor::accepts_keys(Call& call) {
  const auto is_short = [](std::string_view argument) {
    return argument.size() + kMarkedPrefixBytes <= kKeyBytesMax;
  };
  return std::all_of(call.arguments().begin(), call.arguments().end(), is_short) ||
         accepts_long_keys(call);
}

[[gnu::noinline]] bool Executor::accepts_long_keys(Call& call) {
  std::string error;
  for_each_key(call.command(), call.arguments(), [&](const Key& key) {
    if (keys_.is_too_long(key)) error = long_key_error(space_for(key, keys_.database()), key.name);
  });
  if (!error.empty()) call.limit_error(error);
  return error.empty();
}

void Executor::run(Call& call, std::uint32_t growth) {
  if (call.command().has(kCombinesKeys) && !accepts_repeated_keys(call)) return;
  if (growth != 0 && growth != kUnboundedGrowth && !call.reserve(growth)) return;
  outer_->has_events() ? call_and_notify(call) : call_function(call);
  if (uses_.is_recording()) uses_.note_redis(call, outer_->command());
  if (garbage_weight(table_) != 0) reclaim_what_was_added();
}

[[gnu::noinline]] void Executor::run_on_partial_state(Call& call, std::uint32_t growth) {
  if (!can_run_on_partial_state(*outer_)) return run(call, growth);
  LoadBounds& bounds = keys_.load_bounds();
  bounds.begin(owner_.counted_weight());
  require_own_classes(*outer_, keys_, bounds);
  if (!bounds.has_stopped()) run(call, growth);
  bounds.end();
}

inline void Executor::call_function(Call& call) {
  call.command().execute != nullptr ? call.command().execute(call) : native_.run(call);
  keys_.commit();
}

/// Each command of a script has its own events. One that another command uses as a step has none.
[[gnu::noinline]] void Executor::call_and_notify(Call& call) {
  const CommandInfo& command = call.command();
  if (is_collecting_events_ || !command.has(kWrites) || command.group == "scripting" ||
      command.group == "pubsub") {
    return call_function(call);
  }
  const EventMask wanted = events_of(outer_->head());
  if (has_outputs() && !wants_changes(wanted) && !names_expired_key(call)) {
    return call_function(call);
  }
  KeyEvents events(call, wanted);
  call.set_events(&events);
  is_collecting_events_ = true;
  call_function(call);
  is_collecting_events_ = false;
  call.set_events(nullptr);
  events.publish_all();
}

/// Frees garbage for what the outer command has added so far, so that a script that keeps writing
/// and deleting cannot pile it up. The owner has a limit only while no other owner executes.
void Executor::reclaim_what_was_added() {
  const std::int64_t added = owner_.occupied() - occupied_before_;
  if (added <= 0) return;
  const bool is_alone = weight_max_ != KvTable::kNoLimit;
  const ClassSet own = keys_.classes() & ~keys_.load_bounds().missing();
  owner_.discarded -= reclaim_garbage(table_, owner_, is_alone ? ~ClassSet() : own, added);
}

Call::Outcome Executor::execute_nested(const CommandInfo& command, Arguments arguments,
                                       Output& reply) {
  count_work(3'000 + 300 * arguments.size());
  std::optional<std::string_view> outside;
  for_each_key(command, arguments, [&](const Key& key) {
    // Every partition has a pub/sub hub, which stands in for the one that the row names.
    if (owns_partition_ && command.group == "pubsub") return;
    if (owns_partition_) combinations_.add(space_for(key, keys_.database()), key.name);
    if (!keys_.is_too_long(key) && !keys_.may_access(key)) outside = key.name;
  });
  Call call(*this, command, arguments, reply, false);
  if (LoadBounds& bounds = keys_.load_bounds(); bounds.is_active()) [[unlikely]] {
    command.may_touch_any_key(arguments) ? static_cast<void>(bounds.stop())
                                         : require_keys(command, arguments, keys_, bounds);
    if (bounds.has_stopped()) {
      call.error("LOADING The command is executed again when its keys are loaded");
      return call.outcome();
    }
  }
  if (command.has(kAnyKey) && owns_partition_ && refuses_search(call)) return call.outcome();
  if (outside || (command.has(kAnyKey) && !owns_partition_)) {
    if (guess_.escape() || !outside || !refuse_at_border(call, describe_key(*outside))) {
      call.error("ERR Script attempted to access a non local key");
    }
  } else if (accepts_keys(call)) {
    // A script cannot be charged for walking over flushed entries, so it may do that only once.
    if (command.has(kAnyKey)) free_all_flushed(table_, owner_, keys_.classes());
    if ((outer_->head().flags & kListsReads) != 0) note_reads(command, arguments);
    run(call, growth_of(command, arguments, rules()));
  }
  if (call.outcome() == Call::Outcome::kNoSpace || reply.overflowed()) [[unlikely]] {
    // A script with declared keys has all of its memory, and has met the bound on its growth.
    const bool lacks_memory = owns_partition_ && call.outcome() == Call::Outcome::kNoSpace;
    note_shortage(lacks_memory ? Shortage::kMemory : Shortage::kOtherLimit);
  }
  return call.outcome();
}

/// Takes a nested command with kAnyKey, which must not miss the keys of other groups.
[[gnu::noinline]] bool Executor::refuses_search(Call& call) {
  const std::string_view name = call.command().name;
  const std::optional<std::string_view> key = key_of_search(call.command(), call.arguments());
  key ? combinations_.add(keys_.database(), *key) : combinations_.add_every_key(name);
  if (keys_.classes().all() || (key && keys_.may_access(*key))) return false;
  return refuse_at_border(call, "the keys that its command '" + std::string(name) + "' covers",
                          key ? kTagRemedy : kSearchRemedy);
}

[[gnu::cold]] bool Executor::refuse_at_border(Call& call, std::string_view wanted,
                                              std::string_view remedy) {
  const bool is_script = owns_partition_ && outer_->command().group == "scripting";
  if (!is_script || !rules().rolls_back_at_borders()) return false;
  CHECK(!guess_.is_active());  // A guessed script sees fewer classes than its group has.
  call.border_error(explain_border(outer_->arguments(), wanted, remedy));
  return true;
}

[[gnu::noinline]] void Executor::note_reads(const CommandInfo& command, Arguments arguments) {
  if (!rules().logs_changes() || outer_->command().group != "scripting" || !command.has(kReads) ||
      command.has(kWrites)) {
    return;
  }
  ReadKeys& reads = reads_ ? *reads_ : reads_.emplace();
  for_each_key(command, arguments,
               [&reads](const Key& key) { reads.add(key.name, ReadKeys::kNoteBytesMax); });
}

/// Without a limit the engine has made sure that the declared growth fits, so the result is the
/// same as with one.
bool Executor::has_room(const CommandInfo& command, std::uint64_t bytes) {
  if (bytes > kUnboundedGrowth) return false;
  const std::int64_t wanted = owner_.counted_weight() + message_bytes_ +
                              savepoint_.retained_weight() + static_cast<std::int64_t>(bytes);
  if (wanted > declared_weight_max_ || guess_.escape_above(wanted) ||
      keys_.load_bounds().stop_above(wanted)) {
    return false;
  }
  if (weight_max_ == KvTable::kNoLimit ||
      may_grow_to(owner_, wanted,
                  command.may_use_headroom(rules()) ? with_headroom(weight_max_) : weight_max_)) {
    return true;
  }
  ++owner_.refusals;
  return false;
}

std::optional<std::int64_t> Executor::native_limit(const Call& call) const {
  if (!outer_->notifies() || &call.command() != &outer_->command()) return std::nullopt;
  return weight_max_;
}

/// This is SplitMix64.
std::uint64_t Executor::next_random() {
  std::uint64_t bits = random_ += 0x9e3779b97f4a7c15;
  bits = (bits ^ bits >> 30U) * 0xbf58476d1ce4e5b9;
  bits = (bits ^ bits >> 27U) * 0x94d049bb133111eb;
  return bits ^ bits >> 31U;
}

}  // namespace annulus::statemachine::kv::redis
