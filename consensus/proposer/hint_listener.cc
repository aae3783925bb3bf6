#include "consensus/proposer/hint_listener.h"

#include <algorithm>
#include <utility>

namespace annulus::consensus {

HintListener::HintListener(const Configuration& configuration, std::uint64_t epoch,
                           bool client_server)
    : configuration_(configuration),
      client_server_(client_server),
      buckets_(TopicFilter::kBuckets) {
  message_.epoch = epoch;
  added_.reserve(TopicFilter::kBuckets);
}

void HintListener::listen(std::uint64_t topic) {
  Bucket& bucket = buckets_[TopicFilter::bucket_of(topic)];
  ++bucket.users;
  if (bucket.state == State::kUnused) bucket.state = State::kListed;
  if (bucket.state != State::kAbsent) return;
  bucket.state = State::kAdded;
  added_.push_back(topic);
}

void HintListener::unlisten(std::uint64_t topic) {
  Bucket& bucket = buckets_[TopicFilter::bucket_of(topic)];
  CHECK(bucket.users != 0);
  --bucket.users;
}

Nanos HintListener::poll(Nanos now, Effects& effects) {
  if (added_.empty() && now < renew_at_) return renew_at_;
  if (now >= renew_at_) renew_at_ = drop_unused_buckets() ? now + kListenInterval : kNever;
  message_.added = {};
  for (std::uint32_t i = 0; i < Listen::kAddedMax && !added_.empty(); ++i) {
    const std::uint32_t bucket = TopicFilter::bucket_of(added_.back());
    buckets_[bucket].state = State::kListed;
    message_.filter.set(bucket);
    message_.added[i] = added_.back();
    added_.pop_back();
    renew_at_ = std::min(renew_at_, now + kListenInterval);
  }
  for (const LearnerMember& replica : configuration_.learners) {
    if (replica.id != kNoNode) effects.send_now(replica.endpoint, MessageType::kListen, message_);
    if (client_server_) break;
  }
  return added_.empty() ? renew_at_ : now;
}

/// Returns false if the filter is empty afterwards.
bool HintListener::drop_unused_buckets() {
  bool is_any_left = false;
  for (std::uint32_t i = 0; i < TopicFilter::kBuckets; ++i) {
    Bucket& bucket = buckets_[i];
    if (bucket.state == State::kUnused) {
      bucket.state = State::kAbsent;
      message_.filter.reset(i);
    } else if (bucket.state == State::kListed) {
      is_any_left = true;
      if (bucket.users == 0) bucket.state = State::kUnused;
    }
  }
  return is_any_left;
}

std::span<const std::uint64_t> HintListener::on_hints(NodeId from, const Hints& hints) {
  const auto replica = configuration_.learner_index(from);
  if (hints.epoch != message_.epoch || !replica) return {};
  std::size_t count = 0;
  for (const std::uint64_t topic : entries<u64le>(hints, hints.count)) topics_[count++] = topic;
  const std::uint32_t expected = std::exchange(sequences_next_[*replica], hints.sequence + 1);
  if (hints.sequence != expected && hints.sequence != 0) topics_[count++] = kEveryTopic;
  return {topics_.data(), count};
}

}  // namespace annulus::consensus
