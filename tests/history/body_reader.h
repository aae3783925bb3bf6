// Reads the bodies of commands for the model.
#pragma once

#include <cstdint>
#include <cstring>

#include "dataplane/result.h"
#include "tests/history/model.h"

namespace annulus::history {

/// Takes wire fields off the front of a body; the simulator only makes well-formed ones.
class Reader {
 public:
  explicit Reader(Bytes bytes) : rest_(bytes) {}
  std::uint64_t number(std::size_t bytes) {
    std::uint64_t value = 0;
    CHECK(rest_.size() >= bytes);
    std::memcpy(&value, rest_.data(), bytes);
    rest_ = rest_.subspan(bytes);
    return value;
  }
  std::string text(std::size_t bytes) { return as_string(take(bytes)); }
  Bytes take(std::size_t bytes) {
    CHECK(rest_.size() >= bytes);
    const Bytes taken = rest_.first(bytes);
    rest_ = rest_.subspan(bytes);
    return taken;
  }

 private:
  Bytes rest_;
};

/// Of a kv body: what follows its op and flags.
struct Lengths {
  std::uint64_t key;
  std::uint64_t value;
  std::uint64_t expected;
};
inline Lengths read_lengths(Reader& reader) {
  Lengths lengths{};
  lengths.key = reader.number(1);
  const bool wide = reader.number(1) != 0;
  lengths.value = reader.number(2);
  lengths.expected = reader.number(2);
  if (!wide) return lengths;
  lengths.value = reader.number(4);
  lengths.expected = reader.number(4);
  lengths.key = reader.number(2);
  reader.take(6);
  return lengths;
}

}  // namespace annulus::history
