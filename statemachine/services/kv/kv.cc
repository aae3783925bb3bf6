#include "statemachine/services/kv/kv.h"

#include <algorithm>

#include "statemachine/services/kv/kv_growth.h"

namespace annulus::statemachine::kv {

namespace {

/// Calls `visit(hash)` for each key. False if there are none to name, or too many: then the command
/// touches everything.
template <typename Visit>
bool for_each_key(const KvTable& table, const KvCommand& command, Visit&& visit) {
  if (!command.key.empty()) {
    visit(table.place_hash(command.key));
    return true;
  }
  if (!has_items(command.op) || command.item_count > Footprint::kAccessesMax) return false;
  Bytes key;
  Bytes value;
  for (ItemReader items(command); items.next(key, value);) visit(table.place_hash(key));
  return true;
}

Route route_of(const KvTable& table, Bytes body) {
  KvCommand command;
  if (decode(body, command) != CommandStatus::kOk) return {};
  Route route{kKeyClasses - 1, 0, growth_of(command)};
  const bool named = for_each_key(table, command, [&route](std::uint64_t hash) {
    route.first_class = std::min(route.first_class, class_of(hash));
    route.last_class = std::max(route.last_class, class_of(hash));
  });
  if (!named) route.first_class = 0, route.last_class = kKeyClasses - 1;
  return route;
}

}  // namespace

KvService::KvService(const KvOptions& options)
    : options_(options), table_(options.service, options.limit_bytes) {
  set_owners(1);
}

void KvService::footprint(std::span<const std::byte> body, Footprint& footprint) const {
  KvCommand command;
  if (decode(body, command) != CommandStatus::kOk) return;
  const bool write = !read_only(command.op);
  // A version counts the changes of all keys that lie near.
  const bool versions = command.op == KvOp::kVersions || command.op == KvOp::kUnchanged;
  const std::uint64_t near = versions ? ~std::uint64_t{0} >> KvClock::kCountBits : 0;
  if (!for_each_key(table_, command, [&](std::uint64_t hash) {
        footprint.add({hash & ~near, hash | near, write});
      })) {
    footprint.add({0, ~std::uint64_t{0}, write});
  }
}

void KvService::route(std::span<const Command> commands, std::span<Route> routes) const {
  for (std::size_t i = 0; i < commands.size(); ++i) routes[i] = route_of(table_, commands[i].body);
}

void KvService::set_owners(std::uint32_t owners) {
  CHECK(owners > 0);
  const std::int64_t weight = total_weight();
  owners_.resize(owners);
  for (auto& owner : owners_) {
    if (owner == nullptr) owner = std::make_unique<KvExecutor>(table_, options_.clock);
    owner->hold(held_);
  }
  set_weight(weight);
}

void KvService::execute(std::span<const Command> commands, Replies& replies) {
  if (owners_.size() > 1) set_weight(total_weight());
  const std::uint64_t before = owners_[0]->refusals();
  owners_[0]->execute(commands, replies, local_limit());
  if (table_.limit() > table_.reserved() && owners_[0]->refusals() != before) {
    exit_for_lack_of_memory(name(), reserved_bytes(), static_cast<std::uint64_t>(table_.limit()));
  }
}

bool KvService::has_room_for(std::span<const AtomicCommand> group) const {
  return group_fits(table_, total_weight(), held_, options_.service, group);
}

void KvService::execute_owned(std::uint32_t owner, std::span<const Command> commands,
                              Replies& replies) {
  owners_[owner]->execute(commands, replies, KvTable::kNoLimit);
}

Status KvService::on_segments_installed() {
  std::int64_t weight = 0;
  const Status status = table_.rebuild(weight);
  set_weight(weight);
  return status;
}

std::int64_t KvService::total_weight() const {
  std::int64_t sum = 0;
  for (const auto& owner : owners_) sum += owner->weight();
  return sum;
}

SegmentChanges KvService::changes() const {
  SegmentChanges sum;
  for (const auto& owner : owners_) sum += owner->changes();
  return sum;
}

/// All of it is the first owner's: that one executes when nobody else does, and knows how near the
/// limit is.
void KvService::set_weight(std::int64_t weight) {
  for (const auto& owner : owners_) owner->set_weight(0);
  owners_[0]->set_weight(weight);
}

}  // namespace annulus::statemachine::kv
