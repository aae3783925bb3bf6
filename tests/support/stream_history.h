// Checks what the ordered streams of a client saw of some counters, by replaying their commands on
// a sequential model. Each increment returns a different value, so the replay needs no search.
#pragma once

#include <cstdint>
#include <deque>
#include <map>
#include <set>
#include <string>
#include <utility>
#include <vector>

namespace annulus::statemachine {

class StreamHistory {
 public:
  struct Operation {
    std::uint32_t stream = 0;
    std::uint32_t counter = 0;  // All counters begin at 0.
    bool is_increment = false;
    std::int64_t value = 0;  // in its reply
    // These two count the completions before its submission, and before its own completion.
    std::size_t submitted = 0;
    std::size_t completed = 0;
  };

  /// Takes the operations of each stream in the order of their submission.
  void add(const Operation& operation) {
    streams_[operation.stream].push_back(operation);
    completions_.insert(operation.completed);
    if (!operation.is_increment) readers_.insert({operation.counter, operation.value});
  }

  /// Returns nothing if one order of all operations explains every reply, and respects both real
  /// time and the order of each stream. Otherwise it describes the operations that are stuck.
  std::string replay() {
    for (bool has_moved = true; has_moved;) {
      has_moved = false;
      for (auto& [stream, operations] : streams_) {
        for (; !operations.empty() && try_apply(operations.front()); operations.pop_front()) {
          has_moved = true;
        }
      }
    }
    std::string stuck;
    for (const auto& [stream, operations] : streams_) {
      if (operations.empty()) continue;
      const Operation& next = operations.front();
      stuck += "stream " + std::to_string(stream) + (next.is_increment ? " raised" : " read") +
               " counter " + std::to_string(next.counter) + " and got " +
               std::to_string(next.value) + ", but the model has " +
               std::to_string(values_[next.counter]) + "\n";
    }
    return stuck;
  }

 private:
  bool try_apply(const Operation& operation) {
    if (*completions_.begin() < operation.submitted) return false;
    std::int64_t& value = values_[operation.counter];
    const auto reader = readers_.find({operation.counter, value});
    if (operation.is_increment) {
      if (operation.value != value + 1 || reader != readers_.end()) return false;
      ++value;
    } else {
      if (operation.value != value) return false;
      readers_.erase(reader);
    }
    completions_.erase(operation.completed);
    return true;
  }

  std::map<std::uint32_t, std::int64_t> values_;
  // These three hold the operations that have not been replayed.
  std::map<std::uint32_t, std::deque<Operation>> streams_;
  std::set<std::size_t> completions_;
  std::multiset<std::pair<std::uint32_t, std::int64_t>> readers_;  // by counter and value
};

}  // namespace annulus::statemachine
