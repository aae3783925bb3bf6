// EntityService is the easiest way to replicate a service. You divide the state into entities, such
// as accounts, games or the symbols of an exchange, and write two methods. Annulus stores the
// state, runs different entities in parallel, executes commands while they are being ordered,
// writes checkpoints without a pause, and answers after a restart before everything is loaded.
#pragma once

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "statemachine/entity_map.h"
#include "statemachine/state_machine.h"

namespace annulus::statemachine {

namespace entity {
class OpenEntity;
}

/// This is a whole service. Each flight is an entity, and "LH400 12A" books a seat on it:
///
///   class Seats final : public annulus::EntityService {
///     Target target(std::string_view command) const override {
///       return Target::write(command.substr(0, command.find(' ')));
///     }
///     Reply execute(Context& flight, std::string_view command) const override {
///       const std::string seat(command.substr(flight.name().size() + 1));
///       auto tickets = flight.map<std::string, std::uint64_t>("tickets");
///       if (tickets.contains(seat)) return {annulus::CommandStatus::kRefused, "taken"};
///       const std::uint64_t ticket = flight.next_id();
///       tickets.put(seat, ticket);
///       return std::to_string(ticket);
///     }
///   };
///
///   int main(int argc, char** argv) {
///     return annulus::main(argc, argv, {annulus::entity_service<Seats>("seats")});
///   }
///
/// Annulus guarantees that:
///  - The commands and timers of an entity take effect one at a time, in one order on all replicas.
///  - A command takes effect completely or not at all, also if it names several entities.
///  - No client sees a reply, an event or a count of a command before the cluster has decided it.
///
/// Your methods must in turn:
///  - Keep all state in the Context, and none in members or static variables.
///  - Be deterministic. Take time and random numbers from the Context. Let no result, and no text
///    of an exception, depend on an address or on the order of an unordered container.
///  - Have no other effects. Several threads call them at once, and one command may be executed
///    many times: on each replica, after a wrong guess of the order, and during recovery.
///  - Return soon, because other entities wait for the same thread.
class EntityService {
 public:
  class Target;
  class Context;
  template <typename Key, typename Value>
  using Map = EntityMap<Key, Value>;
  /// Write `return "text";`, `return CommandStatus::kNotFound;` or `return {status, "why"};`.
  using Reply = StateMachine::Reply;
  /// A time on the cluster's clock, in milliseconds since 1970 (UTC).
  using Time = std::chrono::sys_time<std::chrono::milliseconds>;

  // A command that exceeds one of these limits gets CommandStatus::kTooLarge, and changes nothing.

  /// The size of a command, a reply, or a key together with its value.
  static constexpr std::size_t kMessageBytesMax = std::size_t{1} << 20U;
  /// The size of an event.
  static constexpr std::size_t kEventBytesMax = 32'768;
  /// The size of the name of an entity or a map.
  static constexpr std::size_t kNameBytesMax = 255;
  /// The number of entities that one command names.
  static constexpr std::size_t kEntitiesMax = 64;
  /// The number of maps that one command or timer uses in one entity.
  static constexpr std::size_t kMapsMax = 256;
  /// How much a command or timer adds to the state, less what it removes. A command may add twice
  /// its own size on top, and more with Target::allow_growth(). A timer may add 16 MiB on top.
  static constexpr std::uint32_t kGrowthBytesMax = 8 * 1'024;

  virtual ~EntityService() = default;

  /// Says which entities a command uses, and whether it changes them. Clients and replicas call it
  /// to route the command, so it should be quick, and it must expect any bytes. If it throws, the
  /// client gets CommandStatus::kMalformed with the exception's text.
  ///
  /// All versions of your program must return the same target for the same bytes. So find the
  /// entity in a way that also suits future commands, and let execute() refuse the unknown ones.
  virtual Target target(std::string_view command) const = 0;

  /// Executes a command. `context` belongs to the first entity of its target.
  ///
  /// The command's changes, timers, events and counts stay if the reply has the status kOk. To undo
  /// them, return kRefused, kNotFound, kMalformed, kTooLarge, kWrongType or kFailed, or throw. To
  /// refuse a command and keep them, call Context::keep_changes().
  ///
  /// An exception becomes kFailed with its text. Only std::bad_alloc stops the replica instead,
  /// because other replicas may have had the memory.
  ///
  /// A command that would take the service beyond its `memory_mb` is undone, and gets kNoSpace.
  /// Timers, and commands that shrink their maps, may use some headroom above that limit.
  virtual Reply execute(Context& context, std::string_view command) const = 0;

  /// Handles a timer of Context::set_timer(). It can use only the timer's own entity. If it throws
  /// or exceeds a limit, its changes are undone and the timer is parked. A parked timer holds up no
  /// write and no other timer. It is tried again every 1 to 16 seconds, until it succeeds or is
  /// canceled or replaced. Meanwhile `annulus cluster status --check` fails.
  virtual void on_timer(Context& /*context*/, std::uint64_t /*id*/) const {}
};

/// The entities that a command uses. An entity needs no creation: it starts empty, and its name is
/// any bytes.
///
/// `annulus cluster split` spreads entities over groups of servers. A command whose entities are in
/// different groups gets CommandStatus::kOtherPartition. Names with the same part in braces, such
/// as "{eu}ada" and "{eu}bob", always share a group, and also a worker thread.
class EntityService::Target {
 public:
  /// The command may change the entity.
  static Target write(std::string_view entity) { return {entity, true}; }
  /// The command only reads, so one replica can answer it. It fails if it tries to change anything.
  static Target read(std::string_view entity) { return {entity, false}; }

