// Reads the elements of the forms in which Redis packs a small collection into one string.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "services/rdb/input.h"

namespace annulus::statemachine::kv::redis::rdb {

enum class Packing : std::uint8_t { kListpack, kZiplist, kIntset, kZipmap };

class PackedReader {
 public:
  /// Reads the string from `outer`, to which it also reports failures.
  PackedReader(Input& outer, Packing packing);

  /// Returns false at the end, or once `outer` has failed. An integer is returned in decimal.
  bool next(std::string& element);
  // These are for an element that must be there.
  void expect(std::string& element);
  std::uint64_t expect_integer();

 private:
  static std::string read_string(Input& outer);
  void read_header();
  bool read_element(std::string& element);
  void read_listpack_element(std::uint8_t first, std::string& element);
  void read_ziplist_element(std::uint8_t first, std::string& element);
  void read_zipmap_element(std::uint8_t first, std::string& element);

  Input& outer_;
  Packing packing_;
  std::string bytes_;
  Input input_;
  std::optional<std::uint64_t> announced_count_;
  std::uint64_t count_ = 0;
  std::uint64_t integer_bytes_ = 0;  // of an intset
};

}  // namespace annulus::statemachine::kv::redis::rdb
