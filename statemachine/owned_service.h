// What a service implements beyond Service so that several workers execute its commands at a time.
// Each worker owns a range of the service's key classes, and only it touches them. A command that
// touches the classes of several workers is either divided among them, or executed by one of them
// while the others wait. Workers that own none of its classes go on.
#pragma once

#include <algorithm>
#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "statemachine/service.h"

namespace annulus::statemachine {

/// Where a command belongs. What is no command of the service touches nothing: class 0.
struct Route {
  std::uint32_t first_class = 0;  // the closed interval of key classes that it reads and writes
  std::uint32_t last_class = 0;
  /// By how much it may shrink room(), at most.
  std::uint32_t growth = 0;
  /// It may write to Replies::outputs().
  bool has_outputs = false;
};

/// A closed interval of key classes.
struct KeyClasses {
  std::uint32_t first = 0;
  std::uint32_t last = ~0u;
  bool has(std::uint32_t key_class) const { return first <= key_class && key_class <= last; }
  bool has(const KeyClasses& other) const { return first <= other.first && other.last <= last; }
};

/// What a worker answered to its part of a command.
struct PartAnswer {
  KeyClasses classes;
  CommandStatus status{};
  std::span<const std::byte> bytes;
};

/// See OwnedService::make_costly_inverse(). Each value is an amount of state in bytes.
enum class InverseCost : std::uint32_t { kModerate = 16U << 20U, kHigh = 256U << 20U };

/// See OwnedService::guess_route().
struct RouteGuess {
  /// Commands that behave alike have the same number, such as all calls of one script. The engine
  /// stops trying the guesses of a kind that often escapes.
  std::uint64_t kind = 0;
  /// So much of room() is set aside for the command.
  std::uint32_t growth = 0;
};

/// See OwnedService::bound_of().
struct CommandBound {
  /// By how much it may shrink room(), at most. It is an estimate unless `is_bounded`.
  std::uint64_t growth = 0;
  bool writes = false;
  /// It may take the state beyond its limit. Only built-in services allow that.
  bool uses_headroom = false;
  /// Its bytes limit its growth, its work and its reply.
  bool is_bounded = true;
  /// If it is not empty, `growth` is a size to which the command may extend this key of `space`.
  /// Bounded commands that extend the same key then grow by at most the largest of their sizes.
  std::string_view extended_key = {};
  std::uint8_t space = 0;
};

class ClassStorage;
class CombinationObserver;
class EntityCounters;
class OnDemandState;
class OutputReceiver;
class TaggedService;

class OwnedService : public Service {
 public:
  /// Fills `routes`, one for each command. It agrees with footprint(). Both depend on the command
  /// alone, and several threads may call them while commands are executed.
  virtual void route(std::span<const Command> commands, std::span<Route> routes) const = 0;
  /// For a command whose route spans several key classes: appends those that it really touches, in
  /// any order and with repetitions. Returns false if it may touch every class of its route. The
  /// same rules apply as to route().
  virtual bool list_classes(const Command& /*command*/,
                            std::vector<std::uint32_t>& /*classes*/) const {
    return false;
  }

  /// A client routes a command only if its growth is at most twice its size, plus 64 bytes, plus
  /// this. The engine sets that much of room() aside for each such command. It must never change.
  virtual std::uint32_t growth_allowance() const { return 0; }

  /// How many workers there are from now on: each may need memory of its own to work in. Called
  /// while nothing is executed.
  virtual void set_owners(std::uint32_t owners) = 0;

  /// As execute(), by worker `owner` (below what set_owners() said), while others execute commands
  /// of other key classes. room() has been found enough for all that is being executed, so the
  /// limit is not looked at.
  virtual void execute_owned(std::uint32_t owner, std::span<const Command> commands,
                             Replies& replies) = 0;

  /// By how many bytes the state may grow before execute() answers kNoSpace. Called while nothing
  /// is executed. Follows from the state's content alone, so that it is the same on all replicas.
  virtual std::uint64_t room() const = 0;
  /// For a service that frees removed state later: how much of room() that state still occupies. It
  /// may differ between replicas. Workers run in parallel only while their growth fits into the
  /// rest of room(). Otherwise execute() is called, which should free at least as much as its
  /// commands add.
  virtual std::uint64_t unfreed_bytes() const { return 0; }

  /// Whether a command that touches what several workers own can be executed by each of them for
  /// its own classes, at any time after what came before there. Pure.
  virtual bool divides(const Command& /*command*/) const { return false; }
  /// As execute_owned(), of such a command, as if there were no other keys than those of `classes`.
  virtual void execute_part(std::uint32_t /*owner*/, const Command& /*command*/,
                            const KeyClasses& /*classes*/, Replies& /*replies*/) {}
  /// Answers such a command as execute() would. `parts`: by class, ascending. Pure.
  virtual void merge(const Command& /*command*/, std::span<const PartAnswer> /*parts*/,
                     Replies& /*replies*/) const {}
  /// For such a command that only reads: whether its answer has a limit that one part can reach.
  /// Its parts are then executed one after the other, until ends_answer(). Pure.
  virtual bool has_limited_answer(const Command& /*command*/) const { return false; }
  /// Whether no later part can change what merge() answers. Later parts are then left out. If this
  /// is the first part, it is the answer. Pure.
  virtual bool ends_answer(const Command& /*command*/, const PartAnswer& /*part*/) const {
    return false;
  }

