#include "statemachine/range_copy.h"

#include <algorithm>
#include <array>

#include "dataplane/hash.h"

namespace annulus::statemachine {

void copy_range(const StateParts& parts, consensus::Instance position, consensus::RangeCopy& copy) {
  OwnedService* const service = parts.on_demand(copy.service);
  if (service == nullptr && copy.service != kSystemService) return;
  const SegmentStore& store = *parts.store(copy.service);
  const KeyClasses classes{copy.first_class, copy.last_class};
  std::vector<SegmentId> segments;
  for (std::uint32_t i = 0; i < store.id_end(); ++i) {
    const SegmentId id{i};
    if (!store.live(id) || !classes.has(store.key_class(id))) continue;
    if (service == nullptr || !service->on_demand()->needed_first(id)) segments.push_back(id);
  }
  std::ranges::stable_sort(segments, {}, [&store](SegmentId id) { return store.key_class(id); });
  copy.bytes.clear();
  copy.bytes.reserve(segments.size() * store.segment_bytes());
  for (const SegmentId id : segments) {
    const std::span<const std::byte> bytes = store.bytes(id);
    copy.bytes.insert(copy.bytes.end(), bytes.begin(), bytes.end());
    copy.bytes.resize((copy.bytes.size() + 7) / 8 * 8);
  }
  copy.position = position;
  copy.room = service == nullptr ? 0 : service->room();
  copy.hash = hash_of(copy);
  copy.made = true;
}

std::uint64_t hash_of(const consensus::RangeCopy& copy) {
  const std::array<u64le, 5> what{copy.service, copy.first_class, copy.last_class,
                                  raw(copy.position), copy.room};
  return dataplane::hash_bytes(copy.bytes, dataplane::hash_bytes(std::as_bytes(std::span(what))));
}

std::span<const std::byte> take_segment(std::span<const std::byte>& left) {
  if (left.size() < sizeof(SegmentHeader)) return {};
  const std::uint64_t bytes = reinterpret_cast<const SegmentHeader*>(left.data())->used_bytes;
  const std::uint64_t whole = (bytes + 7) / 8 * 8;
  if (whole > left.size()) return {};
  return std::exchange(left, left.subspan(whole)).first(bytes);
}

}  // namespace annulus::statemachine
