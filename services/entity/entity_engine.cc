#include "services/entity/entity_engine.h"

#include <algorithm>
#include <utility>
#include <vector>

#include "services/entity/entity_executor.h"
#include "services/kv/kv_store.h"

namespace annulus::statemachine {
namespace entity {
namespace {

/// Returns null unless the command is a request of this kind.
const RequestHead* request_of_kind(const Command& command, RequestKind kind) {
  const RequestHead* const request = parse_request(kv::as_text(command.body));
  return request != nullptr && request->kind == kind ? request : nullptr;
}

class EntityEngine final : public kv::KvStore {
 public:
  EntityEngine(std::string name, std::uint8_t id, std::shared_ptr<const EntityService> service,
               std::uint64_t memory_bytes)
      : KvStore(id, memory_bytes),
        shared_{std::move(name), id, std::move(service), table(), held()} {
    table().place_by_tag(/*is_partitioned=*/true);
    table().segments().allow_excess(kv::kKeyClasses * TimerDebt::kBytesMax);
    EntityEngine::set_owners(1);
  }

  const char* name() const override { return shared_.name.c_str(); }
  const EntityCounters* entity_counters() const override { return &shared_.counters; }
  CombinationObserver* combination_observer() override { return &shared_.combinations; }
  void set_owners(std::uint32_t owners) override {
    shared_.combinations.set_owners(owners);
    resize_executors(executors_, owners, [this](std::uint32_t i) {
      return std::make_unique<EntityExecutor>(shared_, i);
    });
  }

  bool hold(const KeyClasses& classes) override {
    for (std::uint32_t c = 0; c < kv::kKeyClasses; ++c) {
      if (!classes.has(c)) shared_.counters.stalled_timers().set(c, {});
    }
    return KvStore::hold(classes);
  }

  void footprint(std::span<const std::byte> body, Footprint& footprint) const override;
  void route(std::span<const Command> commands, std::span<Route> routes) const override {
    for (std::size_t i = 0; i < commands.size(); ++i)
      routes[i] = describe(commands[i].body).route();
  }
  bool list_classes(const Command& command, std::vector<std::uint32_t>& classes) const override;
  std::uint32_t growth_allowance() const override { return kGrowthAllowance; }
  bool has_room_for(std::span<const AtomicCommand> group, Rules rules) const override;
  KeyClasses needs(const Command& command) const override {
    const Route its = describe(command.body).route();
    return {its.first_class, its.last_class};
  }
  bool divides(const Command& command) const override {
    return request_of_kind(command, RequestKind::kTick) != nullptr ||
           request_of_kind(command, RequestKind::kTimerStatus) != nullptr;
  }
  bool spreads(const Command& command) const override { return divides(command); }

  void execute(std::span<const Command> commands, Replies& replies) override;
  void execute_owned(std::uint32_t owner, std::span<const Command> commands,
                     Replies& replies) override {
    for (const Command& command : commands)
      executors_[owner]->execute(command, nullptr, {}, replies);
  }
  void execute_part(std::uint32_t owner, const Command& command, const KeyClasses& classes,
                    Replies& replies) override {
    executors_[owner]->execute(command, nullptr, classes, replies);
  }
  void merge(const Command& command, std::span<const PartAnswer> parts,
             Replies& replies) const override;
  void record_effects(std::uint32_t owner, const Command& command, CommandStatus status,
                      const KeyClasses& classes, EffectSink& effects) override;

  bool make_inverse(std::uint32_t owner, const Command& command,
                    std::vector<std::byte>& inverse) override {
    if (divides(command)) return false;
    executors_[owner]->record_inverse(inverse);
    return true;
  }
  void apply_inverse(std::uint32_t owner, std::span<const std::byte> inverse) override {
    executors_[owner]->apply_inverse(inverse);
  }
  void release_inverse(std::uint32_t owner, std::span<const std::byte> inverse) override {
    executors_[owner]->release_inverse(inverse);
  }

 private:
  EntityCommand describe(std::span<const std::byte> body) const { return {*shared_.service, body}; }

