// Fetches the replies that replicas only offer, because they are long. A command that is answered
// with an offer leaves its batch, so that later batches need not wait for it. If the fetch fails,
// the command is ordered again, like one that nobody has answered.
#pragma once

#include <cstdint>
#include <list>
#include <vector>

#include "consensus/proposer/reply_fetch.h"
#include "statemachine/client/completion_queue.h"

namespace annulus::statemachine {

/// The bytes of a part of an answer whose status is kOfferedPart.
struct ReceivedOffer {
  consensus::ReplyOffer offer{};
  dataplane::Endpoint replica;
};

class LongReplyFetcher {
 public:
  LongReplyFetcher(ClientContext& context, BatchSender& sender, CompletionQueue& completions,
                   ReadQueues& reads)
      : context_(context), sender_(sender), completions_(completions), reads_(reads) {}

  bool empty() const { return fetches_.empty(); }
  /// Takes command `index` out of its batch. At least one part of `answer` is an offer.
  void add(PendingBatch& batch, std::uint32_t index, ReplyMerger::Command answer, Nanos now);
  void on_chunk(const consensus::Received& in, Nanos now);
  /// Returns when to be called again.
  Nanos poll(Nanos now);

 private:
  struct Fetch {
    PendingBatch batch;  // It holds only this command.
    ReplyMerger::Command answer;
    /// There is one for each offered part, and none while the command waits for its retry.
    std::vector<consensus::ReplyFetch> offers;
    std::uint64_t bytes = 0;
    Nanos since = 0;  // when the offers came, or were given up
    bool is_started = false;
  };

  bool pull(Fetch& fetch, bool is_wanted, Nanos now, Nanos& due);
  void fail(Fetch& fetch, CommandStatus status, Nanos now);
  void give_up_offers_of(const dataplane::Endpoint& replica);
  void complete(Fetch& fetch, Nanos now);
  bool retry(Fetch& fetch, bool is_wanted, Nanos now);

  ClientContext& context_;
  BatchSender& sender_;
  CompletionQueue& completions_;
  ReadQueues& reads_;
  std::list<Fetch> fetches_;
  Nanos retried_at_ = 0;
};

}  // namespace annulus::statemachine
