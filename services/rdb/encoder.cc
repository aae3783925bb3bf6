#include "services/rdb/encoder.h"

#include <algorithm>

namespace annulus::statemachine::kv::redis::rdb {

void ListpackWriter::add(std::string_view text) {
  const std::size_t begin = elements_.size();
  if (text.size() < 0x40) {
    append_big_endian(elements_, 0x80U | text.size(), 1);
  } else if (text.size() < 0x1000) {
    append_big_endian(elements_, 0xe000U | text.size(), 2);
  } else {
    elements_ += '\xf0';
    append_little_endian(elements_, text.size(), 4);
  }
  elements_ += text;
  end_element(begin);
}

/// `bits` are those of a signed integer.
void ListpackWriter::add_integer(std::uint64_t bits) {
  const std::size_t begin = elements_.size();
  const auto number = static_cast<std::int64_t>(bits);
  if (bits < 0x80) {
    append_big_endian(elements_, bits, 1);
  } else if (number >= -0x1000 && number < 0x1000) {
    append_big_endian(elements_, 0xc000U | (bits & 0x1fffU), 2);
  } else {
    const bool is_narrow = number >= INT32_MIN && number <= INT32_MAX;
    elements_ += is_narrow ? '\xf3' : '\xf4';
    append_little_endian(elements_, bits, is_narrow ? 4 : 8);
  }
  end_element(begin);
}

void ListpackWriter::add_all(const ListpackWriter& other) {
  elements_ += other.elements_;
  count_ += other.count_;
}

/// The size has seven bits in each byte. The top bit is set in all but the first.
void ListpackWriter::end_element(std::size_t begin) {
  const std::size_t size = elements_.size() - begin;
  const std::size_t bytes = listpack_trailer_bytes(size);
  for (std::size_t i = bytes; i-- > 0;) {
    elements_ += static_cast<char>((size >> (7 * i) & 0x7fU) | (i + 1 == bytes ? 0 : 0x80U));
  }
  ++count_;
}

std::string ListpackWriter::finish() const {
  constexpr std::size_t kHeaderAndEndBytes = 7;
  std::string listpack;
  append_little_endian(listpack, elements_.size() + kHeaderAndEndBytes, 4);
  append_little_endian(listpack, std::min(count_, kUnknownPackedCount), 2);
  listpack += elements_;
  listpack += static_cast<char>(kPackedEnd);
  return listpack;
}

}  // namespace annulus::statemachine::kv::redis::rdb
