#include "consensus/coordinator/promise_tracker.h"

#include <bit>

namespace annulus::consensus {

void PromiseTracker::reset() {
  promised_ = {};
  parts_ = {};
  unknown_ = {};
  for (Recovered& entry : recovered_) entry = Recovered{};
  below_ = kFirstInstance;
}

void PromiseTracker::merge(Instance instance, Ballot ballot, const Value& value,
                           std::uint32_t holder) {
  Recovered& entry = at(instance);
  // A lower instance in the same entry is one that another acceptor knows to be chosen.
  if (entry.instance > instance) return;
  if (entry.instance < instance) entry = Recovered{};
  entry.instance = instance;
  entry.listed = entry.listed | just(holder);
  if (ballot <= entry.ballot) return;
  entry.ballot = ballot;
  entry.holder = holder;
  entry.assembly.reset();
  entry.assembly.start(value);
  extend_to(instance + 1);
}

bool PromiseTracker::add_part(std::uint32_t acceptor, const Phase1B& part) {
  for (const Phase1BEntry& entry : entries<Phase1BEntry>(part, part.count)) {
    merge(Instance{entry.instance.get()}, Ballot{entry.ballot.get()}, from_wire(entry.value),
          acceptor);
  }
  set_unknown(acceptor, {Instance{part.unknown_from.get()}, Instance{part.unknown_below.get()}});
  // Parts of different answers do not add up, because the acceptor learns more between two answers.
  Parts& parts = parts_[acceptor];
  if (parts.answer != part.answer) parts = {part.answer, 0};
  parts.seen |= std::uint64_t{1} << part.part;
  return std::popcount(parts.seen) == part.parts;
}

bool PromiseTracker::has_majority() const { return size(promised_) >= configuration_.majority(); }

/// Whether every majority that can have decided `instance` contains an acceptor that has promised
/// and knows what it accepted there.
bool PromiseTracker::enough_know(Instance instance) const {
  const Recovered& entry = recovered_[raw(instance) % kUndecidedMax];
  int knowing = 0;
  for (std::uint32_t i = 0; i < configuration_.acceptors.size(); ++i) {
    const bool listed = entry.instance == instance && contains(entry.listed, i);
    if (has_promised(i) && (listed || !unknown_[i].contains(instance))) ++knowing;
  }
  return knowing + configuration_.majority() > static_cast<int>(configuration_.acceptors.size());
}

/// It also looks past the last reported accept, where a value that only a damaged log held may be
/// decided.
bool PromiseTracker::accepts_known(Instance from) const {
  for (const InstanceRange& range : unknown_) {
    for (Instance i = std::max(from, range.from); i < range.below; ++i) {
      if (!enough_know(i)) return false;
    }
  }
  return true;
}

}  // namespace annulus::consensus
