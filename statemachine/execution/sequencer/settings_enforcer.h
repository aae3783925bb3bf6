// Applies the EnforcedSettings to commands before the workers get them. A write that asks for the
// wrong outputs is corrected in a copy of its batch. Routes, tails and replays therefore depend
// only on the bytes of a command. The sequencer's core owns it.
#pragma once

#include <array>
#include <cstdint>
#include <span>
#include <utility>
#include <vector>

#include "dataplane/buffer.h"
#include "statemachine/execution/execution_context.h"
#include "statemachine/execution/outputs/output_receiver.h"

namespace annulus::statemachine {

class SettingsEnforcer {
 public:
  enum class Finding : std::uint8_t { kAllGranted, kHasRevoked };

  explicit SettingsEnforcer(const ExecutionContext& context)
      : context_(context), settings_(context.state.settings) {}

  bool refuses(const CommandHeader& header) const { return settings_.is_revoked(grant_of(header)); }
  /// Replaces `batch` with a corrected copy if that is needed. The settings must be in use.
  Finding review_batch(dataplane::Slice& batch);
  /// Corrects the gathered body of a long write in place.
  void review_long(std::uint8_t service, std::span<std::byte> body);

 private:
  struct Correction {
    const std::byte* body = nullptr;
    OutputReceiver::BodyStart start{};
  };

  /// A write needs no correction if its start has the `value` in these `bits`.
  struct RightStart {
    std::uint32_t bits = 0;
    std::uint32_t value = 1;  // No start has it.
  };

  const OutputReceiver* receiver() const;
  bool is_known_right(std::span<const std::byte> body) const;
  void find_corrections(const OutputReceiver& receiver, const AtomicCommand& write);
  void review_part(const OutputReceiver& receiver, const AtomicCommand& part);
  void follow_settings();
  void apply_corrections(const std::byte* original, std::byte* copy);

  const ExecutionContext& context_;
  const EnforcedSettings& settings_;
  Router router_ = context_.make_router();
  std::vector<Command> commands_ = std::vector<Command>(kCommandsPerBatchMax);
  std::vector<Correction> corrections_;
  // One core reviews the writes of all workers, so it remembers a right start for each first byte.
  std::array<RightStart, 256> right_starts_{};
  std::pair<std::uint8_t, std::uint32_t> remembered_for_;  // the settings' service and outputs
};

}  // namespace annulus::statemachine
