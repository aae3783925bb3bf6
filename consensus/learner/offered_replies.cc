#include "consensus/learner/offered_replies.h"

#include <algorithm>
#include <bit>
#include <utility>

#include "consensus/wire/pieces.h"

namespace annulus::consensus {

std::vector<OfferedReplies::Offer>::iterator OfferedReplies::find(const Endpoint& client,
                                                                  std::uint64_t ticket) {
  return std::ranges::find_if(offers_, [&](const Offer& offer) {
    return offer.ticket == ticket && offer.client == client;
  });
}

void OfferedReplies::add(const Endpoint& client, std::uint64_t ticket, std::uint32_t chunk_bytes,
                         Slice reply, Nanos now) {
  const auto same = find(client, ticket);
  if (same == offers_.end()) {
    offers_.push_back({client, ticket, chunk_bytes, 1, now + kKeptFor, std::move(reply)});
    return;
  }
  ++same->holders;
  same->expires_at = now + kKeptFor;
}

void OfferedReplies::on_pull(const Endpoint& client, const ReplyPull& pull, Nanos now,
                             Effects& effects) {
  const auto offer = find(client, pull.ticket);
  if (pull.releases != 0) {
    if (offer != offers_.end() && --offer->holders == 0) offers_.erase(offer);
    return;
  }
  if (offer == offers_.end()) {
    effects.send_now(client, MessageType::kReplyChunk, ReplyChunk{pull.epoch, pull.ticket, 0, 0});
    return;
  }
  offer->expires_at = now + kKeptFor;
  const Pieces chunks{offer->reply.size(), offer->chunk_bytes};
  for (std::uint64_t left = pull.chunks; left != 0; left &= left - 1) {
    const std::uint64_t asked = pull.first + static_cast<std::uint64_t>(std::countr_zero(left));
    if (asked >= chunks.count()) return;
    const auto index = static_cast<std::uint32_t>(asked);
    const ReplyChunk chunk{pull.epoch, pull.ticket, index, chunks.size(index)};
    effects.send_now(client, MessageType::kReplyChunk, chunk).payload =
        offer->reply.part(chunks.offset(index), chunks.size(index));
  }
}

Nanos OfferedReplies::drop_expired(Nanos now) {
  std::erase_if(offers_, [now](const Offer& offer) { return offer.expires_at <= now; });
  Nanos next = kNever;
  for (const Offer& offer : offers_) next = std::min(next, offer.expires_at);
  return next;
}

}  // namespace annulus::consensus
