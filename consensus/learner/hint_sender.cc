#include "consensus/learner/hint_sender.h"

#include <algorithm>
#include <cstring>
#include <span>

#include "dataplane/counter_names.h"

namespace annulus::consensus {

HintSender::HintSender(HintBoard& board) : board_(board) { listeners_.reserve(kListenersMax); }

void HintSender::on_listen(const Endpoint& from, const Listen& listen, Nanos now) {
  auto listener = std::ranges::find_if(listeners_, [&](const Listener& each) {
    return each.endpoint == from && each.epoch == listen.epoch;
  });
  if (listener == listeners_.end()) {
    if (listeners_.size() == kListenersMax) return counters_[HintCounter::kListenersRefused].add();
    listener = listeners_.insert(listener, {.endpoint = from, .epoch = listen.epoch});
    check_leases_at_ = std::min(check_leases_at_, now + kListenLease);
  }
  listener->heard_at = now;
  if (std::memcmp(&listener->filter, &listen.filter, sizeof(TopicFilter)) == 0) return;
  for (const std::uint64_t topic : listen.added) {
    if (topic == kEveryTopic) break;
    listener->filter.set(TopicFilter::bucket_of(topic));
    add(*listener, topic);
  }
  for (std::uint32_t i = 0; i < TopicFilter::kWords; ++i) {
    if ((listen.filter.words[i] & ~listener->filter.words[i]) != 0) add(*listener, kEveryTopic);
  }
  listener->filter = listen.filter;
  publish_filters();
}

void HintSender::add(Listener& listener, std::uint64_t topic) {
  const auto unsent = std::span(listener.unsent).first(listener.unsent_count);
  if (std::ranges::any_of(unsent, [topic](std::uint64_t each) { return each == topic; })) return;
  if (unsent.size() == Hints::kTopicsMax) {
    unsent.back() = kEveryTopic;
    return;
  }
  listener.unsent[listener.unsent_count++] = topic;
  most_unsent_ = std::max(most_unsent_, listener.unsent_count);
}

bool HintSender::send(Effects& effects) {
  std::uint64_t topic = 0;
  // The bound keeps busy workers from holding the network stage here.
  for (std::uint32_t taken = 0; taken < HintBoard::kRaisedMax; ++taken) {
    if (most_unsent_ == Hints::kTopicsMax && !flush(effects)) return false;
    if (!board_.next_raised(topic)) break;
    const std::uint32_t bucket = TopicFilter::bucket_of(topic);
    for (Listener& listener : listeners_) {
      if (topic == kEveryTopic || listener.filter.has(bucket)) add(listener, topic);
    }
  }
  return most_unsent_ == 0 || flush(effects);
}

bool HintSender::flush(Effects& effects) {
  for (Listener& listener : listeners_) {
    if (listener.unsent_count == 0) continue;
    if (effects.room() == 0) return false;
    const Hints head{listener.epoch, listener.sequence++,
                     static_cast<std::uint16_t>(listener.unsent_count)};
    const std::size_t bytes = listener.unsent_count * sizeof(u64le);
    Outgoing& out = effects.send_now(listener.endpoint, MessageType::kHints, sizeof head + bytes);
    std::memcpy(out.message(), &head, sizeof head);
    std::memcpy(out.message() + sizeof head, listener.unsent.data(), bytes);
    counters_[HintCounter::kTopicsSent].add(listener.unsent_count);
    listener.unsent_count = 0;
  }
  most_unsent_ = 0;
  return true;
}

Nanos HintSender::tick(Nanos now) {
  if (now < check_leases_at_) return check_leases_at_;
  std::erase_if(listeners_,
                [now](const Listener& each) { return now - each.heard_at >= kListenLease; });
  publish_filters();
  check_leases_at_ = listeners_.empty() ? kNever : now + kListenInterval;
  return check_leases_at_;
}

void HintSender::publish_filters() {
  TopicFilter all;
  for (const Listener& listener : listeners_) {
    for (std::uint32_t i = 0; i < TopicFilter::kWords; ++i) {
      all.words[i] = all.words[i] | listener.filter.words[i];
    }
  }
  board_.set_wanted(all);
  counters_[HintCounter::kListeners].set(listeners_.size());
}

}  // namespace annulus::consensus

COUNTER_NAMES(consensus::HintCounter, "listeners", "listeners_refused", "topics_sent");
