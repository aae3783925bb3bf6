#include "consensus/learner/local_reads.h"

#include <algorithm>
#include <utility>

namespace annulus::consensus {
namespace {

/// A proxy has given up a value that so many of its later ones have passed.
constexpr std::uint64_t kPositionedKeptFor = 256;

}  // namespace

LocalReads::Channel* LocalReads::find(const dataplane::Endpoint& client) {
  const std::uint32_t count = channel_count_.load(std::memory_order_acquire);
  for (std::uint32_t i = 0; i < count; ++i) {
    if (channels_[i]->client == client) return channels_[i].get();
  }
  return nullptr;
}

LocalReads::Channel* LocalReads::connect(const dataplane::Endpoint& client) {
  const std::scoped_lock lock(connect_mutex_);
  if (Channel* const known = find(client)) return known;
  const std::uint32_t count = channel_count_.load(std::memory_order_relaxed);
  if (count == channels_.size()) return nullptr;
  channels_[count].reset(new Channel{client});
  channel_count_.store(count + 1, std::memory_order_release);
  return channels_[count].get();
}

bool LocalReads::next_reads(Batch& batch) {
  const std::uint32_t count = channel_count_.load(std::memory_order_acquire);
  for (std::uint32_t tried = 0; tried < count; ++tried) {
    turn_ = turn_ + 1 == count ? 0 : turn_ + 1;
    if (channels_[turn_]->reads.pop(batch)) return true;
  }
  return false;
}

dataplane::Slice LocalReads::positioned_batch(const dataplane::Endpoint& client,
                                              const ValueId& value) {
  Channel* const channel = find(client);
  if (channel == nullptr) return {};
  for (Batch batch; channel->positioned.pop(batch);) {
    positioned_[batch.value.id] = std::move(batch.bytes);
  }

  const std::uint64_t kept_from = value.sequence - std::min(value.sequence, kPositionedKeptFor);
  positioned_.erase(positioned_.lower_bound({value.proposer, value.epoch, 0}),
                    positioned_.lower_bound({value.proposer, value.epoch, kept_from}));
  const auto found = positioned_.find(value);
  return found != positioned_.end() ? found->second : dataplane::Slice();
}

}  // namespace annulus::consensus
