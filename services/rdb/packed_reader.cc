#include "services/rdb/packed_reader.h"

#include <array>

#include "services/rdb/format.h"
#include "services/redis/numbers.h"

namespace annulus::statemachine::kv::redis::rdb {
namespace {

/// In a ziplist or a zipmap, four bytes of a size follow this one.
constexpr std::uint8_t kLongPackedSize = 0xfe;

}  // namespace

PackedReader::PackedReader(Input& outer, Packing packing)
    : outer_(outer), packing_(packing), bytes_(read_string(outer)), input_(bytes_) {
  read_header();
}

std::string PackedReader::read_string(Input& outer) {
  std::string bytes;
  outer.string(bytes);
  return bytes;
}

void PackedReader::read_header() {
  if (packing_ == Packing::kZipmap) {
    input_.byte();
  } else if (packing_ == Packing::kIntset) {
    integer_bytes_ = input_.little_endian(4);
    announced_count_ = input_.little_endian(4);
    if (integer_bytes_ != 2 && integer_bytes_ != 4 && integer_bytes_ != 8) {
      input_.malformed("its integers have an unknown size");
    }
  } else {
    if (input_.little_endian(4) != bytes_.size()) input_.malformed("its size is wrong");
    if (packing_ == Packing::kZiplist) input_.bytes(4);  // the offset of the last element
    const std::uint64_t count = input_.little_endian(2);
    if (count != kUnknownPackedCount) announced_count_ = count;
  }
}

bool PackedReader::next(std::string& element) {
  const bool has_element = outer_.ok() && input_.ok() && read_element(element);
  if (has_element) {
    ++count_;
  } else if (input_.remaining() != 0 || count_ != announced_count_.value_or(count_)) {
    input_.malformed("its number of elements is wrong");
  }
  if (!input_.ok()) {
    outer_.malformed("a packed sequence is invalid: " + input_.status().error().message);
  }
  return has_element && outer_.ok();
}

void PackedReader::expect(std::string& element) {
  if (!next(element)) outer_.malformed("a packed sequence lacks an element");
}

std::uint64_t PackedReader::expect_integer() {
  std::string text;
  expect(text);
  std::int64_t number = 0;
  if (!parse_integer(text, number)) outer_.malformed("a packed sequence lacks an integer");
  return outer_.ok() ? static_cast<std::uint64_t>(number) : 0;
}

bool PackedReader::read_element(std::string& element) {
  if (packing_ == Packing::kIntset) {
    if (input_.remaining() == 0) return false;
    element = std::to_string(input_.signed_little_endian(integer_bytes_));
    return true;
  }
  const std::uint8_t first = input_.byte();
  if (first == kPackedEnd) return false;
  if (packing_ == Packing::kListpack) read_listpack_element(first, element);
  if (packing_ == Packing::kZiplist) read_ziplist_element(first, element);
  if (packing_ == Packing::kZipmap) read_zipmap_element(first, element);
  return true;
}

void PackedReader::read_listpack_element(std::uint8_t first, std::string& element) {
  constexpr std::array<std::size_t, 4> kIntegerBytes = {2, 3, 4, 8};
  const std::uint64_t begin = input_.offset() - 1;
  if (first < 0x80) {
    element = std::to_string(first);
  } else if (first < 0xc0) {
    element = input_.bytes(first & 0x3fU);
  } else if (first < 0xe0) {
    const int bits = (first & 0x1f) << 8 | input_.byte();
    element = std::to_string(bits < 0x1000 ? bits : bits - 0x2000);
  } else if (first < 0xf0) {
    element = input_.bytes((first & 0xfU) << 8U | input_.byte());
  } else if (first == 0xf0) {
    element = input_.bytes(input_.little_endian(4));
  } else if (first <= 0xf4) {
    element = std::to_string(input_.signed_little_endian(kIntegerBytes[first - 0xf1U]));
  } else {
    input_.malformed("an element has an unknown form");
  }
  // For the highest size that fits two or three bytes, Redis 7.0 writes a zero before those bytes.
  // Redis 8.8 does not.
  const std::uint64_t size = input_.offset() - begin;
  const bool is_shorter = input_.byte() != 0 && (size == 16'383 || size == 2'097'151);
  input_.bytes(listpack_trailer_bytes(size) - (is_shorter ? 2 : 1));
}

/// `first` begins the size of the previous element.
void PackedReader::read_ziplist_element(std::uint8_t first, std::string& element) {
  constexpr std::array<std::size_t, 4> kIntegerBytes = {2, 4, 8, 3};
  if (first == kLongPackedSize) input_.bytes(4);
  const std::uint8_t form = input_.byte();
  if (form < 0x40) {
    element = input_.bytes(form);
  } else if (form < 0x80) {
    element = input_.bytes((form & 0x3fU) << 8U | input_.byte());
  } else if (form < 0xc0) {
    element = input_.bytes(input_.big_endian(4));
  } else if ((form & 0xfU) == 0) {
    element = std::to_string(input_.signed_little_endian(kIntegerBytes[form >> 4U & 3U]));
  } else if (form == 0xfe) {
    element = std::to_string(input_.signed_little_endian(1));
  } else if (form > 0xf0 && form < 0xfe) {
    element = std::to_string(form - 0xf1);
  } else {
    input_.malformed("an element has an unknown form");
  }
}

void PackedReader::read_zipmap_element(std::uint8_t first, std::string& element) {
  const std::uint64_t size = first == kLongPackedSize ? input_.little_endian(4) : first;
  const bool is_value = count_ % 2 == 1;
  const std::uint8_t padding = is_value ? input_.byte() : 0;
  element = input_.bytes(size);
  input_.bytes(padding);
}

}  // namespace annulus::statemachine::kv::redis::rdb
