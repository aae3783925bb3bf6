// The changes of members that operators have asked one acceptor for, and that are not done yet.
// Additions and replacements wait until they are done or cancelled. Any other request expires,
// because the checks of its operator hold only for a moment. ChangeRequests owns it.
#pragma once

#include <atomic>
#include <mutex>
#include <optional>
#include <vector>

#include "consensus/membership/membership.h"

namespace annulus::consensus {

/// An acceptor drops a request that expires after this time.
constexpr Nanos kRequestLifetime = kSecond;
/// A coordinator drops a request that it could not propose, if nobody has repeated it for so long.
constexpr Nanos kUnrepeatedRequestLifetime = 300 * kMillisecond;

constexpr bool request_expires(ChangeVerb verb) {
  return verb != ChangeVerb::kAdd && verb != ChangeVerb::kReplace;
}

class PendingChanges {
 public:
  PendingChanges() { requests_.reserve(kRequestsMax); }

  // Any thread may call these three.
  /// Returns false while earlier requests fill the queue.
  bool add(const Change& change);
  void cancel(std::uint64_t operation);
  /// Returns each operation once, the oldest first.
  std::vector<Change> list() const;

  // Only the acceptor's core calls the rest, which never waits for another thread.
  bool empty() const { return is_empty_.load(std::memory_order_relaxed); }
  /// Drops the requests that are over. Returns the oldest one if it is due to be sent again.
  std::optional<Change> poll(const Configuration& members, Nanos now);
  Nanos deadline() const { return send_at_; }

 private:
  static constexpr std::size_t kRequestsMax = 2;

  struct Request {
    Change change;
    Nanos expires_at = kNever;  // The core sets it, since only that has the time.
    bool is_cancelled = false;
  };

  mutable std::mutex mutex_;
  std::vector<Request> requests_;
  // It is written under the mutex, and only tells the core whether to take that.
  std::atomic<bool> is_empty_{true};
  Nanos send_at_ = kNever;  // It is kNever until the oldest request has been sent.
};

}  // namespace annulus::consensus
