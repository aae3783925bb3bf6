// Reads the bodies of commands for the model, and writes the numbers of its replies.
#pragma once

#include <cstdint>
#include <cstring>
#include <string>
#include <utility>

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
  bool at_end() const { return rest_.empty(); }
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
  const bool wide = (reader.number(1) & 1U) != 0;
  lengths.value = reader.number(2);
  lengths.expected = reader.number(2);
  if (!wide) return lengths;
  lengths.value = reader.number(4);
  lengths.expected = reader.number(4);
  lengths.key = reader.number(2);
  reader.take(6);
  return lengths;
}

/// Calls `each(key, value)` for the items of a kv body that has them.
template <typename F>
void for_items(Bytes body, F each) {
  Reader reader(body);
  reader.number(3);
  const bool wide = (reader.number(1) & 1U) != 0;
  reader.number(2);
  const auto count = reader.number(2);
  for (std::uint64_t i = 0; i < count; ++i) {
    const auto value_bytes = reader.number(wide ? 4 : 2);
    const auto key_bytes = reader.number(wide ? 2 : 1);
    reader.number(wide ? 2 : 1);
    std::string key = reader.text(key_bytes);
    each(std::move(key), reader.text(value_bytes));
  }
}

inline void append_number(std::string& to, std::uint64_t value, std::size_t bytes) {
  to.append(reinterpret_cast<const char*>(&value), bytes);
}

}  // namespace annulus::history
