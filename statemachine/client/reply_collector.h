// Takes a client's reply frames. It joins them into reply streams, matches the entries of those to
// the commands of their batches, and passes each answer on to the part that waits for it.
#pragma once

#include <bitset>
#include <cstdint>
#include <span>

#include "statemachine/client/long_command_sender.h"
#include "statemachine/client/long_reply_fetcher.h"
#include "statemachine/client/reply_assembly.h"

namespace annulus::statemachine {

class ReplyCollector {
 public:
  ReplyCollector(ClientContext& context, BatchSender& sender, CompletionQueue& completions,
                 LongCommandSender& long_commands, LongReplyFetcher& fetcher)
      : context_(context),
        sender_(sender),
        completions_(completions),
        long_commands_(long_commands),
        fetcher_(fetcher) {}

  /// Takes a frame of type kReply or kStaleReply.
  void on_reply(const consensus::Received& in, Nanos now);
  /// Like CompletionQueue::finish(), but the command may also be a piece of a long one.
  void finish(PendingBatch& batch, std::uint32_t index, CommandStatus status,
              std::span<const std::byte> reply, Nanos now);
  /// Whether the batch's replier may still send a reply that other replicas did not keep.
  bool awaits_replier(const PendingBatch& batch, Nanos now);

 private:
  /// The batches that a reply is for. Either is null if it waits for nothing.
  struct Awaited {
    PendingBatch* batch = nullptr;
    PendingBatch* positioned = nullptr;  // If it is set, the reply numbers the commands by it.

    std::uint32_t count() const { return (positioned != nullptr ? positioned : batch)->count(); }
    /// Returns the batch that has the entry's command, and renumbers the entry by it.
    PendingBatch* resolve(ReplyEntry& entry) const;
    void set_position(consensus::Instance instance) const;
  };

  /// How much of a command's answer the answer of one replica is.
  enum class Share : std::uint8_t { kNone, kPart, kWhole };

  Awaited note_frame(const consensus::Received& in, Nanos now);
  void on_cost_report(const consensus::Received& in, const Awaited& awaited, Nanos now);
  void on_offer(const consensus::Received& in, const Awaited& awaited, Nanos now);
  void take_stream(const Awaited& awaited, const consensus::Reply& message,
                   std::span<const std::byte> stream, Nanos now);
  void on_tag_rules(PendingBatch& batch, std::span<const std::byte> encoded,
                    std::uint8_t partitions, Nanos now);
  void send_again(PendingBatch& batch, Nanos at = 0);
  bool is_of_others(std::uint8_t partitions) const;
  Share share_of(PendingBatch& batch, const ReplyEntry& entry, std::uint8_t partitions);
  void on_progress(PendingBatch& batch, Nanos now);
  bool merge(PendingBatch& batch, const ReplyEntry& entry, std::span<const std::byte> reply,
             std::uint8_t partitions, consensus::Instance as_of, Nanos now);

  ClientContext& context_;
  BatchSender& sender_;
  CompletionQueue& completions_;
  LongCommandSender& long_commands_;
  LongReplyFetcher& fetcher_;
  std::vector<AdmissionControl::Reported> reported_;  // the commands of the last cost report
  ReplyAssembly assembly_{16};
  /// The repliers that were waited for in vain, and have sent nothing since.
  std::bitset<consensus::kLearnersMax> gone_;
};

}  // namespace annulus::statemachine
