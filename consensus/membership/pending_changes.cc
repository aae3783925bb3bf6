#include "consensus/membership/pending_changes.h"

#include <algorithm>

namespace annulus::consensus {
namespace {

constexpr Nanos kChangeInterval = 20 * kMillisecond;
static_assert(kUnrepeatedRequestLifetime >= 10 * kChangeInterval);

}  // namespace

bool PendingChanges::add(const Change& change) {
  const std::lock_guard lock(mutex_);
  if (requests_.size() == kRequestsMax) return false;
  requests_.push_back({change});
  is_empty_.store(false, std::memory_order_relaxed);
  return true;
}

void PendingChanges::cancel(std::uint64_t operation) {
  const std::lock_guard lock(mutex_);
  for (Request& each : requests_) {
    if (each.change.operation == operation) each.is_cancelled = true;
  }
}

std::vector<Change> PendingChanges::list() const {
  std::vector<Change> changes;
  const std::lock_guard lock(mutex_);
  for (const Request& each : requests_) {
    const bool is_listed =
        std::ranges::count(changes, each.change.operation, &Change::operation) != 0;
    if (!each.is_cancelled && !is_listed) changes.push_back(each.change);
  }
  return changes;
}

std::optional<Change> PendingChanges::poll(const Configuration& members, Nanos now) {
  const bool was_sent = send_at_ != kNever;
  if (empty() || (was_sent && now < send_at_)) return std::nullopt;
  const std::unique_lock lock(mutex_, std::try_to_lock);
  if (!lock) return std::nullopt;
  CHECK(!requests_.empty() && requests_.size() <= kRequestsMax);
  for (Request& each : requests_) {
    if (request_expires(each.change.verb))
      each.expires_at = std::min(each.expires_at, now + kRequestLifetime);
  }
  const auto is_over = [now](const Request& each) {
    return each.is_cancelled || now >= each.expires_at;
  };
  requests_.erase(std::remove_if(requests_.begin() + 1, requests_.end(), is_over), requests_.end());
  const Change& oldest = requests_.front().change;
  // A merge or an upgrade waits for members that may be dead, and the next change may be their
  // removal.
  const bool gives_way = was_sent && requests_.size() > 1 &&
                         (oldest.verb == ChangeVerb::kUpgrade || oldest.verb == ChangeVerb::kMove);
  if (gives_way || is_over(requests_.front()) ||
      judge(members, oldest) != ChangeVerdict::kAllowed) {
    requests_.erase(requests_.begin());
    is_empty_.store(requests_.empty(), std::memory_order_relaxed);
    send_at_ = kNever;
    return std::nullopt;
  }
  send_at_ = now + kChangeInterval;
  return oldest;
}

}  // namespace annulus::consensus
