// Decides for each command of a batch whether it is executed, repeated from the cache or refused,
// and fills descriptors with the result. This is the slow path for the batches that the sequencer
// cannot take by their index: those with duplicates, gaps or the engine's own commands, those
// without an index, and queries. The sequencer's core owns it.
#pragma once

#include <cstdint>
#include <span>
#include <vector>

#include "statemachine/batch/stream_mask.h"
#include "statemachine/execution/sequencer/command_placer.h"
#include "statemachine/execution/sequencer/credit_gate.h"
#include "statemachine/execution/sequencer/settings_enforcer.h"
#include "statemachine/execution/sequencer/system_commands.h"

namespace annulus::statemachine {

class BatchClassifier {
 public:
  enum class Purpose : std::uint8_t {
    kOrdered,
    kReads,             // that need no place in the order
    kQueryOfSequenced,  // for the replies to a value that this replica is known to have sequenced
    kQuery,             // for the replies to any other value
  };
  struct Job {
    Purpose purpose{};
    consensus::Instance activity{};  // as in SessionDirectory
    bool is_positioned = false;      // The batch has positioned reads.
  };

  BatchClassifier(ExecutionContext& context, CommandPlacer& placer, SettingsEnforcer& enforcer,
                  CreditGate& credit, SystemCommands& system, WorkerCounters& counters);

  /// Whether a batch with this mask must come here, however good its index is.
  bool is_needed_for(consensus::PartitionMask mask) const {
    return is_refused(mask) || has_other_tag_rules(mask) || state_.fence.is_up();
  }
  /// Returns false if the batch is malformed. Its bytes must stay valid until done().
  bool begin(std::span<const std::byte> batch, consensus::PartitionMask mask, const Job& job);
  /// For a batch of `count` commands that cannot be unpacked. Each is answered kMalformed.
  bool begin_unreadable(std::uint32_t count);

  /// Whether the batch has a read that is not replayed. It may be called only while done().
  bool has_reads_to_pass_over(std::span<const std::byte> batch);

  bool done() const { return next_ == count_; }
  /// Whether the next command needs all workers to be idle.
  bool is_at_barrier() const {
    return !done() && job_.purpose == Purpose::kOrdered && system_.is_barrier(commands_[next_]);
  }
  bool can_pass_barrier() const { return system_.can_pass(commands_[next_]); }

  /// Classifies the next barrier, or all commands before it. The descriptor has its batch,
  /// recipient and `replying` already.
  void fill(Descriptor& descriptor);

 private:
  struct Restrictions {
    bool is_refused = false;
    bool has_other_tag_rules = false;
    /// No command of a service is executed, because the client would wait for the wrong groups, or
    /// because a fence is up.
    bool is_skipped = false;
    bool needs_credit = false;
  };

  /// A cluster that was split into slices refuses a client of an earlier release, because that
  /// would take the answer of one group for that of all.
  bool is_refused(consensus::PartitionMask mask) const {
    return context_.options.has_slices && context_.has_other_groups() && !is_stream_mask(mask);
  }
  bool has_other_tag_rules(consensus::PartitionMask mask) const {
    return is_stream_mask(mask) && tag_rules_version_of(mask) != state_.tag_rules.version;
  }
  void send_tag_rules();
  void classify_skipped(const Command& command);
  void classify_ordered(const Command& command);
  void classify_system(const Command& command);
  void classify_read(const Command& command);
  void classify_long(const Command& command);
  void classify_queried(const Command& command);
  CreditGate::Verdict ask_for_credit(const CommandHeader& header, const AtomicCommand& write);
  bool admit(const Command& command, CreditGate::Verdict credit);
  bool admit(const Command& command);
  void note_named_write(const CommandHeader& write);
  void repeat(const Command& command);
  void answer(Outcome outcome, std::uint8_t partitions = 0);
  void answer_and_cache(const CommandHeader& header, Outcome outcome);
  void refuse(CommandStatus status, WorkerCounter counter);
  const BatchHeader& batch_header() const {
    return *reinterpret_cast<const BatchHeader*>(descriptor_->batch.data());
  }

  const ExecutionContext& context_;
  EngineState& state_;
  CommandPlacer& placer_;
  SettingsEnforcer& enforcer_;
  CreditGate& credit_;
  SystemCommands& system_;
  WorkerCounters& counters_;
  Job job_;
  Restrictions restrictions_;
  std::vector<Command> commands_;
  std::uint32_t count_ = 0;
  std::uint32_t next_ = 0;
  std::uint32_t next_offset_ = 0;
  bool has_writes_ = false;
  bool is_sent_again_ = false;        // The client has been asked to, because a write lacks credit.
  Descriptor* descriptor_ = nullptr;  // being filled
};

}  // namespace annulus::statemachine