  // A worker may execute a command before it is decided, and take it back. The parts of an atomic
  // group with make_all_or_nothing() are taken back in the same way if one of them meets a limit.
  /// Called by `owner` just before it executes a command that writes. Appends to `inverse` a
  /// command that restores what `command` may change, and returns true. It may go on appending
  /// while it executes that command. Returns false, with nothing appended, if there is no inverse;
  /// the command then waits for its decision. For a service with a class_storage(), the result and
  /// the size of the inverse must follow from the command and the state.
  virtual bool make_inverse(std::uint32_t /*owner*/, const Command& /*command*/,
                            std::vector<std::byte>& /*inverse*/) {
    return false;
  }
  /// Is called for a part of an atomic group that make_inverse() has declined. It works in the same
  /// way, but may copy about as much of the state as `cost` says. The group asks for kHigh only if
  /// it would otherwise be refused, because a later part has no bound_of().
  virtual bool make_costly_inverse(std::uint32_t /*owner*/, const Command& /*command*/,
                                   InverseCost /*cost*/, std::vector<std::byte>& /*inverse*/) {
    return false;
  }
  /// Executes an inverse that make_inverse() gave to the same owner. Inverses are applied in the
  /// reverse order of their commands. It cannot be refused, and afterwards the hashes, room() and
  /// all later replies are as if the command had never been executed.
  virtual void apply_inverse(std::uint32_t /*owner*/, std::span<const std::byte> /*inverse*/) {}
  /// Is called in place of apply_inverse() when the command stays, so that the service can free
  /// what it has kept for the inverse.
  virtual void release_inverse(std::uint32_t /*owner*/, std::span<const std::byte> /*inverse*/) {}

  // A command that may touch many key classes, but usually touches a few known ones, can run beside
  // other workers on a guess. Its results must be the same with the guess as without it.

  /// For a command whose route spans several key classes: appends those that it will probably stay
  /// within, and returns a guess. It is pure, like route(). A write also needs make_inverse().
  virtual std::optional<RouteGuess> guess_route(const Command& /*command*/,
                                                std::vector<std::uint32_t>& /*classes*/) const {
    return std::nullopt;
  }
  /// Takes the place of execute_owned() for such a command, and for all parts of an atomic group
  /// that has one. A guessed command may touch only `classes`, which include the guessed ones, and
  /// grow only by its guess. Before it would do more, it must escape: stop, and return false, with
  /// or without a reply. The engine then undoes it and all later commands, and calls execute().
  virtual bool execute_guessed(std::uint32_t owner, const Command& command,
                               std::span<const KeyClasses> /*classes*/, Replies& replies) {
    execute_owned(owner, {&command, 1}, replies);
    return true;
  }
  /// Tells operators which command has made all workers wait. The text is short and printable, and
  /// has no keys or values. It is pure, and the body may be malformed.
  virtual std::string name_of_command(std::span<const std::byte> /*body*/) const { return {}; }

  // For clusters whose state is divided among replicas (partition_map.h).
  /// From now on its state has keys of these classes only. A command is executed for these, if
  /// spreads() says so; one that needs others is answered kOtherPartition, and changes nothing.
  /// Called first while it is empty, then whenever nothing is executed: it removes what it has of
  /// other classes. False: its state cannot be divided.
  virtual bool hold(const KeyClasses& /*classes*/) { return false; }
  /// From feature level 5 on, this precedes the hold() of a split, at the same instance on every
  /// replica. Unlike hold(), it is never called for a state that is being loaded. The service may
  /// copy what every group needs into the `kept` classes, and returns true if it has changed any.
  virtual bool prepare_split(const KeyClasses& /*kept*/) { return false; }
  /// The key classes that one who executes the command alone has to hold. Pure, once hold() was
  /// called.
  virtual KeyClasses needs(const Command& command) const;
  /// Whether several can execute it, each for what it holds. merge() puts their answers together.
  /// Pure.
  virtual bool spreads(const Command& command) const { return divides(command); }
  /// Groups admit a write to several of them by these bounds. A transaction that writes in several
  /// groups is refused if one of its commands has none. Pure.
  virtual CommandBound bound_of(const Command& command) const;
  /// Whether the command takes a few microseconds in any state. A native client then sends it at
  /// once, also while it holds back the service's costly commands. Pure.
  virtual bool takes_constant_time(const Command& /*command*/) const { return false; }

  /// Is called before any command is routed, in a cluster with `hash_tags` and one partition. The
  /// key-value store then puts keys with the same tag into one class.
  virtual void use_hash_tags() {}
  /// Not null if tag rules apply to its keys. Only the key-value store has them.
  virtual TaggedService* tagged() { return nullptr; }

  /// Not null if its key classes are stored and loaded one by one (class_storage.h).
  virtual ClassStorage* class_storage() { return nullptr; }

  /// Itself, if earlier releases wrote its checkpoints one key class at a time (on_demand.h).
  virtual OnDemandState* on_demand() { return nullptr; }

  /// Not null if its commands can have outputs. Only built-in services have that.
  virtual const OutputReceiver* output_receiver() const { return nullptr; }
  /// Not null if it notes which keys are combined. Only built-in services do that.
  virtual CombinationObserver* combination_observer() { return nullptr; }
  /// Not null exactly if it runs an EntityService. Any thread may call this and read the counters.
  virtual const EntityCounters* entity_counters() const { return nullptr; }

  OwnedService* owned() final { return this; }
};

inline KeyClasses OwnedService::needs(const Command& command) const {
  Route its;
  route({&command, 1}, {&its, 1});
  return {its.first_class, its.last_class};
}

inline CommandBound OwnedService::bound_of(const Command& command) const {
  Route its;
  route({&command, 1}, {&its, 1});
  Footprint accesses;
  footprint(command.body, accesses);
  return {.growth = its.growth, .writes = std::ranges::any_of(accesses.accesses(), &Access::write)};
}

}  // namespace annulus::statemachine
