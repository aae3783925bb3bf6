// Draws transactions from a seed. All clients share a few hot keys, and each of those is replaced
// after some writes, so that replies stay short and the state spreads over the key classes.
#pragma once

#include <vector>

#include "perf/bench/load/key_chooser.h"
#include "tests/chaos/history.h"

namespace annulus::chaos {

class Workload {
 public:
  /// `tag_partitions` has the partition of each hash tag from 1 on. If it is empty, keys have no
  /// tags.
  Workload(std::uint64_t seed, std::vector<std::uint32_t> tag_partitions,
           bool has_entities = false);

  Transaction draw(bool writes);
  /// Draws one command that the native client has, too.
  Transaction draw_native(bool writes);
  /// One connection writes two keys. Another reads them in the opposite order, behind a write of
  /// its own, so it must not see the second write without the first.
  struct Race {
    std::vector<Transaction> writer;
    std::vector<Transaction> reader;
  };
  Race draw_race();
  /// Together, these read every key that was drawn.
  std::vector<Transaction> final_reads() const;

 private:
  struct HotKey {
    Key key;
    std::uint32_t writes = 0;
  };

  Key new_key(KeyType type);
  std::uint32_t partition_bit(const Key& key) const;
  /// `types` has a bit for each KeyType that may be drawn.
  Access draw_access(unsigned types, bool is_write);
  Transaction draw_keys(Form form, unsigned types, std::uint64_t keys_max, bool writes);
  Transaction draw_tree(bool writes);

  bench::Random random_;
  const std::vector<std::uint32_t> tag_partitions_;
  const bool has_entities_;
  std::vector<HotKey> hot_;
  std::vector<Key> keys_;
  std::uint32_t tree_key_next_ = 0;
};

}  // namespace annulus::chaos
