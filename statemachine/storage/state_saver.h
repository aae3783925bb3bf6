// Copies a replica's state part by part, while commands are executed in between: first all that
// does not belong to a key class of a service that can be copied by class, then one such class
// after another, and at last what commands were answered meanwhile. For the replica's own disk each
// part takes the place of the last one; another replica gets the first one, its directory, and
// fetches the classes by itself (range_recovery.h).
//
// Whoever takes over the state executes again what came after the first part, on the classes that
// have not seen it. So each command has to be one that can be executed on some of its classes, or
// has them all on one side. Where one is not, and where it could not be told any more for which
// commands there was room, the copy is given up: the next one is made while execution stands still.
//
// Part of the worker.
#pragma once

#include <cstdint>
#include <optional>
#include <vector>

#include "consensus/part_exchange.h"
#include "dataplane/defect.h"
#include "statemachine/on_demand.h"
#include "statemachine/storage/state_image.h"

namespace annulus::statemachine {

class StateSaver {
 public:
  /// Part by part. step() is called while one is wanted.
  StateSaver(const StateParts& parts, consensus::PartExchange& exchange)
      : parts_(parts),
        memory_(exchange),
        exchange_(&exchange),
        copy_(exchange.copy()),
        still_(exchange.still()) {}
  /// One copy, with its hash: of all if `still`, otherwise the directory.
  StateSaver(const StateParts& parts, consensus::CopyMemory& copy, bool still)
      : parts_(parts), memory_(copy), still_(still) {}

  /// Whether step() copies, and so everything that was begun has to be executed before.
  bool copies() const;
  /// Does some of the next part: touches or copies so many bytes, or copies a whole class.
  /// `executed`: the last instance.
  struct Bytes {
    std::uint64_t touched = 0;
    std::uint64_t copied = 0;
  };
  void step(consensus::Instance executed, const Bytes& bytes, Nanos now);
  /// Whether nothing may be executed until the next step.
  bool stands_still() const { return still_since_.has_value() && !DEFECT(kImageTorn); }
  /// While a part is wanted: it is one of a later copy.
  bool outdated() const { return copy_ != exchange_->copy(); }
  /// The one copy is whole.
  bool done() const { return stage_ == Stage::kDone; }

  /// A command that changes state is about to be executed, by itself or as a part of another.
  void note(const AtomicCommand& command, bool part = false);
  /// The state is to be replaced, or cannot be copied.
  void give_up() { given_up_ = true; }
  bool given_up() const { return given_up_; }
  /// Whether execution was to stand still anyway.
  bool still() const { return still_; }
  /// How long it did.
  Nanos stood_still() const { return stood_still_; }

 private:
  enum class Stage : std::uint8_t { kFirst, kClasses, kAnswers, kHash, kDone };
  struct Domain {
    std::uint8_t service = 0;
    OwnedService* owned = nullptr;
    OnDemandState* state = nullptr;
    std::uint64_t refusals = 0;  // when it began
    std::uint32_t segments = 0;  // copied
  };

  void begin_copier();
  void copy(consensus::Instance executed, const Bytes& bytes, Nanos now);
  void end_first();
  void end_answers();
  void copy_class(consensus::Instance executed);
  bool copied(std::size_t domain, std::uint32_t key_class) const {
    return domain < domain_ || (domain == domain_ && key_class < key_class_);
  }
  std::uint64_t needed() const;
  std::uint64_t state_bytes() const;
  void end_directory();
  void end(const consensus::StatePart& part);

  const StateParts parts_;
  consensus::CopyMemory& memory_;
  consensus::PartExchange* const exchange_ = nullptr;  // null: all goes into one copy
  const std::uint64_t copy_ = 0;                       // of the exchange
  const bool still_;
  std::optional<StateCopier> copier_;  // of the first part, or the last
  consensus::Instance position_{};     // of that
  std::optional<Nanos> still_since_;
  Nanos stood_still_ = 0;
  Stage stage_ = Stage::kFirst;
  bool given_up_ = false;
  std::vector<Domain> domains_;  // services that are copied by class
  std::size_t domain_ = 0;       // the class that comes next
  std::uint32_t key_class_ = 0;
  std::uint64_t hashed_ = 0;
  std::vector<std::uint32_t> classes_;  // of a command
};

}  // namespace annulus::statemachine
