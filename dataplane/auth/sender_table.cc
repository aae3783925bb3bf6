#include "dataplane/auth/sender_table.h"

#include <algorithm>

namespace annulus::dataplane::auth {

SenderTable::Senders::iterator SenderTable::position_of(const Endpoint& endpoint) {
  return std::ranges::lower_bound(senders_, endpoint, {},
                                  [](const auto& sender) { return sender->name.endpoint; });
}

Sender* SenderTable::find(const SenderName& name) {
  if (last_found_ != nullptr && last_found_->name == name) return last_found_;
  const auto position = position_of(name.endpoint);
  if (position == senders_.end() || (*position)->name != name) return nullptr;
  return last_found_ = position->get();
}

void SenderTable::forget(Senders::iterator sender) {
  forget_until((*sender)->heard_at);
  senders_.erase(sender);
  last_found_ = nullptr;
}

Sender& SenderTable::admit(const SenderName& name, std::uint64_t first_number, Nanos now) {
  const auto earlier = position_of(name.endpoint);
  if (earlier != senders_.end() && (*earlier)->name.endpoint == name.endpoint) {
    forget(earlier);
  } else if (senders_.size() == senders_max_) {
    forget(std::ranges::min_element(senders_, {}, [](const auto& each) { return each->heard_at; }));
    counters_[AuthCounter::kSendersEvicted].add();
  }
  Sender& sender = **senders_.insert(position_of(name.endpoint), std::make_unique<Sender>());
  sender.name = name;
  sender.heard_at = now;
  sender.unicast = sender.multicast = ReplayWindow(first_number);
  counters_[AuthCounter::kSendersAdmitted].add();
  return sender;
}

}  // namespace annulus::dataplane::auth
