// Sends the commands that fit no batch. The body goes to the cluster in pieces. Once the cluster
// has stored all of them, a short command follows that executes the body.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <span>

#include "consensus/wire/pieces.h"
#include "statemachine/client/completion_queue.h"

namespace annulus::statemachine {

class LongCommandSender {
 public:
  LongCommandSender(ClientContext& context, ClientSessions& sessions, BatchSender& sender,
                    CompletionQueue& completions)
      : context_(context), sessions_(sessions), sender_(sender), completions_(completions) {}

  bool empty() const { return commands_.empty(); }
  bool has_room_for(std::uint32_t body_bytes) const {
    return empty() || bytes_ + body_bytes <= context_.options.long_bytes;
  }
  /// Takes a write that has its sequence, and returns where the caller writes its body.
  std::span<std::byte> add(const PendingCommand& command, std::uint8_t service,
                           std::uint32_t bytes);
  /// Sends what the windows allow, and returns when to be called again.
  Nanos poll(Nanos now);
  void on_piece_ended(const PendingCommand& piece, CommandStatus status, Nanos now);

 private:
  struct LongCommand {
    PendingCommand pending;
    std::uint8_t service = 0;
    consensus::Pieces pieces;
    std::unique_ptr<std::byte[]> body;
    std::uint32_t sent = 0;  // These three count pieces.
    std::uint32_t stored = 0;
    std::uint32_t in_flight = 0;
    Nanos retry_at = 0;  // It is set when the cluster has no room for the body.
    Nanos backoff = 0;
  };
  /// The key is the tag of the command's pieces.
  using Commands = std::map<std::uint64_t, LongCommand>;

  bool send_pieces(std::uint64_t tag, LongCommand& command, Nanos now);
  bool send_command(Commands::iterator at, Nanos now);
  void erase(Commands::iterator at);
  void fail(Commands::iterator at, CommandStatus status, Nanos now);

  ClientContext& context_;
  ClientSessions& sessions_;
  BatchSender& sender_;
  CompletionQueue& completions_;
  Commands commands_;
  std::uint64_t tag_last_ = 0;
  std::uint64_t bytes_ = 0;  // of all bodies
};

}  // namespace annulus::statemachine
