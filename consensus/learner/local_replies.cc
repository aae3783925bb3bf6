#include "consensus/learner/local_replies.h"

#include <algorithm>
#include <cstring>
#include <utility>

#include "dataplane/frame.h"

namespace annulus::consensus {
namespace {

constexpr std::uint32_t kLocalRepliesMax = 256;  // from one worker to one client
/// A ring takes fewer long replies: as many as would have this size together. That is more
/// than a client's admission lets it have under way, because the usual way costs twice the time.
constexpr std::uint64_t kLocalBytesMax = 8 << 20;
/// Each frame that a client has taken and not yet released holds a head.
constexpr std::uint32_t kLocalHeadsMax = 8'192;

}  // namespace

/// The client's core owns it.
class LocalReplies::ClientEnd final : public dataplane::Transport {
 public:
  ClientEnd(LocalReplies& replies, std::size_t client, std::unique_ptr<Transport> inner)
      : replies_(replies), client_(client), inner_(std::move(inner)) {}

  std::uint32_t receive(Nanos now, std::span<dataplane::RxFrame> frames) override {
    // Half of the room is kept for the network, which a stream of replies must not starve.
    std::uint32_t count = take_replies(frames.first(frames.size() / 2));
    const std::span<dataplane::RxFrame> room = frames.subspan(count);
    count += inner_->receive(now, room);
    count += take_replies(frames.subspan(count));
    constexpr auto kPackets = dataplane::TransportCounter::kRxFrames;
    counters_[kPackets].set(inner_->counters()[kPackets].get());
    return count;
  }

  void transmit(Nanos now, std::span<dataplane::TxFrame> frames) override {
    inner_->transmit(now, frames);
  }
  Nanos flush(Nanos now) override { return inner_->flush(now); }
  dataplane::LinkState link_state(const Endpoint& peer) const override {
    return inner_->link_state(peer);
  }
  Status join(const Endpoint& group) override { return inner_->join(group); }
  int wait_descriptor() const override { return inner_->wait_descriptor(); }
  Endpoint endpoint() const override { return inner_->endpoint(); }
  std::uint32_t frame_bytes_max() const override { return inner_->frame_bytes_max(); }
  void register_counters(dataplane::Registry& registry, const std::string& node) const override {
    inner_->register_counters(registry, node);
  }

 private:
  std::uint32_t take_replies(std::span<dataplane::RxFrame> frames) {
    const std::uint32_t workers = replies_.options_.workers;
    std::uint32_t count = 0;
    for (std::uint32_t empty = 0; empty < workers && count < frames.size();) {
      Ring& ring = replies_.ring(client_, next_worker_);
      next_worker_ = next_worker_ + 1 == workers ? 0 : next_worker_ + 1;
      ReplyFrame* const reply = ring.front();
      empty = reply == nullptr ? empty + 1 : 0;
      if (reply == nullptr) continue;
      if (make_frame(*reply, frames[count])) ++count;
      ring.pop();
    }
    return count;
  }

  /// Returns false if the reply is dropped, in which case its client asks for it again.
  bool make_frame(ReplyFrame& reply, dataplane::RxFrame& frame) {
    const std::uint64_t sender = replies_.sender_.load(std::memory_order_relaxed);
    dataplane::Slice head = sender == 0 ? dataplane::Slice() : heads_.allocate();
    if (!head) return false;
    if (replies_.is_behind_.load(std::memory_order_relaxed)) reply.message.mark_behind();
    const bool is_stale = reply.stale != Instance{};
    const StaleReply message{reply.message, raw(reply.stale)};
    const std::uint32_t bytes = is_stale ? sizeof(StaleReply) : sizeof(Reply);
    auto& header = *reinterpret_cast<dataplane::FrameHeader*>(head.mutable_data());
    std::memcpy(head.mutable_data() + sizeof header, &message, bytes);
    const MessageType type = is_stale ? MessageType::kStaleReply : MessageType::kReply;
    dataplane::seal_frame(header, static_cast<std::uint8_t>(type), bytes, reply.payload.size(), 0,
                          {.cluster = replies_.options_.cluster,
                           .sender = static_cast<std::uint32_t>(sender),
                           .config_epoch = static_cast<std::uint32_t>(sender >> 32U)});
    head.truncate(sizeof header + bytes);
    frame = {replies_.options_.replica, std::move(head), std::move(reply.payload), true};
    return true;
  }

  LocalReplies& replies_;
  const std::size_t client_;
  const std::unique_ptr<Transport> inner_;
  dataplane::BufferPool heads_{kLocalHeadsMax, sizeof(dataplane::FrameHeader) + sizeof(StaleReply)};
  std::uint32_t next_worker_ = 0;
};

LocalReplies::LocalReplies(Options options) : options_(std::move(options)) {
  rings_.resize(options_.clients.size() * options_.workers);
  for (auto& each : rings_) each = std::make_unique<Ring>(kLocalRepliesMax);
}

LocalReplies::Ring* LocalReplies::ring_for(const ReplyFrame& reply, std::uint32_t worker) {
  const auto found = std::ranges::find(options_.clients, reply.to);
  if (found == options_.clients.end() || sender_.load(std::memory_order_relaxed) == 0) {
    return nullptr;
  }
  Ring& to_client = ring(static_cast<std::size_t>(found - options_.clients.begin()), worker);
  const std::uint64_t bytes = reply.payload.size();
  const bool is_long = bytes * kLocalRepliesMax > kLocalBytesMax;
  const bool is_full = is_long ? bytes * to_client.size() >= kLocalBytesMax : to_client.full();
  return is_full ? nullptr : &to_client;
}

std::unique_ptr<dataplane::Transport> LocalReplies::add_to(
    std::unique_ptr<dataplane::Transport> transport) {
  const auto found = std::ranges::find(options_.clients, transport->endpoint());
  CHECK(found != options_.clients.end());
  return std::make_unique<ClientEnd>(*this, found - options_.clients.begin(), std::move(transport));
}

}  // namespace annulus::consensus
