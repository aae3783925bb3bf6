#include "dataplane/auth/sender_table.h"

#include <algorithm>
#include <utility>

#include "dataplane/prefetch.h"

namespace annulus::dataplane::auth {

Sender* SenderTable::find(const SenderName& name) {
  Sender* const sender = senders_.find(name.endpoint);
  return sender != nullptr && sender->name == name ? sender : nullptr;
}

void SenderTable::prefetch(std::span<const RxFrame> datagrams) const {
  if (!senders_.is_crowded()) return;
  const Sender* previous = nullptr;
  for (const RxFrame& datagram : datagrams) {
    const Sender* const sender = senders_.find(datagram.from);
    if (std::exchange(previous, sender) == sender || sender == nullptr) continue;
    prefetch_object(sender->name);
    prefetch_object(sender->unicast);
    prefetch_object(sender->keys[KeySchedule::kCurrentSlot]);
  }
}

void SenderTable::forget(const Sender& sender) {
  forget_until(sender.heard_at);
  senders_.erase_if([&sender](const Sender& each) { return &each == &sender; });
}

Sender& SenderTable::admit(const SenderName& name, std::uint64_t first_number, Nanos now) {
  if (const Sender* const earlier = senders_.find(name.endpoint)) {
    forget(*earlier);
  } else if (senders_.size() == senders_max_) {
    const auto heard_at = [](const auto& each) { return each->heard_at; };
    forget(**std::ranges::min_element(senders_.entries(), {}, heard_at));
    counters_[AuthCounter::kSendersEvicted].add();
  }
  Sender& sender = senders_.add(name.endpoint);
  sender.name = name;
  sender.heard_at = now;
  sender.unicast = sender.multicast = ReplayWindow(first_number);
  counters_[AuthCounter::kSendersAdmitted].add();
  return sender;
}

}  // namespace annulus::dataplane::auth
