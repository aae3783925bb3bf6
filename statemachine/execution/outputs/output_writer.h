// Takes the outputs (output_receiver.h) of the commands that one worker executes, and notes their
// places in the batch. Services reach it through Replies::outputs(). The worker's core owns it.
#pragma once

#include <cstddef>
#include <cstdint>
#include <initializer_list>
#include <span>
#include <string_view>

#include "statemachine/execution/outputs/output_buffer.h"

namespace annulus::statemachine {

struct Descriptor;

class OutputWriter {
 public:
  explicit OutputWriter(std::uint32_t worker) : worker_(worker) {}

  /// The following commands belong to this descriptor.
  void select(const Descriptor& descriptor);
  /// Returns null unless the descriptor may have outputs.
  OutputWriter* for_service(std::uint8_t service) {
    service_ = service;
    return buffer_ != nullptr ? this : nullptr;
  }

  /// The following outputs belong to the command with this body, as the service was given it.
  void begin_command(std::span<const std::byte> body) { body_ = body.data(); }
  /// For a command that is in no batch: its outputs are ordered as if its body began at this byte
  /// of another one. Null ends that.
  void place_at(const std::byte* byte) { place_ = byte; }
  /// Adds one output, which consists of `fields`. The outputs of a command are delivered by rank,
  /// and then as they were added. If it is divided, different key classes need different ranks.
  void add(std::uint32_t rank, std::initializer_list<std::string_view> fields);

  /// It is null unless the descriptor may have outputs.
  OutputBuffer* buffer() const { return buffer_; }
  /// See Descriptor::outputs_end.
  std::uint64_t outputs_end() const;

 private:
  std::array<std::uint32_t, 3> order_of(std::uint32_t rank) const;

  const std::uint32_t worker_;
  const Descriptor* descriptor_ = nullptr;
  OutputBuffer* buffer_ = nullptr;
  const std::byte* body_ = nullptr;
  const std::byte* place_ = nullptr;
  std::uint8_t service_ = 0;
};

}  // namespace annulus::statemachine
