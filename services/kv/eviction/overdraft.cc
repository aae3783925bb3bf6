#include "services/kv/eviction/overdraft.h"

#include <algorithm>
#include <utility>

#include "services/kv/eviction/victims.h"

namespace annulus::statemachine::kv {
namespace {

/// Segments are reserved for the headroom. A small store may take this much instead, because it has
/// two spare segments for each class, and only one class splits at a time.
constexpr std::int64_t kOverdraftBytesLeast = 32 << 20;
constexpr std::size_t kRepaidVictimsMax = 65'536;

/// Collects evictable entries in the order of their locators, until they weigh enough.
class OrderedVictims {
 public:
  OrderedVictims(const KvTable& table, std::span<const std::uint64_t> spared, std::int64_t weight)
      : table_(table), spared_(spared), weight_left_(weight) {}

  std::vector<Victim> collect_from(std::uint64_t start) && {
    const std::uint32_t position = position_of(start);
    for (std::uint32_t i = 0; i < kKeyClasses && !has_enough(); ++i) {
      const std::uint32_t key_class = (class_of(start) + i) % kKeyClasses;
      if (evictable_count(table_, key_class) == 0) continue;
      collect(key_class, position, UINT32_MAX);
      if (position != 0) collect(key_class, 0, position - 1);
    }
    return std::move(victims_);
  }

 private:
  struct Found {
    Victim victim;
    const KvEntry* entry;
  };

  bool has_enough() const { return weight_left_ <= 0 || victims_.size() == kRepaidVictimsMax; }
  void collect(std::uint32_t key_class, std::uint32_t first, std::uint32_t last);
  void take_found();

  const KvTable& table_;
  const std::span<const std::uint64_t> spared_;
  std::int64_t weight_left_;
  std::vector<Found> found_;
  std::vector<Victim> victims_;
};

/// Sibling segments hold the same positions, so their entries are ordered together.
void OrderedVictims::collect(std::uint32_t key_class, std::uint32_t first, std::uint32_t last) {
  const EvictionPolicy policy = policy_of(table_, key_class);
  const std::span<const Place> places = table_.directory().places(key_class);
  std::size_t at = table_.index().locate(key_class, first).index;
  while (at > 0 && start_of(places[at - 1]) == start_of(places[at])) --at;
  for (; at < places.size() && start_of(places[at]) <= last && !has_enough(); ++at) {
    const KvSegment& segment = table_.index().at(places[at]);
    const auto look_at = [&](const KvEntry& entry, std::uint16_t tag) {
      if (entry.position < first || entry.position > last) return;
      if (!is_evictable(policy, segment, entry)) return;
      found_.push_back({victim_of(key_class, entry, tag), &entry});
    };
    if (may_have_evictable(policy, segment)) segment.for_each(look_at);
    if (at + 1 == places.size() || start_of(places[at + 1]) != start_of(places[at])) take_found();
  }
}

void OrderedVictims::take_found() {
  const auto is_later = [](const Found& a, const Found& b) {
    if (a.victim.locator != b.victim.locator) return a.victim.locator > b.victim.locator;
    return as_text(a.entry->key_span()) > as_text(b.entry->key_span());
  };
  std::ranges::make_heap(found_, is_later);
  for (; !found_.empty() && !has_enough(); found_.pop_back()) {
    std::ranges::pop_heap(found_, is_later);
    if (std::ranges::binary_search(spared_, found_.back().victim.locator.get())) continue;
    victims_.push_back(found_.back().victim);
    weight_left_ -= counted_weight(*found_.back().entry, table_.rules());
  }
}

}  // namespace

void Overdraft::begin(std::int64_t weight) {
  free_up_to_ = std::max(weight, table_.limit());
  allowed_ = 0;
}

bool Overdraft::allows(std::int64_t weight, Rules rules) {
  // A write can take the TTL from the keys that were to pay for it. Such debts must not add up.
  const bool is_repayable = covers_all_keys(table_.clocks().main().eviction.policy());
  const std::int64_t base = is_repayable ? free_up_to_ : table_.limit();
  // A replica with too little memory for the limit has to stop at its first refusal.
  if (table_.limit() > table_.reserved() ||
      weight > std::max(with_headroom(table_.limit()), base + kOverdraftBytesLeast)) {
    return false;
  }
  const std::int64_t needed = std::max<std::int64_t>(weight - free_up_to_, 1);
  if (needed <= allowed_) return true;
  // The evictable keys must also pay for the excess that earlier writes have left.
  const std::int64_t older_excess = rules.tolerates_overdraft() ? free_up_to_ - table_.limit() : 0;
  const std::int64_t available = evictable_weight() - older_excess;
  // A script asks again for each of its writes, so it gets more than it needs if it can.
  if (needed <= available) allowed_ = 2 * needed <= available ? 2 * needed : needed;
  return needed <= allowed_;
}

std::int64_t Overdraft::evictable_weight() const {
  std::int64_t weight = 0;
  for (std::uint32_t c = 0; c < kKeyClasses; ++c) {
    if (evictable_count(table_, c) == 0) continue;
    weight +=
        table_.directory().client_weight(c, !covers_all_keys(policy_of(table_, c)), table_.rules());
  }
  return weight;
}

/// It is half of what one write may overdraw, so that the other half remains for the next write.
std::int64_t Overdraft::tolerated_excess(Rules rules) const {
  if (!rules.tolerates_overdraft() || is_random(table_.clocks().main().eviction.policy())) return 0;
  const std::int64_t limit = table_.limit();
  const std::int64_t headroom = with_headroom(limit) - limit;
  const std::int64_t tolerated = std::min(std::max(headroom, kOverdraftBytesLeast) / 2, limit);
  // Events reach their subscribers only while the headroom has room for the log of messages to
  // fill up, and for one more delivery.
  if (!hub_.wants_outputs()) return tolerated;
  const auto reserve = static_cast<std::int64_t>(hub_.reserve_bytes());
  return std::clamp<std::int64_t>(headroom - 2 * reserve, 0, tolerated);
}

std::int64_t Overdraft::debt(std::int64_t weight, Rules rules) const {
  const std::int64_t owed =
      weight - std::max(free_up_to_, table_.limit() + tolerated_excess(rules));
  return std::max<std::int64_t>(owed, 0);
}

std::vector<Victim> Overdraft::choose_victims(std::int64_t owed, std::uint64_t start,
                                              std::vector<std::uint64_t> spared) const {
  for (std::uint64_t& hash : spared) hash = (hash & kLocatorBits) | tag_of(hash);
  std::ranges::sort(spared);
  std::vector<Victim> victims = OrderedVictims(table_, spared, owed).collect_from(start);
  if (victims.empty()) victims = OrderedVictims(table_, {}, owed).collect_from(start);
  return victims;
}

}  // namespace annulus::statemachine::kv
