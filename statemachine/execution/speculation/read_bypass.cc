#include "statemachine/execution/speculation/read_bypass.h"

#include <algorithm>
#include <bitset>

namespace annulus::statemachine {
namespace {

/// Keeps the positions of these descriptors apart from those in the ring.
constexpr std::uint64_t kBypassPositionBit = std::uint64_t{1} << 62U;

const CommandHeader* header_of(const Task& task) {
  return task.shared != nullptr ? task.shared->header : task.header;
}

}  // namespace

bool ReadBypass::publish(DescriptorRing& ring, std::uint32_t proposed,
                         std::uint32_t ownership_version) {
  CHECK(!is_busy_ && proposed != 0 && proposed <= ring.end() - ring.retired());
  CHECK(ring.next().runs.empty() && ring.next().guesses.all() == 0);
  // Workers meet, and collect parts, only in the order of the ring.
  const auto has_one_owner = [](const SharedCommand& command) {
    return command.owners == std::uint64_t{1} << command.collector;
  };
  if (!std::ranges::all_of(ring.next().shared, has_one_owner)) return false;
  if (!is_untouched(ring, proposed)) return false;
  const std::uint64_t number = published() + 1;
  descriptor_.take_content(ring.next());
  descriptor_.position = kBypassPositionBit | number;
  descriptor_.exclusive = workers_ == 1;
  descriptor_.ownership_version = ownership_version;
  descriptor_.cut = nullptr;
  descriptor_.growth = {};
  decided_below_ = ring.end() - proposed;
  descriptor_.outputs_end = ring.at(decided_below_).outputs_end;
  is_busy_ = true;
  served_.store(0, std::memory_order_relaxed);
  published_.store(number, std::memory_order_release);
  return true;
}

bool ReadBypass::retire() {
  DCHECK(served_.load(std::memory_order_relaxed) <= workers_);
  if (is_busy_ && served_.load(std::memory_order_acquire) == workers_) {
    is_busy_ = false;
    descriptor_.clear();
  }
  return !is_busy_;
}

/// Footprints are compared only for commands that may have a class in common.
bool ReadBypass::is_untouched(DescriptorRing& ring, std::uint32_t proposed) {
  static const ClassFilter kEverything = ClassFilter::everything();
  std::bitset<1'024> classes;
  writes_.clear();
  for (std::uint64_t at = ring.end() - proposed; at != ring.end(); ++at) {
    DCHECK(ring.at(at).state.load(std::memory_order_relaxed) == Descriptor::State::kProposed);
    DescriptorReader reader(ring.at(at));
    for (Task task; reader.next(kEverything, task);) {
      if (header_of(task) == nullptr || is_read(*header_of(task))) continue;
      task.shared != nullptr ? classes.set() : classes.set(raw(task.key_class) % classes.size());
      writes_.push_back(task);
    }
  }
  DescriptorReader reader(ring.next());
  for (Task read; reader.next(kEverything, read);) {
    const bool is_shared = read.shared != nullptr;
    if (!is_shared && (read.header == nullptr || !classes[raw(read.key_class) % classes.size()])) {
      continue;
    }
    for (const Task& write : writes_) {
      const bool may_meet =
          is_shared || write.shared != nullptr || write.key_class == read.key_class;
      if (may_meet && conflict(read, write)) return false;
    }
  }
  return true;
}

/// The keys of different services may seem to be the same, which only costs a rollback.
bool ReadBypass::conflict(const Task& read, const Task& write) {
  find_footprint(read, read_);
  find_footprint(write, written_);
  for (const Access& one : read_.accesses()) {
    for (const Access& other : written_.accesses()) {
      if (other.write && one.first <= other.last && other.first <= one.last) return true;
    }
  }
  return false;
}

void ReadBypass::find_footprint(const Task& task, Footprint& footprint) {
  footprint.clear();
  const Command command = task.shared != nullptr ? task.shared->command : task.command();
  const auto parts = router_.parts_of({header_of(task)->service, command.body});
  if (!parts) return;
  for (const AtomicCommand& part : *parts) services_[part.service]->footprint(part.body, footprint);
}

}  // namespace annulus::statemachine
