// Routes the commands whose class no index declares: it finds their classes, the workers that own
// these, and how much they may let the state grow. The sequencer's core owns it.
#pragma once

#include <cstdint>
#include <span>
#include <vector>

#include "statemachine/batch/stream_mask.h"
#include "statemachine/execution/execution_context.h"
#include "statemachine/execution/worker_counters.h"

namespace annulus::statemachine {

class CommandPlacer {
 public:
  CommandPlacer(ExecutionContext& context, WorkerCounters& counters)
      : context_(context), counters_(counters), router_(context.make_router()) {}

  Router& router() { return router_; }
  /// Says whether the following commands may be placed by OwnedService::guess_route().
  void allow_guesses(bool allowed) { may_guess_ = allowed; }
  /// Says whether the following commands may run on a partial state (load_support.h).
  void allow_partial_state(bool allowed) { is_state_partial_ = allowed; }
  /// Says whether the following commands are skipped if they need only other groups of replicas.
  void skip_other_groups(bool skips) { skips_other_groups_ = skips; }
  bool skips_other_groups() const { return skips_other_groups_; }
  /// Whether this group of replicas holds everything that the command needs.
  bool holds_all_of(const Command& command) const {
    return contains(context_.held_partitions(), partitions_of(command));
  }
  /// Whether it is a command of a known service or an atomic group, with valid flags.
  bool is_placeable(const Command& command) const;

  // These need the descriptor to have its own entry and a verdict for the command.
  /// Has the command executed. Returns false, with nothing done, for a read that would write.
  bool place(Descriptor& descriptor, std::uint32_t index, const Command& command,
             bool is_credited = false);
  /// Has a long command executed. `gathered` is its body, which the descriptor owns.
  void place_long(Descriptor& descriptor, std::uint32_t index, const CommandHeader& header,
                  const AtomicCommand& gathered, bool is_credited);
  /// Has the cached answer of a write sent.
  void place_repeat(Descriptor& descriptor, std::uint32_t index, const Command& command);

  /// Whether the client has hashed the keys differently: with another setting for hash tags, or
  /// without the tag rules, which only a client with a stream mask learns.
  bool has_other_classes(const BatchIndex& index, consensus::PartitionMask mask) const {
    return index.footer.has_hash_tags() != context_.options.hash_tags ||
           (!context_.state.tag_rules.bytes.empty() && !is_stream_mask(mask));
  }
  /// Places what the client's index leaves undeclared, or everything if it has other classes. An
  /// invalid command stays as it is, and the first worker refuses it.
  void complete_index(Descriptor& descriptor, const BatchIndex& index,
                      consensus::PartitionMask mask) {
    const bool ignores_classes = has_other_classes(index, mask);
    if (ignores_classes || index.footer.has_undeclared() || skips_other_groups_) {
      place_undeclared(descriptor, ignores_classes);
    }
  }

 private:
  /// The classes of a command's parts.
  struct Reach {
    ClassId home = kSystemClass;
    ClassId first = kSystemClass;
    ClassId last = kSystemClass;
    std::span<const AtomicCommand> parts;
    Growth growth;
    std::uint8_t partial_service = 0;  // as in SharedCommand
  };

  consensus::PartitionMask partitions_of(const Command& command) const {
    return context_.layout.needs(command.header->service, command.body).partitions;
  }
  void place_undeclared(Descriptor& descriptor, bool ignores_classes);
  bool place_here(Descriptor& descriptor, std::uint32_t index, const Command& command,
                  bool is_credited = false);
  void skip_declared(Descriptor& descriptor) const;
  Reach reach_of(const AtomicCommand& command);
  bool runs_on_partial_state(const AtomicCommand& part, Reach& reach) const;
  bool is_tick(const SharedCommand& command) const;
  void share(Descriptor& descriptor, SharedCommand shared, Reach& reach);
  bool guess(std::size_t part, SharedCommand& shared, Reach& reach);
  void count_guess(Descriptor& descriptor, SharedCommand& shared);
  std::uint64_t owners_of_listed(std::uint8_t service) const;
  std::uint64_t owners_of(const AtomicCommand& part, const Route& route, bool reads);

  ExecutionContext& context_;
  WorkerCounters& counters_;
  Router router_;
  bool may_guess_ = false;
  bool is_state_partial_ = false;
  bool skips_other_groups_ = false;
  std::vector<Route> routes_;  // of the last Reach's parts
  std::vector<std::uint32_t> classes_;
};

}  // namespace annulus::statemachine
