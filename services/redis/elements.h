// What hashes, sets and sorted sets share. They find an element under a key that begins with its
// hash. That hash is also the cursor of their SCAN commands, which therefore return every element
// that is there all the time, however the collection changes in between.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "services/kv/collections/element_key.h"
#include "services/kv/kv_glob.h"
#include "services/redis/call.h"

namespace annulus::statemachine::kv::redis {

void append_element_hash(std::string& key, std::uint32_t hash);
std::uint32_t element_hash_in(std::string_view key, std::size_t prefix_bytes);

/// The arguments of HSCAN and its like.
struct ElementScan {
  std::uint64_t cursor = 0;
  std::int64_t count = 10;
  std::optional<Glob> pattern;  // It is absent if every element matches.
  bool with_values = true;      // or scores

  // Each of these replies with an error if it returns false.
  bool parse_cursor(Call& call);
  bool parse_options(Call& call);

  bool matches(std::string_view element) { return !pattern || pattern->matches(element); }
};

/// Executes HSCAN and its like on the key in argument 1. The elements are the items whose keys
/// begin with `prefix`. `write_value` writes what follows an element in the reply; it is null for
/// sets.
void scan_elements(Call& call, KvType type, std::string_view prefix,
                   void (*write_value)(Output& reply, std::string_view value));

/// Up to `count` different ranks below `size`, chosen at random, in ascending order.
std::vector<std::uint64_t> distinct_random_ranks(Call& call, std::uint64_t size,
                                                 std::uint64_t count);

/// The count of HRANDFIELD and its like. A negative one allows an element to be repeated.
struct RandomCount {
  std::int64_t count = 0;
  bool with_values = false;

  /// Reads arguments 2 and 3. `option` is the word that asks for values, or empty if there is none.
  /// Replies with an error if it returns nothing.
  static std::optional<RandomCount> parse(Call& call, std::string_view option);

  /// Writes the header of the reply, and calls `write(rank)` for each element that is chosen.
  template <typename Write>
  void reply(Call& call, std::uint64_t size, const Write& write) const {
    Output& out = call.reply();
    const auto wanted = static_cast<std::uint64_t>(count < 0 ? -count : count);
    const std::uint64_t chosen = count < 0 && size != 0 ? wanted : std::min(wanted, size);
    const auto write_one = [&](std::uint64_t rank) {
      if (with_values && out.resp3()) out.array(2);
      write(rank);
    };
    out.array(with_values && !out.resp3() ? 2 * chosen : chosen);
    if (count < 0) {
      for (std::uint64_t i = 0; i < chosen && !out.overflowed(); ++i) write_one(call.random(size));
      return;
    }
    for (const std::uint64_t rank : distinct_random_ranks(call, size, chosen)) {
      if (!out.overflowed()) write_one(rank);
    }
  }
};

}  // namespace annulus::statemachine::kv::redis
