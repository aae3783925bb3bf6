// Draws single Redis commands for RedisWorkload: few keys of each type, elements that name their
// writer, and enough of them that collections grow into trees. Except in draw_unmodelled(), it
// uses exactly the forms that tests/history/redis_model.h knows.
#pragma once

#include <cstdint>
#include <deque>
#include <string>
#include <vector>

#include "node/simulation/world/rng.h"
#include "tests/history/redis_model.h"

namespace annulus::sim {

using history::redis::Words;

class RedisCommands {
 public:
  /// Each kind has keys of its own. A bag is a set for SPOP; see history::redis::Set.
  enum Kind : std::uint8_t { kList, kSet, kHash, kSortedSet, kStream, kBag, kLongList, kKinds };

  /// What the commands that are drawn next must keep to.
  struct Scope {
    std::string writer;
    /// All keys are in the last partition, however the state is divided.
    bool is_in_one_partition = false;
    /// The command is part of a script or a transaction. So it is short, it does not block, and the
    /// model can tell its exact reply.
    bool is_nested = false;
  };

  /// `letter` is that of a KeySpace. No command is much longer than `bytes_max`.
  RedisCommands(Rng rng, char letter, std::uint32_t bytes_max);

  void set_scope(Scope scope) { scope_ = std::move(scope); }
  Words draw();
  Words draw_blocking();
  /// A command that sets or reads when the fields of a hash expire.
  Words draw_field_expiry();
  /// One of many other commands, for a run whose replies are not judged.
  Words draw_unmodelled();
  /// Now and then it is a key of another type.
  std::string key(Kind kind);
  std::string key_of_any_type() { return key(any_type()); }
  /// Remembers ids of stream entries from a reply, to acknowledge, claim or remove them later.
  void note_entries(const std::string& key, const std::string& reply);

 private:
  struct KnownEntry {
    std::string key;
    std::string id;
  };

  Words draw_list();
  Words draw_set();
  Words draw_bag();
  Words draw_hash();
  Words draw_sorted_set();
  Words draw_stream();
  Words draw_group_read(bool blocks);
  Words draw_for_any_type();
  std::string fill_in(const std::string& word);

  Kind any_type() { return static_cast<Kind>(rng_.below(kStream + 1)); }
  std::string number(std::int64_t first, std::int64_t last) {
    return std::to_string(rng_.between(first, last));
  }
  std::string list_end() { return rng_.coin() ? "left" : "right"; }
  std::string group() { return rng_.chance(800'000) ? "jobs" : "audit"; }
  std::string consumer() { return "consumer" + number(0, 2); }
  std::string own_element();
  std::string shared_element();
  std::string element() { return rng_.coin() ? own_element() : shared_element(); }
  /// Adds the words of `draw()` once or, to make a tree, many times.
  template <typename Draw>
  Words with_some(Words words, const Draw& draw);

  Rng rng_;
  std::uint32_t bytes_max_;
  std::vector<std::vector<std::string>> keys_;  // by kind
  Scope scope_;
  std::uint32_t elements_ = 0;  // drawn so far
  std::deque<KnownEntry> entries_;
};

}  // namespace annulus::sim
