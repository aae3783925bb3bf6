// Looks into a value outside the engine, to find out which services its commands are for. It is
// too slow for the path of every value. One core owns it.
#pragma once

#include <algorithm>
#include <cstdint>
#include <span>
#include <vector>

#include "statemachine/batch.h"
#include "statemachine/batch/packed_batch.h"
#include "statemachine/batch/router.h"

namespace annulus::statemachine {

class BatchScanner {
 public:
  /// The result is valid until the next call. It is empty for a malformed batch, of which replicas
  /// execute nothing.
  std::span<const Command> commands_of(std::span<const std::byte> value) {
    unpacked_.reset();
    if (BatchUnpacker::packed(value)) {
      unpacked_ = unpacker_.unpack(value);
      if (!unpacked_) return {};
      value = unpacked_.bytes();
    }
    std::uint32_t count = 0;
    return std::span(commands_).first(parse_batch(value, commands_, count) ? count : 0);
  }

  /// Returns true if the command is for the service, or may contain a command that is.
  static bool may_use(const Command& command, std::uint8_t service) {
    if (command.header->service != kSystemService) return command.header->service == service;
    const SystemCommand kind = system_kind(command.body);
    if (kind == SystemCommand::kLong && command.body.size() >= sizeof(LongHead)) {
      const std::uint8_t of = reinterpret_cast<const LongHead*>(command.body.data())->service;
      return of == service || of == kSystemService;
    }
    if (kind != SystemCommand::kAtomic) return false;
    for (std::size_t at = sizeof(AtomicHead); at + sizeof(AtomicPart) <= command.body.size();) {
      const auto& part = *reinterpret_cast<const AtomicPart*>(command.body.data() + at);
      if (part.service == service) return true;
      at += sizeof part + padded(std::min(part.bytes.get(), kBodyBytesMax));
    }
    return false;
  }

 private:
  BatchUnpacker unpacker_{1};
  dataplane::Slice unpacked_;
  std::vector<Command> commands_ = std::vector<Command>(kCommandsPerBatchMax);
};

}  // namespace annulus::statemachine
