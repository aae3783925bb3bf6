#include "services/kv/table/kv_scan.h"

#include <algorithm>

#include "services/kv/bucket_sort.h"
#include "services/kv/kv_key_space.h"

namespace annulus::statemachine::kv {

std::uint64_t scan_entries(const KvTable& table, std::uint64_t from, std::size_t most,
                           std::vector<const KvEntry*>& entries) {
  entries.clear();
  const auto class_index = static_cast<std::uint32_t>(from >> 32);
  const auto first = static_cast<std::uint32_t>(from);
  const std::uint64_t class_first = std::uint64_t{class_index} << 32;
  const KvIndex::Probe probe = table.index().locate(class_index, first);
  if (probe.segment == nullptr) return class_first + (std::uint64_t{1} << 32);
  const std::span<const Place> place = table.directory().places(class_index);
  const std::uint64_t last = probe.segment->last_position;
  const auto keep = [&](const KvEntry& entry) {
    if (entry.position >= first && !table.clocks().has_expired(entry, class_index))
      entries.push_back(&entry);
  };
  // Segments with the same start share the keys of that one position.
  for (std::uint32_t i = probe.index;; --i) {
    table.index().at(place[i]).for_each_live(keep);
    if (i == 0 || start_of(place[i - 1]) != start_of(place[i])) break;
  }
  // Names decide between equal positions, because the order within segments differs among replicas.
  const auto before = [](const KvEntry* a, const KvEntry* b) {
    if (a->position != b->position) return a->position < b->position;
    return as_text(a->key_span()) < as_text(b->key_span());
  };
  std::uint64_t next = last + 1;
  if (entries.size() > most) {
    // All of one position stay together.
    const auto nth = entries.begin() + static_cast<std::ptrdiff_t>(most);
    std::nth_element(entries.begin(), nth, entries.end(), before);
    const std::uint32_t position = (*nth)->position;
    next = std::uint64_t{position} + 1;
    entries.erase(std::partition(nth, entries.end(),
                                 [&](const KvEntry* each) { return each->position == position; }),
                  entries.end());
  }
  const auto position_in = [](const KvEntry* entry) { return entry->position; };
  bucket_sort(std::span{entries}, position_in, before);
  return class_first + next;
}

}  // namespace annulus::statemachine::kv
