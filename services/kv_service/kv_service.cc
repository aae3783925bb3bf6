#include "services/kv_service/kv_service.h"

#include <algorithm>
#include <utility>

#include "services/kv/eviction/victims.h"
#include "services/kv/table/kv_rebuild.h"
#include "services/kv_service/kv_description.h"
#include "services/kv_service/kv_growth.h"
#include "services/lua/script_store.h"
#include "services/native/families.h"
#include "services/native/operation_table.h"
#include "services/redis/combinations/command_bounds.h"
#include "services/redis/combinations/constant_time.h"
#include "services/redis/keys/tag_placement.h"
#include "services/redis/notifications/events.h"
#include "services/redis/routing.h"
#include "services/replayed/kv_expiry.h"

namespace annulus::statemachine::kv {

namespace {

/// The bits in which the hashes of one key class differ.
constexpr std::uint64_t kWithinClass = ~std::uint64_t{0} / kKeyClasses;
/// A command that runs alone frees garbage as if it had added this much more, so that the room for
/// parallel execution comes back even if nothing grows.
constexpr std::int64_t kReclaimedPerCommand = 128;

/// Calls `visit(hash)` for each key. Returns false if the command has none, and so touches all.
template <typename Visit>
bool for_each_key(const KvTable& table, const KvCommand& command, Visit&& visit) {
  if (!command.key.empty()) {
    visit(table.place_hash(command.key));
    return true;
  }
  Bytes key;
  Bytes value;
  for (ItemReader items(command); items.next(key, value);) visit(table.place_hash(key));
  return has_items(command.op);
}

// The two functions for bodies that are not plain are out of line to keep their callers short.
[[gnu::noinline]] Route decoded_route(const KvTable& table, Bytes body) {
  KvCommand command;
  if (decode(body, command) != CommandStatus::kOk) return {};
  Route route{kKeyClasses - 1, 0, growth_of(command), command.events != 0};
  const bool named = for_each_key(table, command, [&route](std::uint64_t hash) {
    route.first_class = std::min(route.first_class, class_of(hash));
    route.last_class = std::max(route.last_class, class_of(hash));
  });
  if (!named) route.first_class = 0, route.last_class = kKeyClasses - 1;
  return route;
}

[[gnu::noinline]] void add_decoded_footprint(const KvTable& table, Bytes body,
                                             Footprint& footprint) {
  if (redis::is_redis_body(body)) return redis::add_footprint(table, body, footprint);
  KvCommand command;
  if (decode(body, command) != CommandStatus::kOk) return;
  const bool write = !read_only(command.op);
  if (command.key.empty() &&
      (command.item_count == 0 || command.item_count > Footprint::kAccessesMax)) {
    const Route route = decoded_route(table, body);
    return footprint.add({route.first_class * (kWithinClass + 1),
                          route.last_class * (kWithinClass + 1) + kWithinClass, write});
  }
  // A shared version counts the changes of all keys that lie near. A registration takes the next
  // stamp of its class, and may drop any other key of it.
  std::uint64_t near = 0;
  if (command.op == KvOp::kVersions || command.op == KvOp::kUnchanged) {
    near = ~std::uint64_t{0} >> kSharedCountBits;
  }
  if (command.op == KvOp::kWatchKeys) near = kWithinClass;
  for_each_key(table, command, [&](std::uint64_t hash) {
    footprint.add({hash & ~near, hash | near, write});
  });
}

/// Whether the inverse of a command could be too large to keep in memory.
bool may_remove_too_much(const KvTable& table, Bytes body) {
  constexpr std::int64_t kInverseWeightMax = std::int64_t{256} << 20U;
  if (!redis::is_redis_body(body) ||
      std::int64_t{table.segments().count()} * kSegmentBytes <= kInverseWeightMax / 2) {
    return false;
  }
  const redis::ParsedBody parsed(body);
  if (!parsed.valid() || !parsed.command().has(redis::kRemovesRanges)) return false;
  std::int64_t weight = 0;
  redis::for_each_key(parsed.command(), parsed.arguments(), [&](const redis::Key& key) {
    const StoredKey stored(redis::space_for(key, parsed.head().database), key.name);
    const KvEntry* const entry =
        table.find(table.locate(table.place_hash(stored.bytes())), stored.bytes());
    if (entry != nullptr) weight = std::max(weight, entry_weight(*entry));
  });
  return weight > kInverseWeightMax;
}

/// The inverse of a flush has a copy of each entry, and finding them takes a walk over all others.
bool can_undo_flush(const KvTable& table, const KvCommand& flush, InverseCost cost) {
  const std::int64_t flushed = table.directory().weight_in(native::spaces_named_by(flush));
  const std::int64_t visited =
      cost == InverseCost::kHigh || flushed == 0 ? flushed : table.directory().total_weight({});
  return visited <= std::int64_t{std::to_underlying(cost)};
}

}  // namespace

KvService::KvService(const KvOptions& options)
    : KvStore(options.service, options.limit_bytes), options_(options) {
  if (options.clock != nullptr) table().removals().set_origin(options.clock());
  KvService::set_owners(1);
}

void KvService::footprint(std::span<const std::byte> body, Footprint& footprint) const {
  const native::PlainCommand plain(body);
  if (!plain.valid()) return add_decoded_footprint(table(), body, footprint);
  const bool writes = plain.shape().writes;
  const std::uint64_t hash = table().place_hash(plain.key());
  footprint.add({hash, hash, writes});
}

void KvService::route(std::span<const Command> commands, std::span<Route> routes) const {
  Route* route = routes.data();
  for (const Command& command : commands) {
    if (const native::PlainCommand plain(command.body); plain.valid()) [[likely]] {
      const native::PlainShape& shape = plain.shape();
      const Bytes key = plain.key();
      route->growth = shape.index_growth +
                      (shape.stores ? entry_weight(key.size(), plain.value_bytes() + shape.growth)
                                    : shape.growth);
      route->has_outputs = plain.has_events();
      route->first_class = route->last_class = class_of(table().place_hash(key));
    } else if (redis::is_redis_body(command.body)) {
      *route = redis::route_of(table(), command.body);
    } else {
      *route = decoded_route(table(), command.body);
    }
    ++route;
  }
}

std::uint32_t KvService::index_growth(Bytes body) const {
  constexpr Rules kEarlier{first_level_with(&Rules::weighs_expiry_index) - 1};
  if (redis::is_redis_body(body)) {
    const redis::ParsedBody parsed(body);
    return parsed.valid() && !parsed.notifies() ? parsed.growth() - parsed.growth(kEarlier) : 0;
  }
  KvCommand command;
  return decode(body, command) == CommandStatus::kOk ? native::info_of(command.op).index_growth()
                                                     : 0;
}

/// The importer of old checkpoints keeps only the weight of the entries, so the keys are counted
/// anew.
void KvService::count_by(Rules rules) {
  if (rules == table().rules()) return;
  table().set_rules(rules);
  set_weight(total_weight());
}

std::uint64_t KvService::uncounted_bytes() const {
  return static_cast<std::uint64_t>(counted_weight({consensus::kNewestLevel})) - used_bytes();
}

bool KvService::list_classes(const Command& command, std::vector<std::uint32_t>& classes) const {
  if (redis::is_redis_body(command.body))
    return redis::list_classes(table(), command.body, classes);
  KvCommand decoded;
  return decode(command.body, decoded) == CommandStatus::kOk &&
         for_each_key(table(), decoded,
                      [&classes](std::uint64_t hash) { classes.push_back(class_of(hash)); });
}

std::optional<RouteGuess> KvService::guess_route(const Command& command,
                                                 std::vector<std::uint32_t>& classes) const {
  return redis::guess_route(table(), command.body, classes);
}

std::string KvService::name_of_command(std::span<const std::byte> body) const {
  return describe_command(body);
}

/// Removed trees that the undo log retains are not part of the weight, so they must fit into the
/// headroom.
bool KvService::make_inverse(std::uint32_t owner, const Command& command,
                             std::vector<std::byte>& inverse) {
  const auto op = static_cast<KvOp>(command.body.empty() ? std::byte{0} : command.body[0]);
  UndoLog& log = executors_[owner]->undo_log();
  if (native::info_of(op).has(native::kNoInverse) || may_remove_too_much(table(), command.body) ||
      (log.retained_weight() != 0 &&
       table().limit() + log.retained_weight() > with_headroom(table().limit()))) {
    return false;
  }
  log.start(inverse);
  return true;
}

/// The inverse of a range has only what was really removed, which is not known beforehand. Retained
/// trees beyond the headroom count towards the limit of the group's later parts.
bool KvService::make_costly_inverse(std::uint32_t owner, const Command& command, InverseCost cost,
                                    std::vector<std::byte>& inverse) {
  if (KvCommand decoded; decode(command.body, decoded) == CommandStatus::kOk) {
    const bool has_inverse = decoded.op == KvOp::kClear
                                 ? can_undo_flush(table(), decoded, cost)
                                 : !native::info_of(decoded.op).has(native::kNoInverse);
    if (!has_inverse) return false;
  } else if (cost != InverseCost::kHigh && may_remove_too_much(table(), command.body)) {
    return false;
  }
  executors_[owner]->undo_log().start(inverse);
  return true;
}

void KvService::set_owners(std::uint32_t owners) {
  resize_executors(executors_, owners, [this](std::uint32_t i) {
    return std::make_unique<KvExecutor>(table(), script_copies_, combinations_.sampler_of(i),
                                        snapshots_, options_.clock);
  });
  for (const auto& executor : executors_) executor->hold(held());
}

void KvService::execute(std::span<const Command> commands, Replies& replies) {
  if (executors_.size() > 1) gather_weight();
  const std::uint64_t before = executors_[0]->owner().refusals;
  const std::int64_t occupied_before = executors_[0]->owner().occupied();
  if (observer_ == nullptr) [[likely]] {
    executors_[0]->execute(commands, replies, local_limit());
  } else {
    execute_observed(commands, replies, local_limit());
  }
  if (garbage_weight(table()) != 0) [[unlikely]] {
    const std::int64_t added = executors_[0]->owner().occupied() - occupied_before;
    reclaim_garbage(table(), executors_[0]->owner(), ~ClassSet(),
                    std::max<std::int64_t>(added, 0) + kReclaimedPerCommand * std::ssize(commands));
  }
  if (table().limit() > table().reserved() && executors_[0]->owner().refusals != before) {
    exit_for_lack_of_memory(name(), reserved_bytes(), static_cast<std::uint64_t>(table().limit()));
  }
}

[[gnu::noinline]] void KvService::execute_observed(std::span<const Command> commands,
                                                   Replies& replies, std::int64_t limit) {
  SpaceMask& cleared = executors_[0]->owner().cleared_spaces;
  for (const Command& command : commands) {
    observer_->before_command(command, replies.group());
    cleared = 0;
    executors_[0]->execute({&command, 1}, replies, limit);
    if (cleared != 0) observer_->on_flush(cleared);
  }
}

bool KvService::has_room_for(std::span<const AtomicCommand> group, Rules rules) const {
  return group_fits(table(), counted_weight(rules), held(), options_.service, group, rules,
                    executors_[0]->owner().overdraft);
}

/// A write that passes the limit of a store that evicts is paid for by an Overdraft.
std::uint64_t KvService::room_for_credit(bool uses_headroom) const {
  const std::int64_t limit = uses_headroom ? with_headroom(local_limit()) : local_limit();
  const std::int64_t evictable = allows_overdraft() ? overdraft_.evictable_weight() : 0;
  const auto used = static_cast<std::int64_t>(used_bytes());
  return static_cast<std::uint64_t>(std::clamp<std::int64_t>(limit - used + evictable, 0, limit));
}

void KvService::reclaim(std::uint64_t added_bytes) {
  if (garbage_weight(table()) == 0) return;
  reclaim_garbage(table(), executors_[0]->owner(), ~ClassSet(),
                  static_cast<std::int64_t>(added_bytes) + kReclaimedPerCommand);
}

void KvService::begin_overdraft() {
  overdraft_.begin(counted_weight(table().rules()));
  executors_[0]->owner().overdraft = &overdraft_;
}

bool KvService::make_repayment(std::span<const AtomicCommand> write, std::vector<std::byte>& body) {
  executors_[0]->owner().overdraft = nullptr;
  const std::int64_t owed =
      overdraft_.debt(counted_weight(table().rules()), executors_[0]->owner().rules);
  if (owed == 0) return false;
  std::vector<std::uint64_t> written;
  const auto add = [&written](std::uint64_t hash) { written.push_back(hash); };
  redis::EventMask events = 0;
  for (const AtomicCommand& part : write) {
    if (part.service != options_.service) continue;
    if (const redis::ParsedBody parsed(part.body); parsed.valid()) {
      redis::for_each_key_hash(table(), parsed, add);
      if (parsed.has_outputs()) events |= redis::events_of(parsed.head());
    } else if (KvCommand command; decode(part.body, command) == CommandStatus::kOk) {
      for_each_key(table(), command, add);
      events |= redis::events_of(command);
    }
  }
  const std::uint64_t start = dataplane::hash_bytes(write[0].body, used_bytes());
  const std::vector<Victim> victims = overdraft_.choose_victims(owed, start, std::move(written));
  const KvRequest request{.op = KvOp::kEvict, .value = std::as_bytes(std::span{victims})};
  body.resize(body_bytes(request));
  encode(request, body);
  redis::set_native_events(body, events);
  return !victims.empty();
}

/// The margin shrinks when keys without a TTL have taken nearly all of the store.
bool KvService::can_free_space() const {
  if (covers_all_keys(table().clocks().main().eviction.policy())) return true;
  if (!allows_overdraft() ||
      table().limit() - counted_weight(table().rules()) < eviction_margin(table()) / 4) {
    return false;
  }
  for (std::uint32_t c = held().first; c < kKeyClasses; ++c) {
    if (evictable_count(table(), c) != 0) return true;
  }
  return false;
}

void KvService::execute_owned(std::uint32_t owner, std::span<const Command> commands,
                              Replies& replies) {
  if (observer_ != nullptr) [[unlikely]] {
    return execute_observed(commands, replies, KvTable::kNoLimit);
  }
  executors_[owner]->execute(commands, replies, KvTable::kNoLimit);
}

void KvService::record_effects(std::uint32_t owner, const Command& command, CommandStatus status,
                               const KeyClasses& classes, EffectSink& effects) {
  if (redis::is_redis_body(command.body)) return executors_[owner]->journal().write_to(effects);
  KvCommand decoded;
  if (decode(command.body, decoded) != CommandStatus::kOk) return;
  record_native(owner, decoded, status, classes, effects);
}

ClassSummary KvService::summarize(std::uint32_t key_class, std::vector<std::byte>* extra) const {
  ClassSummary summary = KvStore::summarize(key_class, extra);
  summary.is_plain = !redis::lua::ScriptStore::has_scripts_in(table(), key_class);
  return summary;
}

SegmentChanges KvService::changes() const {
  SegmentChanges sum;
  for (const KvTable::Owner* owner : owners()) sum += owner->changes;
  return sum;
}

bool KvService::divides(const Command& command) const {
  if (command.body.size() < sizeof(KvHead)) return false;
  const auto& head = *reinterpret_cast<const KvHead*>(command.body.data());
  return native::kOperations[head.op].divides(head.flags);
}

void KvService::use_hash_tags() { redis::place_keys_by_tag(table(), executors_[0]->owner()); }

/// Unlike other services it may have a state at the first call, which is then converted.
bool KvService::hold(const KeyClasses& classes) {
  redis::prepare_for_partitions(table(), executors_[0]->owner());
  table().index().directory().outdate_scripts();  // Each partition has keys of its own for them.
  for (const auto& executor : executors_) executor->hold(classes);
  return KvStore::hold(classes);
}

bool KvService::prepare_split(const KeyClasses& kept) {
  return redis::copy_scripts_for_split(table(), executors_[0]->owner(), held(), kept);
}

/// A scan goes through the key classes in order, from where it was.
KeyClasses KvService::needs(const Command& command) const {
  if (redis::is_redis_body(command.body)) return redis::needed_classes(table(), command.body);
  KvCommand decoded;
  if (decode(command.body, decoded) != CommandStatus::kOk) return {0, 0};
  if (decoded.op == KvOp::kScan && !of_all_keys(decoded)) {
    return {class_of_scan(decoded), kKeyClasses - 1};
  }
  return OwnedService::needs(command);
}

bool KvService::spreads(const Command& command) const {
  if (redis::is_redis_body(command.body)) return redis::spreads(command.body);
  KvCommand decoded;
  if (decode(command.body, decoded) != CommandStatus::kOk) return false;
  return divides(command) || (!has_items(decoded.op) && decoded.key.empty());
}

CommandBound KvService::bound_of(const Command& command) const {
  if (redis::is_redis_body(command.body)) {
    const redis::ParsedBody parsed(command.body);
    return parsed.valid() ? redis::bound_of(parsed) : CommandBound{};
  }
  KvCommand decoded;
  if (decode(command.body, decoded) != CommandStatus::kOk) return {};
  const KvOp op = decoded.op;
  const bool extends_key = op == KvOp::kWriteBit || op == KvOp::kWriteRange;
  return {.growth = growth_of(decoded),
          .writes = !read_only(op),
          .uses_headroom = decoded.uses_headroom,
          .is_bounded = redis::is_bounded(op),
          .extended_key = extends_key ? as_text(decoded.key) : std::string_view(),
          .space = redis::Key::kSelectedDatabase};
}

bool KvService::takes_constant_time(const Command& command) const {
  if (redis::is_redis_body(command.body)) {
    const redis::ParsedBody parsed(command.body);
    return parsed.valid() &&
           parsed.arguments().size() <= redis::constant_time_arguments_max(parsed.command());
  }
  KvCommand decoded;
  return decode(command.body, decoded) == CommandStatus::kOk &&
         redis::takes_constant_time(decoded.op);
}

void KvService::execute_part(std::uint32_t owner, const Command& command, const KeyClasses& classes,
                             Replies& replies) {
  executors_[owner]->execute_part(command, classes, replies);
}

void KvService::merge(const Command& command, std::span<const PartAnswer> parts,
                      Replies& replies) const {
  for (const PartAnswer& part : parts) {
    if (part.status != CommandStatus::kOk) return replies.done(part.status);
  }
  if (redis::is_redis_body(command.body)) return redis::merge(command.body, parts, replies);
  KvCommand decoded;
  CHECK(decode(command.body, decoded) == CommandStatus::kOk);
  const auto merge_parts = native::info_of(decoded.op).merge;
  if (merge_parts == nullptr) return replies.done(CommandStatus::kMalformed);
  merge_parts({table(), held(), decoded, parts, replies});
}

// The importer of earlier releases' checkpoints needs the following methods. Those checkpoints hold
// each key class as of another instance, so commands are executed again for some classes only.

void KvService::begin_on_demand(std::uint64_t weight) {
  if (static_cast<std::int64_t>(weight) > with_headroom(table().reserved())) {
    exit_for_lack_of_memory(name(), reserved_bytes(), weight);
  }
  set_weight(static_cast<std::int64_t>(weight));
}

void KvService::execute_again(std::span<const Command> commands, const KeyClasses& classes,
                              Replies& replies) {
  const std::int64_t weight = total_weight();
  executors_[0]->execute_for(commands, classes, replies);
  set_weight(weight);
}

Status KvService::on_class_installed(std::uint32_t key_class, std::span<const SegmentId> segments) {
  std::int64_t weight = 0;  // is counted already
  return adopt_class(table(), key_class, segments, weight);
}

bool KvService::moves_on(const Command& command) const {
  if (command.body.size() < sizeof(KvHead)) return false;
  const auto& head = *reinterpret_cast<const KvHead*>(command.body.data());
  return static_cast<KvOp>(head.op) == KvOp::kTime && (head.flags & kWatch) == 0;
}

void KvService::tidy(const KeyClasses& classes, bool again) {
  const std::int64_t weight = total_weight();
  sweep_expired(table(), executors_[0]->owner(), classes);
  if (again) set_weight(weight);
}

bool KvService::classes_of(const Command& command, std::vector<std::uint32_t>& classes) const {
  KvCommand decoded;
  if (decode(command.body, decoded) != CommandStatus::kOk) return true;
  switch (decoded.op) {
    case KvOp::kStatus:
    case KvOp::kCountExpiring:
      return true;
    case KvOp::kTime:
    case KvOp::kSetOffset:
    case KvOp::kCount:
    case KvOp::kClear:
    case KvOp::kScan:
    case KvOp::kVersions:
    case KvOp::kUnchanged:
      return false;
    default:
      break;
  }
  for_each_key(table(), decoded, [&](std::uint64_t hash) {
    if (held().has(class_of(hash))) classes.push_back(class_of(hash));
  });
  return true;
}

}  // namespace annulus::statemachine::kv
