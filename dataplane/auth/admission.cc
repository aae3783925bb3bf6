#include "dataplane/auth/admission.h"

#include <algorithm>
#include <utility>

namespace annulus::dataplane::auth {
namespace {

/// A challenge or its answer may be lost, so a later datagram of the sender repeats it.
constexpr Nanos kAskAgainAfter = kMillisecond;

}  // namespace

Admission::Admission(Sealer& sealer, std::uint32_t senders_max, std::vector<RxFrame>& released,
                     AuthCounters& counters)
    : sealer_(sealer), released_(released), counters_(counters), senders_(senders_max, counters) {
  waiting_.reserve(kWaitingMax);
}

void Admission::begin_turn(Nanos now) {
  // An earlier start at this address may have accepted anything up to here.
  if (!std::exchange(started_, true)) senders_.forget_until(now - 1);
  while (now >= deadline()) drop_oldest();
}

void Admission::drop_oldest() {
  counters_[AuthCounter::kDropStale].add();
  waiting_.erase(waiting_.begin());
}

bool Admission::accept(Sender& sender, const Origin& origin, Nanos now) {
  if (sender.accept(origin.number, origin.multicast, now)) return true;
  // The answer to a challenge can overtake datagrams that another core has sealed before it.
  const bool is_stale = sender.unicast.is_before_first(origin.number);
  counters_[is_stale ? AuthCounter::kDropStale : AuthCounter::kDropReplayed].add();
  return false;
}

bool Admission::on_datagram(Sender* sender, const Origin& origin, RxFrame& datagram, Nanos now) {
  if (sender != nullptr) return accept(*sender, origin, now);
  hold(origin, datagram, now);
  return false;
}

void Admission::hold(const Origin& origin, RxFrame& datagram, Nanos now) {
  const bool asks = std::ranges::none_of(waiting_, [&](const Waiting& each) {
    return each.asked && each.origin.sender == origin.sender && now - each.since < kAskAgainAfter;
  });
  if (waiting_.size() == kWaitingMax) drop_oldest();
  waiting_.push_back({origin, std::move(datagram), now, asks});
  if (asks) send(origin.sender.endpoint, true, nullptr, nullptr, now);
}

void Admission::on_challenge(Sender* sender, const Origin& origin, const Challenge& challenge,
                             Nanos now) {
  if (sender == nullptr && challenge.answers != 0) {
    if (challenge.asker == sealer_.salt() &&
        static_cast<Nanos>(challenge.echoed_at.get()) > senders_.complete_after()) {
      sender = &senders_.admit(origin.sender, challenge.first_number.get(), now);
      release(*sender, now);
    } else {
      counters_[AuthCounter::kDropStale].add();
    }
  }
  if (sender != nullptr && !accept(*sender, origin, now)) return;
  // Asking back at once saves the asker's next datagram from waiting.
  if (challenge.asks != 0)
    send(origin.sender.endpoint, sender == nullptr, &origin, &challenge, now);
}

void Admission::release(Sender& sender, Nanos now) {
  for (Waiting& each : waiting_) {
    if (each.origin.sender != sender.name) continue;
    if (sender.accept(each.origin.number, each.origin.multicast, now)) {
      counters_[AuthCounter::kAccepted].add();
      released_.push_back(std::move(each.datagram));
    } else {
      counters_[AuthCounter::kDropStale].add();
    }
  }
  std::erase_if(waiting_, [&](const Waiting& each) { return each.origin.sender == sender.name; });
}

/// Answers `question` of `asker` unless these are null.
void Admission::send(const Endpoint& to, bool asks, const Origin* asker, const Challenge* question,
                     Nanos now) {
  Challenge challenge{};
  if (asks) {
    challenge.asks = 1;
    challenge.asked_at = static_cast<std::uint64_t>(now);
    challenge.remembers_ns =
        static_cast<std::uint64_t>(std::max<Nanos>(now - senders_.complete_after(), 0));
    counters_[AuthCounter::kChallengesSent].add();
  }
  if (question != nullptr) {
    // Half of the asker's period leaves room for clocks that run at different rates.
    const std::uint64_t period =
        std::min<std::uint64_t>(question->remembers_ns / 2, 2 * Sealer::kMarkEvery);
    challenge.answers = 1;
    challenge.asker = asker->sender.salt;
    // The asker may forget a sender while this is on its way, so it has to judge the whole period.
    challenge.echoed_at = question->asked_at - period;
    challenge.first_number = sealer_.first_number_within(static_cast<Nanos>(period), now);
  }
  TxFrame datagram{to, std::as_bytes(std::span(&challenge, 1)), {}, Priority::kDatagram};
  sealer_.transmit(now, kChallengeType, {&datagram, 1});
}

}  // namespace annulus::dataplane::auth
