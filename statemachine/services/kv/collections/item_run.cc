#include "statemachine/services/kv/collections/item_run.h"

#include <algorithm>
#include <bit>

namespace annulus::statemachine::kv {
namespace {

/// Adds `step` to the numbers from `at` on, in as many whole vectors as fit before `end`.
template <typename Vector>
char* add_to_vectors(char* at, const char* end, std::uint16_t step) {
  static_assert(std::endian::native == std::endian::little);
  for (auto left = static_cast<std::size_t>(end - at) / sizeof(Vector); left != 0; --left) {
    Vector numbers;
    std::memcpy(&numbers, at, sizeof(numbers));
    numbers += step;
    std::memcpy(at, &numbers, sizeof(numbers));
    at += sizeof(numbers);
  }
  return at;
}

}  // namespace

void encode_item(const Item& item, char* to) {
  if (item.key.size() >= 0x80) *to++ = static_cast<char>(0x80U | item.key.size() >> 8U);
  *to++ = static_cast<char>(item.key.size() & 0xffU);
  std::copy(item.value.begin(), item.value.end(), std::copy(item.key.begin(), item.key.end(), to));
}

bool RunView::sound(std::string_view bytes, bool allows_stubs) {
  const RunView run(bytes.data());
  if (bytes.size() < sizeof(u16le) || bytes.size() < run.head_bytes() ||
      bytes.size() < run.bytes()) {
    return false;
  }
  for (std::uint32_t i = 0; i < run.count(); ++i) {
    if (run.begin_of(i + 1) <= run.begin_of(i)) return false;
  }
  for (std::uint32_t i = 0; i < run.count(); ++i) {
    const std::string_view encoded = run[i];
    if (is_stub(encoded)) {
      if (!allows_stubs || encoded.size() != sizeof(ItemStub)) return false;
      continue;
    }
    const bool is_long = static_cast<std::uint8_t>(encoded[0]) >= 0x80;
    if (is_long && encoded.size() < 2) return false;
    const std::size_t key_bytes = decode_item(encoded).key.size();
    if (is_long != (key_bytes >= 0x80) || encoded_bytes(key_bytes, 0) > encoded.size())
      return false;
  }
  return true;
}

/// `by` may have wrapped around, to subtract.
void RunEditor::shift_ends(std::uint32_t first, std::size_t by) {
  using Sixteen = std::uint16_t __attribute__((vector_size(32)));
  using Four = std::uint16_t __attribute__((vector_size(8)));
  const auto step = static_cast<std::uint16_t>(by);
  const char* const end = memory_ + head_bytes();
  char* const at = add_to_vectors<Sixteen>(memory_ + sizeof(u16le) * (1 + first), end, step);
  add_to_vectors<std::uint16_t>(add_to_vectors<Four>(at, end, step), end, step);
}

char* RunEditor::insert(std::uint32_t index, std::size_t bytes) {
  const std::size_t begin = begin_of(index);
  char* const place = memory_ + head_bytes() + begin;
  char* const end_field = memory_ + sizeof(u16le) * (1 + index);
  std::memmove(place + sizeof(u16le) + bytes, place, begin_of(count()) - begin);
  std::memmove(end_field + sizeof(u16le), end_field, static_cast<std::size_t>(place - end_field));
  numbers()[0] = static_cast<std::uint16_t>(count() + 1);
  numbers()[1 + index] = static_cast<std::uint16_t>(begin);
  shift_ends(index, bytes);
  return place + sizeof(u16le);
}

char* RunEditor::resize(std::uint32_t index, std::size_t bytes) {
  char* const place = memory_ + head_bytes() + begin_of(index);
  const std::size_t before = (*this)[index].size();
  if (bytes == before) return place;
  std::memmove(place + bytes, place + before, begin_of(count()) - begin_of(index + 1));
  shift_ends(index, bytes - before);
  return place;
}

void RunEditor::erase(std::uint32_t first, std::uint32_t erased) {
  const std::size_t begin = begin_of(first);
  const std::size_t end = begin_of(first + erased);
  const std::size_t rest_bytes = begin_of(count()) - end;
  const std::size_t field_bytes = sizeof(u16le) * erased;
  char* const items = memory_ + head_bytes();
  char* const end_field = memory_ + sizeof(u16le) * (1 + first);
  std::memmove(end_field, end_field + field_bytes,
               static_cast<std::size_t>(items + begin - end_field) - field_bytes);
  std::memmove(items + begin - field_bytes, items + end, rest_bytes);
  numbers()[0] = static_cast<std::uint16_t>(count() - erased);
  shift_ends(first, begin - end);
}

void RunEditor::append(const RunView& other, std::uint32_t first) {
  const std::uint32_t before = count();
  const std::uint32_t added = other.count() - first;
  std::size_t end = begin_of(before);
  char* const items = memory_ + head_bytes() + sizeof(u16le) * added;
  std::memmove(items, memory_ + head_bytes(), end);
  for (std::uint32_t i = 0; i < added; ++i) {
    const std::string_view encoded = other[first + i];
    end += encoded.copy(items + end, encoded.size());
    numbers()[1 + before + i] = static_cast<std::uint16_t>(end);
  }
  numbers()[0] = static_cast<std::uint16_t>(before + added);
}

}  // namespace annulus::statemachine::kv
