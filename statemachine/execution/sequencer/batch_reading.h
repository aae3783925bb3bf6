// Finds the batch in a delivered value, and the body of a long command in its pieces.
#pragma once

#include <memory>
#include <optional>

#include "consensus/learner/delivery.h"
#include "statemachine/batch/router.h"
#include "statemachine/sessions/session_directory.h"

namespace annulus::statemachine {

/// Returns null unless the batch says of itself what was voted on.
inline const BatchHeader* checked_header(const consensus::Delivery& delivery) {
  if (delivery.bytes.size() < sizeof(BatchHeader)) return nullptr;
  const auto* header = reinterpret_cast<const BatchHeader*>(delivery.bytes.data());
  const consensus::ValueId& id = delivery.value.id;
  const bool agrees = header->proposer == raw(id.proposer) && header->epoch == id.epoch &&
                      header->sequence == id.sequence && header->mask == raw(delivery.value.mask);
  return agrees ? header : nullptr;
}

inline bool is_long_command(const Command& command) {
  return command.header->service == kSystemService && command.header->flags == 0 &&
         system_kind(command.body) == SystemCommand::kLong;
}

struct GatheredCommand {
  std::uint8_t service = 0;
  std::span<std::byte> body;
  std::unique_ptr<std::byte[]> memory;  // of the body
};

/// Returns nothing if the long command is malformed or a piece is missing.
inline std::optional<GatheredCommand> gather_long_command(const Command& command,
                                                          const Router& router,
                                                          SessionDirectory& sessions) {
  if (command.body.size() != sizeof(LongHead)) return {};
  const auto& head = *reinterpret_cast<const LongHead*>(command.body.data());
  if (head.zero != decltype(head.zero){} || head.total == 0 || head.total > kBodyBytesMax ||
      (head.service != kSystemService && !router.knows(head.service))) {
    return {};
  }
  auto memory = std::make_unique_for_overwrite<std::byte[]>(head.total);
  const std::span<std::byte> body{memory.get(), head.total.get()};
  const WriteName write = write_name(*command.header);
  if (!sessions.long_commands().gather(write.session, write.sequence, body)) return {};
  return GatheredCommand{head.service, body, std::move(memory)};
}

/// The pieces of a long command that came too early are kept for when it comes again.
inline void drop_used_pieces(const Command& command, SessionDirectory& sessions) {
  const WriteName write = write_name(*command.header);
  if (sessions.has_reached(write.session, write.sequence)) {
    sessions.long_commands().drop(write.session, write.sequence);
  }
}

}  // namespace annulus::statemachine
