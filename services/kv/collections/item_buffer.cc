#include "services/kv/collections/item_buffer.h"

#include "services/kv/bucket_sort.h"

namespace annulus::statemachine::kv {

void ItemBuffer::sort(std::size_t first) {
  const auto is_before = [this](const Place& a, const Place& b) {
    if (a.word != b.word) return a.word < b.word;
    const int order = item_at(a).key.compare(item_at(b).key);
    return order != 0 ? order < 0 : a.offset < b.offset;
  };
  const auto word_of = [](const Place& place) { return place.word; };
  const std::span<Place> places = std::span{places_}.subspan(first);
  if (!std::ranges::is_sorted(places, is_before)) bucket_sort(places, word_of, is_before);
}

}  // namespace annulus::statemachine::kv
