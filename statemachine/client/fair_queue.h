// Orders the senders that wait with a costly command, so that they share time and not turns. As in
// fair queueing, a virtual clock tells how much time each would have had in an even share. A sender
// is due when that has made up for what its last turn has cost.
#pragma once

#include <algorithm>
#include <cstdint>
#include <functional>
#include <iterator>
#include <optional>
#include <utility>
#include <vector>

#include "dataplane/clock.h"

namespace annulus::statemachine {

template <typename Sender>
class FairQueue {
 public:
  void reserve(std::size_t senders) { heap_.reserve(senders); }
  bool empty() const { return heap_.empty(); }
  const Sender& front() const { return heap_.front().sender; }

  /// The sender that was popped last keeps what it is owed from waiting for a long command.
  void push(const Sender& sender, Nanos last_cost) {
    const bool continues = popped_ && popped_->sender == sender;
    const Nanos start = continues ? std::min(popped_->due.first, clock_) : clock_;
    heap_.push_back({{start + last_cost, ++arrivals_}, sender});
    std::ranges::push_heap(heap_, std::greater(), &Entry::due);
  }
  Sender pop() {
    std::ranges::pop_heap(heap_, std::greater(), &Entry::due);
    const Sender first = popped_.emplace(heap_.back()).sender;
    heap_.pop_back();
    return first;
  }
  /// The sender that was popped last has sent a command of this cost.
  void charge(Nanos cost) { clock_ += 1 + cost / (std::ssize(heap_) + 1); }
  /// Calls `leaves` once for each sender, in no particular order.
  template <typename Predicate>
  void erase_if(const Predicate& leaves) {
    std::erase_if(heap_, [&](const Entry& entry) { return leaves(entry.sender); });
    std::ranges::make_heap(heap_, std::greater(), &Entry::due);
  }

 private:
  struct Entry {
    std::pair<Nanos, std::uint64_t> due;  // the virtual time, and the order of arrival
    Sender sender;
  };

  std::vector<Entry> heap_;
  std::optional<Entry> popped_;
  Nanos clock_ = 0;
  std::uint64_t arrivals_ = 0;
};

}  // namespace annulus::statemachine
