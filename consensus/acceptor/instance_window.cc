#include "consensus/acceptor/instance_window.h"

#include <bit>
#include <cstring>

#include "dataplane/prefetch.h"

namespace annulus::consensus {

InstanceWindow::InstanceWindow(const Configuration& configuration, const AcceptorOptions& options,
                               AcceptorCounters& counters)
    : configuration_(configuration),
      options_(options),
      counters_(counters),
      slots_(options.retain) {
  CHECK(std::has_single_bit(options.retain) && options.retain >= kUndecidedMax);
  CHECK(options.retain_bytes >= 2 * options.undecided_bytes);
}

void InstanceWindow::restore(const RecoveredAcceptor& recovered,
                             const std::optional<InstanceRange>& relearn,
                             dataplane::BufferPool& pool) {
  held_from_ = accepted_below_ = chosen_below_ = relearn ? relearn->from : recovered.chosen_below;
  seen_below_ = relearn ? relearn->below : chosen_below_;
  trimmed_below_ = recovered.trimmed_below;
  history_.restart(chosen_below_);
  const auto memory = [](const RecoveredAcceptor::Accept& accept) {
    return accept.value.membership() ? std::uint64_t{0} : accept.bytes.size();
  };
  // Chosen values stay in memory as far back as there is no gap and there is room.
  for (auto each = recovered.accepted.rbegin(); each != recovered.accepted.rend(); ++each) {
    if (each->instance + slots_.size() <= recovered.accepted.back().instance) break;
    if (each->instance + 1 != held_from_) continue;
    if (chosen_bytes_ + memory(*each) > options_.retain_bytes) break;
    chosen_bytes_ += memory(*each);
    held_from_ = each->instance;
  }
  std::uint64_t bytes_through = 0;
  for (const RecoveredAcceptor::Accept& accept : recovered.accepted) {
    CHECK(accept.instance < chosen_below_ + kUndecidedMax);
    if (accept.instance < held_from_) continue;
    Slot& entry = slot(accept.instance);
    entry.instance = accept.instance;
    entry.ballot = accept.ballot;
    entry.route = default_route(configuration_, accept.ballot);
    dataplane::Slice bytes;
    if (!accept.bytes.empty()) {
      bytes = pool.allocate();
      CHECK(bytes && accept.bytes.size() <= bytes.size());
      std::memcpy(bytes.mutable_data(), accept.bytes.data(), accept.bytes.size());
      bytes.truncate(static_cast<std::uint32_t>(accept.bytes.size()));
    }
    entry.held.set(accept.value, bytes);
    entry.chosen = accept.instance < recovered.chosen_below;
    if (accept.instance < chosen_below_) entry.bytes_through = bytes_through += memory(accept);
    note_accepted(entry);
    seen_below_ = std::max(seen_below_, accept.instance + 1);
  }
  history_.resume(recovered.mark);
}

void InstanceWindow::begin_at(Instance first) {
  chosen_below_ = accepted_below_ = seen_below_ = trimmed_below_ = held_from_ = first;
  history_.restart(first);
}

void InstanceWindow::skip_to(Instance below) {
  for (; held_from_ < std::min(below, seen_below_); ++held_from_) {
    Slot& entry = slot(held_from_);
    if (entry.instance != held_from_) continue;
    evicted_bytes_ = std::max(evicted_bytes_, entry.bytes_through);
    entry = Slot{};
  }
  if (chosen_below_ <= below) evicted_bytes_ = chosen_bytes_;
  trimmed_below_ = std::max(trimmed_below_, below);
  held_from_ = std::max(held_from_, trimmed_below_);
  if (chosen_below_ < trimmed_below_) history_.restart(trimmed_below_);
  chosen_below_ = std::max(chosen_below_, trimmed_below_);
  accepted_below_ = std::max(accepted_below_, trimmed_below_);
  seen_below_ = std::max(seen_below_, trimmed_below_);
}

InstanceWindow::Slot* InstanceWindow::admit(Instance instance, std::uint64_t durable) {
  if (instance < held_from_) {
    counters_[AcceptorCounter::kDropBehindLog].add();
    return nullptr;
  }
  Slot& entry = slot(instance);
  if (entry.instance == instance) return &entry;
  // An older instance may leave the slot only once it is chosen, because Phase 1 must find a value
  // that may be decided, and once it is durable, because it is then read from the log.
  const bool occupied = entry.instance != Instance{};
  if (instance >= chosen_below_ + kUndecidedMax ||
      (occupied && (entry.instance >= chosen_below_ || entry.number > durable))) {
    counters_[AcceptorCounter::kDropBeyondLog].add();
    return nullptr;
  }
  if (occupied) evict(entry);
  // The next slots have left the cache since their last use, and so have their buffers.
  dataplane::prefetch_object(slot(instance + 2));
  dataplane::prefetch_to_write(slot(instance + 1).held.bytes().buffer());
  entry.instance = instance;
  seen_below_ = std::max(seen_below_, instance + 1);
  return &entry;
}

void InstanceWindow::evict(Slot& entry) {
  held_from_ = std::max(held_from_, entry.instance + 1);
  evicted_bytes_ = std::max(evicted_bytes_, entry.bytes_through);
  if (!options_.durable) trimmed_below_ = std::max(trimmed_below_, held_from_);
  entry = Slot{};
}

void InstanceWindow::note_accepted(const Slot& slot) {
  accepted_below_ = std::max(accepted_below_, slot.instance + 1);
  if (slot.held.value().membership()) changes_below_ = std::max(changes_below_, slot.instance + 1);
}

void InstanceWindow::advance_chosen(std::uint64_t durable) {
  while (chosen_below_ < accepted_below_) {
    Slot& entry = slot(chosen_below_);
    if (!entry.has_accepted(chosen_below_) || !entry.chosen || entry.changes(configuration_)) break;
    const Value& value = entry.held.value();
    // Changes of members are few, and must be possible when the bytes allow no more commands.
    entry.bytes_through = chosen_bytes_ += value.membership() ? 0 : value.bytes;
    history_.append(value);
    ++chosen_below_;
  }
  while (chosen_bytes_ - evicted_bytes_ > options_.retain_bytes && held_from_ < chosen_below_) {
    Slot& entry = slot(held_from_);
    CHECK(entry.instance == held_from_);
    if (entry.number > durable) return;
    counters_[AcceptorCounter::kShed].add();
    evict(entry);
  }
}

void InstanceWindow::forget_votes() {
  for (Slot& entry : slots_) {
    entry.votes_ballot = kNoBallot;
    entry.votes = AcceptorSet{};
    entry.route = Route{};
  }
}

bool InstanceWindow::has_pending_change() const {
  for (Instance i = chosen_below_; i < changes_below_; ++i) {
    if (slot(i).has_accepted(i) && slot(i).changes(configuration_)) return true;
  }
  return false;
}

Instance InstanceWindow::kept_until(Instance from) const {
  const std::uint64_t most = options_.retain_bytes - options_.undecided_bytes;
  const Instance whole = from + (options_.retain - kChangesKept);
  if (chosen_bytes_ - evicted_bytes_ <= most || from >= chosen_below_) return whole;
  const std::uint64_t before =
      from > held_from_ ? std::max(evicted_bytes_, slot(from - 1).bytes_through) : evicted_bytes_;
  return chosen_bytes_ - before <= most ? whole : from;
}

}  // namespace annulus::consensus
