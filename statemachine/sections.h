// What is executed by several workers at a time: stretches of the order, each given to a
// parallelizer, and collected in order. Belongs to the first worker, and is its core's.
#pragma once

#include <array>
#include <cstdint>
#include <memory>
#include <span>
#include <vector>

#include "dataplane/defect.h"
#include "statemachine/execution/parallelizer.h"
#include "statemachine/execution/reply_memory.h"
#include "statemachine/section.h"

namespace annulus::statemachine {

class Sections {
 public:
  static constexpr std::uint32_t kSeveral = ~0u;

  /// `workers`: up to kWorkersMax, the first included. They keep in `sessions` what they answer.
  /// `memory` has Section::kOpenMax pieces for replies of `reply_bytes_max`.
  Sections(std::unique_ptr<Parallelizer> parallelizer, std::uint32_t workers,
           std::uint32_t reply_bytes_max, const std::vector<Service*>& services,
           SessionTable& sessions, ReplyMemory& memory);
  Sections(const Sections&) = delete;
  Sections& operator=(const Sections&) = delete;

  /// The other workers, to be polled by cores of their own.
  std::vector<dataplane::Stage*> executors() { return parallelizer_->executors(); }

  /// Null: one worker executes this service's commands.
  Domain* domain(std::uint8_t service) {
    return service < domains_.size() ? domains_[service].get() : nullptr;
  }
  /// The worker that owns all that the route touches. kSeveral: the command can only be executed
  /// while no other is, for it touches what several own, or the whole state, and so what the
  /// service keeps for each worker.
  static std::uint32_t owner(const Domain& domain, const Route& route) {
    const Ownership& ownership = domain.ownership;
    const std::uint32_t first = ownership.owner_of(route.first_class);
    if (route.first_class == route.last_class || DEFECT(kRangesNotAwaited)) return first;
    const bool whole = route.first_class == 0 && route.last_class + 1 == ownership.key_classes();
    return ownership.owner_of(route.last_class) == first && !whole ? first : kSeveral;
  }
  /// The state was changed otherwise.
  void forget_room();

  bool empty() const { return first_ == next_; }
  /// An empty section, or null while there is none; the same until execute().
  Section* draft();
  /// Has the draft's commands executed, out of the batch they are in.
  void execute(Domain& domain, std::span<const Command> batch);
  /// The oldest, once it is executed; else null.
  Section* executed();
  /// Makes room for another. Its answers were handed on.
  void drop();
  std::uint64_t runs() const { return parallelizer_->runs(); }
  std::uint64_t moves() const { return parallelizer_->moves(); }
  /// How many commands a section should have: fewer where replies are long.
  std::uint32_t commands_max() const { return commands_max_; }
  /// Whether each worker may execute its part of a command that several have to do with.
  bool divides(const Domain& domain, const Command& command) const {
    return parallelizer_->owners() > 1 && domain.service->divides(command);
  }
  /// How many such commands a section may have.
  std::uint32_t divided_max() const { return Section::kCommandsMax / parallelizer_->owners(); }
  /// Sections handed out, and collected, ever.
  std::uint64_t steps() const { return first_ + next_; }

 private:
  Section& at(std::uint64_t number) { return sections_[(number - base_) % Section::kOpenMax]; }

  const std::unique_ptr<Parallelizer> parallelizer_;
  Domains domains_;
  std::uint32_t commands_max_ = Section::kCommandsMax;
  ReplyMemory& memory_;
  std::array<Section, Section::kOpenMax> sections_;
  std::uint64_t base_ = 0;  // number of the one that got the first place
  std::uint64_t first_ = 0;
  std::uint64_t next_ = 0;
};

}  // namespace annulus::statemachine