  SharedByExecutors shared_;
  std::vector<std::unique_ptr<EntityExecutor>> executors_;
};

void EntityEngine::footprint(std::span<const std::byte> body, Footprint& footprint) const {
  constexpr std::uint64_t kClassWidth = ~std::uint64_t{0} / kv::kKeyClasses + 1;
  const EntityCommand command = describe(body);
  for (const std::string& entity : command.entities()) {
    const std::uint64_t hash = entity_hash(entity);
    footprint.add({hash, hash, command.writes()});
  }
  if (command.error() || !command.entities().empty()) return;
  footprint.add({command.route().first_class * kClassWidth,
                 command.route().last_class * kClassWidth + (kClassWidth - 1), command.writes()});
}

bool EntityEngine::list_classes(const Command& command, std::vector<std::uint32_t>& classes) const {
  const EntityCommand described = describe(command.body);
  for (const std::string& entity : described.entities()) {
    classes.push_back(kv::class_of(entity_hash(entity)));
  }
  return !described.entities().empty();
}

bool EntityEngine::has_room_for(std::span<const AtomicCommand> group, Rules /*rules*/) const {
  std::uint64_t growth = 0;
  for (const AtomicCommand& part : group) {
    if (part.service == shared_.id) growth += describe(part.body).route().growth;
  }
  const std::uint64_t needed = used_bytes() + growth;
  return growth == 0 || std::cmp_less_equal(needed, table().limit()) ||
         std::cmp_less_equal(needed, table().limit() + executors_[0]->timer_debt());
}

void EntityEngine::execute(std::span<const Command> commands, Replies& replies) {
  const std::uint64_t refusals_before = refusals();
  for (const Command& command : commands) {
    const MemoryUse memory{static_cast<std::int64_t>(used_bytes()), local_limit()};
    executors_[0]->execute(command, &memory, {}, replies);
  }
  if (table().limit() > table().reserved() && refusals() != refusals_before) {
    exit_for_lack_of_memory(name(), reserved_bytes(), static_cast<std::uint64_t>(table().limit()));
  }
}

void EntityEngine::merge(const Command& /*command*/, std::span<const PartAnswer> parts,
                         Replies& replies) const {
  TimerStatusPart sum{};
  for (const PartAnswer& part : parts) {
    if (part.status != CommandStatus::kOk) return replies.done(part.status);
    if (!sum.add_parts(kv::as_text(part.bytes))) return replies.done(CommandStatus::kMalformed);
  }
  std::ranges::copy(kv::object_bytes(sum), replies.reserve(sizeof sum).begin());
  replies.done(CommandStatus::kOk, sizeof sum);
}

void EntityEngine::record_effects(std::uint32_t owner, const Command& command, CommandStatus status,
                                  const KeyClasses& classes, EffectSink& effects) {
  if (status == CommandStatus::kNoSpace) return;
  if (request_of_kind(command, RequestKind::kTick) == nullptr) {
    return executors_[owner]->journal().write_to(effects);
  }
  for (std::uint32_t c = classes.first; c <= std::min(classes.last, kv::kKeyClasses - 1); ++c) {
    const kv::KvClassClock& clock = table().clocks()[c];
    kv::KvCommand native{.op = kv::KvOp::kTime,
                         .flags = kv::kNoSweep,
                         .first = static_cast<std::int64_t>(clock.now)};
    record_native(owner, native, status, {c, c}, effects);
    if (!executors_[owner]->has_changed_offset()) continue;
    native = {.op = kv::KvOp::kSetOffset, .first = clock.offset};
    if (clock.is_provisional) native.flags = kv::kProvisional;
    record_native(owner, native, status, {c, c}, effects);
  }
}

}  // namespace
}  // namespace entity

std::unique_ptr<OwnedService> make_entity_engine(std::string name, std::uint8_t id,
                                                 std::shared_ptr<const EntityService> service,
                                                 std::uint64_t memory_bytes) {
  CHECK(service != nullptr);
  return std::make_unique<entity::EntityEngine>(std::move(name), id, std::move(service),
                                                memory_bytes);
}

}  // namespace annulus::statemachine
