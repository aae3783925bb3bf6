// Finds out why a core has stalled, from what the kernel has counted for its thread. The stalls of
// all cores go into one list of the process, in which traces of batches look them up.
#pragma once

#include <array>
#include <cstdint>
#include <span>
#include <vector>

#include "dataplane/clock.h"
#include "dataplane/lock_free/seqlock.h"

namespace annulus::dataplane {

constexpr int kRecentSecondsMax = 60;

/// Keeps the latest of some rare events, and the longest of each second. Any thread may use it.
/// Cores never wait for each other, and lose or miss an event instead.
template <typename Event>
class RecentEvents {
 public:
  struct Entry {
    Nanos ended = 0;
    Nanos length = 0;
    Event event = {};
  };

  /// Without `is_listed`, the entry only competes for being the longest of its second.
  void add(const Entry& entry, bool is_listed = true) {
    if (is_listed) {
      latest_[listed_.fetch_add(1, std::memory_order_relaxed) % latest_.size()].try_change(
          [&](Entry& oldest) { oldest = entry; });
    }
    const Nanos second = entry.ended / kSecond;
    longest_[static_cast<std::size_t>(second) % longest_.size()].try_change([&](Entry& longest) {
      if (longest.ended / kSecond != second || longest.length < entry.length) longest = entry;
    });
  }
  /// For cores: calls `visit` with the listed entries that ended at `since` or later.
  template <typename Visit>
  void visit_latest(Nanos since, const Visit& visit) const {
    for (const Seqlock<Entry>& each : latest_) {
      const std::optional<Entry> entry = each.try_load();
      if (entry && entry->ended >= since && entry->length != 0) visit(*entry);
    }
  }

  /// These two wait for changes under way, and return the entries in no particular order.
  std::vector<Entry> latest(Nanos since) const { return copy(latest_, since); }
  std::vector<Entry> longest(Nanos since) const { return copy(longest_, since); }

 private:
  static std::vector<Entry> copy(std::span<const Seqlock<Entry>> entries, Nanos since) {
    std::vector<Entry> found;
    for (const Seqlock<Entry>& each : entries) {
      const Entry entry = each.load();
      if (entry.ended >= since && entry.length != 0) found.push_back(entry);
    }
    return found;
  }

  std::atomic<std::uint64_t> listed_{0};  // It only hands out places.
  std::array<Seqlock<Entry>, 128> latest_;
  std::array<Seqlock<Entry>, kRecentSecondsMax + 1> longest_;
};

/// The values travel in messages.
enum class StallCause : std::uint8_t { kWorked, kFaulted, kOffCpu, kCount };

/// It is padded with zeros, and empty if the stall was between two stages.
using StageName = std::array<char, 15>;
StageName stage_name(const char* name);

/// Tells the running threads apart.
inline std::uint64_t this_thread_token() {
  return reinterpret_cast<std::uintptr_t>(__builtin_thread_pointer());
}

struct Stall {
  std::uint64_t thread = 0;
  std::uint32_t cpu = 0;
  StallCause cause = StallCause::kWorked;
  StageName stage = {};
};
using RecentStalls = RecentEvents<Stall>;
RecentStalls& stalls_of_process();

/// One thread makes it and calls it.
class StallWatch {
 public:
  /// It reads the kernel's counts every `period`, which takes two system calls. Whatever else has
  /// taken the CPU since the last reading blurs the cause of a stall.
  StallWatch(Nanos now, Nanos period) : period_(period) { restart(now); }

  /// Call it at the start of each turn that does not follow a stall.
  void on_turn(Nanos now) {
    if (now - read_at_ >= period_) [[unlikely]] {
      restart(now);
    }
  }
  /// The thread has slept so long on purpose.
  void on_rest(Nanos length) { rested_ += length; }
  /// Records a stall that has just ended.
  void on_stall(Nanos now, Nanos length, const char* stage);

 private:
  struct Usage {
    Nanos on_cpu = 0;
    Nanos in_kernel = 0;
    std::int64_t minor_faults = 0;
    std::int64_t major_faults = 0;
  };

  void restart(Nanos now);

  const Nanos period_;
  Usage usage_;
  Nanos read_at_ = 0;
  Nanos rested_ = 0;  // since then
};

}  // namespace annulus::dataplane
