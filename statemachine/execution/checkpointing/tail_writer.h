// Appends what one worker has executed to the tails of the units that it changed. A tail must be
// enough to rebuild its unit alone, so a write that spans key classes is recorded as its effects.
// A class gets a new image instead if that is smaller (tail_review.h), or if effects exceed the
// cut's allowance. The caller must be allowed to touch the classes. The worker's core owns it.
#pragma once

#include <cstdint>
#include <span>

#include "statemachine/execution/checkpointing/held_changes.h"
#include "statemachine/execution/execution_context.h"
#include "statemachine/storage/records.h"

namespace annulus::statemachine {

class TailWriter final : private EffectSink {
 public:
  TailWriter(ExecutionContext& context, std::uint32_t worker);

  /// The following records belong to this descriptor, which must be decided by then.
  void select(const Descriptor& descriptor) {
    descriptor_ = &descriptor;
    cut_ = descriptor.cut;
  }
  /// The other methods may be called only if this is true.
  bool is_recording() const { return cut_ != nullptr; }

  /// Records a write that touches only `home`. Returns false if it was refused, in which case its
  /// answer is still to be recorded.
  bool add_command(ClassId home, const Command& command, CommandStatus status) {
    // A class that gets an image instead only has the size of its records counted.
    TailPiece& piece = cut_->pieces[link_.units.unit_of(home)];
    const std::size_t bytes =
        sizeof(RecordHead) + sizeof(CommandHeader) + (command.body.size() + 7) / 8 * 8;
    const bool is_only_counted = status == CommandStatus::kOk &&
                                 link_.units.storage(service_of(home)) != nullptr &&
                                 piece.is_incomplete && piece.bytes + bytes <= piece.review_at &&
                                 unreported_bytes_ + bytes < kBytesPerReport;
    if (!is_only_counted) return record_command(home, command, status);
    piece.bytes += bytes;
    unreported_bytes_ += bytes;
    return true;
  }
  void add_answer(ClassId home, const CachedAnswer& answer, const std::byte* reply);
  /// Records the changes of any write, but not its answer. `part` is null unless the write was
  /// executed for some classes only.
  void add_changes(std::uint8_t service, const Command& command, CommandStatus status,
                   const KeyClasses* part);
  /// These two do what add_changes() does, for a tentative write that was not refused: the first
  /// right after the write, and the second at its commit.
  void hold_changes(std::uint8_t service, const Command& command, CommandStatus status,
                    HeldChanges& held);
  void add_held(const HeldChanges& held, std::size_t index);
  /// The changes of a recorded write were taken back, so its classes get images instead.
  void retract(const AtomicCommand& write);

 private:
  /// All workers add to one counter, so each does that only after so many bytes.
  static constexpr std::size_t kBytesPerReport = 64U << 10U;

  bool record_command(ClassId home, const Command& command, CommandStatus status);
  std::span<std::byte> add(std::uint32_t key_class, std::uint32_t bytes) override;
  bool copy_instead(std::uint32_t key_class) override;
  bool add_write(std::uint32_t key_class, std::span<const std::byte> body) override;
  bool charge_effect(std::uint32_t key_class, std::size_t bytes);
  void add_effects(std::uint8_t service, const Command& command, CommandStatus status,
                   const KeyClasses& classes);
  bool charge(ClassId id, std::uint64_t bytes);
  bool is_refused(std::uint8_t service, CommandStatus status) const;
  void append(RecordKind kind, ClassId id, std::span<const std::byte> head,
              std::span<const std::byte> body);
  std::byte* reserve(std::uint32_t unit, RecordKind kind, ClassId id, std::size_t bytes);

  ExecutionContext& context_;
  StorageLink& link_;
  const Router router_;
  const std::uint64_t allowance_bytes_;
  const std::uint64_t free_bytes_;
  const std::uint32_t worker_;
  const Descriptor* descriptor_ = nullptr;
  Cut* cut_ = nullptr;
  /// The command whose effects are being recorded.
  struct Effects {
    std::uint8_t service = 0;
    std::uint64_t command_bytes = 0;
    std::uint32_t key_class = 0;  // of the last effect
    std::uint64_t bytes = 0;      // of the consecutive effects on that class
  } effects_;
  std::size_t unreported_bytes_ = 0;
  std::size_t unreported_whole_service_bytes_ = 0;
};

}  // namespace annulus::statemachine
