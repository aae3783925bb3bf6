// A client's deadlines and retries. It ends the commands whose deadlines have passed, and has the
// batches that no replica answers ordered again.
#pragma once

#include <vector>

#include "statemachine/client/reply_collector.h"

namespace annulus::statemachine {

class BatchTimeouts {
 public:
  /// How long a client that was paused listens before it gives up what became due meanwhile.
  static constexpr Nanos kExtensionAfterPause = kSecond;

  BatchTimeouts(ClientContext& context, BatchSender& sender, CompletionQueue& completions,
                ReplyCollector& replies)
      : context_(context), sender_(sender), completions_(completions), replies_(replies) {}

  /// `was_paused` says that the client did not run for long. Then perhaps no node did, and answers
  /// are about to come, so each command whose deadline has passed gets one extension.
  void expire_commands(bool was_paused, Nanos now);
  void retry_unanswered(Nanos now);

 private:
  void stop_waiting_for(consensus::PartitionMask down, Nanos now);
  void expire(PendingBatch& batch, bool was_paused, Nanos now);
  bool reorder_with_later_writes(std::uint64_t first, bool is_oldest, Nanos now);

  ClientContext& context_;
  BatchSender& sender_;
  CompletionQueue& completions_;
  ReplyCollector& replies_;
  Nanos retry_at_ = 0;
  std::vector<bool> is_resending_;  // by session, during reorder_with_later_writes()
};

}  // namespace annulus::statemachine