  /// Names a further entity: `return Target::write(payer).add(payee);`.
  Target& add(std::string_view entity) {
    if (all_.empty()) all_.push_back(first_);
    all_.emplace_back(entity);
    return *this;
  }
  /// Lets the command add `bytes` more than kGrowthBytesMax, up to 16 MiB more. Replicas then route
  /// it in place of its client, which is slower.
  Target& allow_growth(std::uint32_t bytes) {
    extra_growth_ = bytes;
    return *this;
  }

  std::span<const std::string> entities() const {
    return all_.empty() ? std::span(&first_, 1) : std::span(all_);
  }
  bool writes() const { return writes_; }
  std::uint32_t extra_growth() const { return extra_growth_; }

 private:
  Target(std::string_view entity, bool writes) : first_(entity), writes_(writes) {}

  std::string first_;
  std::vector<std::string> all_;  // It stays empty for one entity, which saves an allocation.
  bool writes_;
  std::uint32_t extra_growth_ = 0;
};

/// One entity, as a command or timer sees it. A context and its maps are valid until execute() or
/// on_timer() returns. A call that breaks a rule throws, and the command then fails with an
/// explanation, even if you catch the exception.
///
/// An entity without entries and timers takes no memory, unless it has used next_id(), random() or
/// events. It then keeps a small record for good, so that its numbers never repeat.
class EntityService::Context {
 public:
  /// How many events an entity keeps unless you call keep_events().
  static constexpr std::uint32_t kEventsKept = 10'000;

  explicit Context(entity::OpenEntity& open) : open_(open) {}
  Context(const Context&) = delete;
  Context& operator=(const Context&) = delete;

  /// The name of this entity.
  std::string_view name() const;
  /// The context of another entity, which target() must have named.
  Context& other(std::string_view entity);

  /// The entity's ordered map of this name, which is empty at first. Always use one name with the
  /// same types. entity_map.h lists the possible types.
  template <typename Key, typename Value>
  Map<Key, Value> map(std::string_view map_name) {
    return Map<Key, Value>(byte_map(map_name, entity::map_shape<Key, Value>()));
  }
  /// Deletes the entity's maps, timers, events and consumers, and resets keep_events(). The entity
  /// and its maps can be used again at once. No id or number of an event repeats, and a cursor into
  /// the deleted events gets an error. It takes linear time.
  void erase_entity();
  /// Lets all changes of this command stay, also those of other entities and later ones, if it
  /// returns kRefused, kNotFound, kMalformed or kWrongType. Any other status, an exception or an
  /// exceeded limit still undoes them. It needs feature level 7.
  void keep_changes();
  /// Returns 1, 2, 3 and so on, separately for each entity. It counts as a change.
  std::uint64_t next_id();
  /// Returns 64 pseudorandom bits, the same on all replicas. They are predictable, so make no
  /// secrets from them. Two reads may get the same numbers.
  std::uint64_t random();

  /// The version of your service that is active at this command's place in the order. Make every
  /// change of behavior depend on it, because recovery executes old commands again, each under its
  /// own version. `annulus cluster upgrade` raises it once all replicas have the new program.
  std::uint16_t version() const;

  /// The cluster's clock. It advances in ticks, and never during a command. Only an operator's
  /// repair of a wrong clock steps it back. Until a new cluster has had its first tick, a command
  /// that asks gets CommandStatus::kTryAgain.
  Time now() const;
  /// Has on_timer() called with `id` once now() has reached `when`, and at the next tick at the
  /// earliest. It replaces the entity's timer with that id, if there is one.
  ///
  /// A timer takes effect exactly once, also across crashes. An entity's due timers run by time and
  /// then by id, and before its next write. Reads run no timers, so a read may see what is about
  /// to expire. A write gets kTooLarge while its entity's due timers would add more than 1 MiB.
  /// Only a write that shrinks the state passes timers that wait for memory, and others get
  /// kNoSpace or kTooLarge.
  void set_timer(std::uint64_t id, Time when);
  /// Returns false if the entity has no such timer. A parked timer can be canceled too.
  bool cancel_timer(std::uint64_t id);

  /// Appends an event to the entity's log, and returns its number, which counts from 1. Subscribers
  /// get each event once and in order, also across a failover. One that falls behind by more than
  /// the log keeps gets an error.
  std::uint64_t emit(std::string_view event);
  /// Sets how many of its latest events this entity keeps. It also keeps those that the consumer of
  /// an EventFollower has not acknowledged. They count towards `memory_mb`.
  void keep_events(std::uint32_t count);

  /// Adds to a counter in each replica's metrics. It counts as a change. A name has up to 48
  /// lower-case letters, digits and underscores. Names beyond the first 64 are counted as "other".
  void count(std::string_view counter, std::uint64_t amount = 1);

 private:
  entity::ByteMap byte_map(std::string_view map_name, const std::string& shape);

  entity::OpenEntity& open_;
};

}  // namespace annulus::statemachine
