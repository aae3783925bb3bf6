#include "services/kv/collections/item_run.h"

#include <algorithm>
#include <bit>

#include "services/kv/joined_text.h"

namespace annulus::statemachine::kv {
namespace {

/// Adds `step` to the numbers from `at` to `end`. Returns false if they do not fill one vector.
template <typename Vector>
bool add_by_vectors(char* at, char* end, std::uint16_t step) {
  static_assert(std::endian::native == std::endian::little);
  if (static_cast<std::size_t>(end - at) < sizeof(Vector)) return false;
  // The last vector may overlap the one before, so it is read first.
  char* const last = end - sizeof(Vector);
  Vector last_numbers;
  std::memcpy(&last_numbers, last, sizeof(Vector));
  for (; at < last; at += sizeof(Vector)) {
    Vector numbers;
    std::memcpy(&numbers, at, sizeof(Vector));
    numbers += step;
    std::memcpy(at, &numbers, sizeof(Vector));
  }
  last_numbers += step;
  std::memcpy(last, &last_numbers, sizeof(Vector));
  return true;
}

constexpr std::ptrdiff_t kEndBytes = sizeof(u16le);

void move_by(std::ptrdiff_t by, char* begin, const char* end) {
  if (by != 0) std::memmove(begin + by, begin, static_cast<std::size_t>(end - begin));
}

}  // namespace

void encode_item(const Item& item, char* to) {
  if (item.key.size() >= 0x80) *to++ = static_cast<char>(0x80U | item.key.size() >> 8U);
  *to++ = static_cast<char>(item.key.size() & 0xffU);
  copy_text(copy_text(to, item.key), item.value);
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
  char* const at = memory_ + sizeof(u16le) * (1 + first);
  char* const end = memory_ + head_bytes();
  if (add_by_vectors<Sixteen>(at, end, step) || add_by_vectors<Four>(at, end, step)) return;
  add_by_vectors<std::uint16_t>(at, end, step);
}

void RunEditor::note_slide(std::ptrdiff_t by) {
  if (by == 0) return;
  *offset_ += static_cast<std::uint32_t>(by);
  memory_ += by;
  view(memory_);
}

void RunEditor::slide_to_front() {
  if (offset_ == nullptr) return;
  const std::ptrdiff_t by = -std::ptrdiff_t{*offset_};
  move_by(by, memory_, memory_ + bytes());
  note_slide(by);
}

/// Keeps the items on the longer side in place if there is room for that. Otherwise the free space
/// goes where the next insertions will probably need it.
std::ptrdiff_t RunEditor::slide_for_insert(std::uint32_t index, std::size_t bytes) const {
  if (offset_ == nullptr) return 0;
  const std::ptrdiff_t offset = *offset_;
  const auto added = static_cast<std::ptrdiff_t>(bytes) + kEndBytes;
  const auto left = static_cast<std::ptrdiff_t>(capacity_ - this->bytes()) - added;
  const std::ptrdiff_t by = 2 * index <= count() ? -added : -kEndBytes;
  if (offset + by >= 0 && offset + by <= left) return by;
  if (index == count()) return left / added * kEndBytes - offset;
  return (index == 0 ? left : left / 2) - offset;
}

char* RunEditor::insert(std::uint32_t index, std::size_t bytes) {
  const std::ptrdiff_t by = slide_for_insert(index, bytes);
  const std::size_t begin = begin_of(index);
  char* const end_field = memory_ + sizeof(u16le) * (1 + index);
  char* const place = memory_ + head_bytes() + begin;
  const char* const end = memory_ + this->bytes();
  // Parts that move down go first, and those that move up go from the back.
  if (by < 0) move_by(by, memory_, end_field);
  if (by < -kEndBytes) move_by(by + kEndBytes, end_field, place);
  if (place != end) move_by(by + kEndBytes + static_cast<std::ptrdiff_t>(bytes), place, end);
  if (by > -kEndBytes) move_by(by + kEndBytes, end_field, place);
  if (by > 0) move_by(by, memory_, end_field);
  note_slide(by);
  numbers()[0] = static_cast<std::uint16_t>(count() + 1);
  numbers()[1 + index] = static_cast<std::uint16_t>(begin);
  shift_ends(index, bytes);
  return place + by + kEndBytes;
}

char* RunEditor::resize(std::uint32_t index, std::size_t bytes) {
  const std::size_t before = (*this)[index].size();
  if (bytes != before) {
    if (offset_ != nullptr && *offset_ + this->bytes() + bytes - before > capacity_) {
      slide_to_front();
    }
    move_by(static_cast<std::ptrdiff_t>(bytes - before),
            memory_ + head_bytes() + begin_of(index + 1), memory_ + this->bytes());
    shift_ends(index, bytes - before);
  }
  return memory_ + head_bytes() + begin_of(index);
}

void RunEditor::erase(std::uint32_t first, std::uint32_t erased) {
  const std::size_t begin = begin_of(first);
  const std::size_t end = begin_of(first + erased);
  const std::ptrdiff_t field_bytes = kEndBytes * erased;
  const auto item_bytes = static_cast<std::ptrdiff_t>(end - begin);
  char* const items = memory_ + head_bytes();
  char* const end_field = memory_ + sizeof(u16le) * (1 + first);
  const char* const run_end = memory_ + bytes();
  const bool moves_front = 2 * first + erased < count();
  const std::ptrdiff_t by = offset_ == nullptr ? 0 : field_bytes + (moves_front ? item_bytes : 0);
  move_by(by - field_bytes, end_field + field_bytes, items + begin);
  move_by(by, memory_, end_field);
  move_by(by - field_bytes - item_bytes, items + end, run_end);
  note_slide(by);
  numbers()[0] = static_cast<std::uint16_t>(count() - erased);
  shift_ends(first, begin - end);
}

void RunEditor::append(const RunView& other, std::uint32_t first) {
  slide_to_front();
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
