// Commands drawn from a seed: few keys, many conflicts, values that name their writer, and now and
// then one that takes many frames.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "node/simulation/world/rng.h"
#include "services/btree/btree_codec.h"
#include "services/kv/kv_codec.h"
#include "tests/history/linearizability.h"
#include "tests/sim/workloads/key_generator.h"

namespace annulus::sim {

using namespace history;  // the model, and what clients saw of the cluster

struct Draw {
  std::uint8_t service = 0;
  bool read_only = false;
  std::string body;
};

Draw to_draw(const statemachine::kv::KvRequest& request);
/// A command of the key-value store with `items`.
Draw to_draw(statemachine::kv::KvOp op, const std::vector<std::string>& items,
             std::uint8_t flags = 0);
Draw to_draw(const statemachine::btree::BtreeRequest& request);
/// An atomic command without parts, and one more of them.
Draw empty_group();
void append_part(Draw& group, const Draw& one);

struct WorkloadOptions {
  std::uint32_t kv_keys = 30;              // of each space
  std::uint32_t btree_keys = 150;          // of each space
  std::uint32_t value_bytes_max = 20'000;  // of the rare large values
  std::uint32_t large_ppm = 10'000;
  std::uint32_t read_ppm = 400'000;
  std::uint32_t btree_ppm = 350'000;
  std::uint32_t atomic_ppm = 30'000;
  std::uint32_t move_ppm = 20'000;
  std::uint32_t items_ppm = 100'000;  // of the key-value store's: several keys in one command
  std::uint32_t long_ppm = 0;         // groups of more than `long_bytes`, which no value holds
  std::uint32_t long_bytes = 40'000;
  bool crowded = false;  // keys in few segments, which they fill
  bool whole = false;    // some commands concern all that a service holds
};

class Workload {
 public:
  Workload(Rng rng, const WorkloadOptions& options)
      : rng_(rng), options_(options), keys_(options.kv_keys, options.btree_keys, options.crowded) {}

  /// A command that touches only `space`. `writer` appears in every value it writes.
  Draw draw(const KeySpace& space, const std::string& writer);
  /// A command that spans both partitions: multi-key reads and writes, ranges, groups.
  Draw draw_across(const std::string& writer);
  /// Tells it the reply to one of its commands. Later transactions depend on what a watch answered.
  void on_reply(const Operation& operation);

 private:
  /// `name` is the key; if it is empty, one is drawn.
  Draw draw_kv(const KeySpace& space, const std::string& writer, std::string name = {});
  Draw draw_kv_read(const KeySpace& space);
  Draw draw_kv_items(const KeySpace* spaces, std::size_t count, const std::string& writer,
                     bool read);
  Draw draw_move(const KeySpace& space);
  Draw draw_of_one_key(const KeySpace& space, const std::string& writer);
  Draw draw_btree(const KeySpace& space, const std::string& writer);
  Draw draw_atomic(const KeySpace* spaces, std::size_t count, const std::string& writer);
  Draw draw_long(const KeySpace* spaces, std::size_t count, const std::string& writer);
  Draw draw_long_put(const KeySpace* spaces, std::size_t count, const std::string& writer);
  Draw draw_crowded(const KeySpace& space, const std::string& writer);
  Draw draw_colliding(const KeySpace& space, const std::string& writer);
  Draw draw_watch(const KeySpace& space, const std::string& writer);
  Draw draw_whole();
  Draw draw_timed(const KeySpace& space, const std::string& writer);
  Draw draw_removal(const KeySpace& space);
  Draw draw_run(const KeySpace& space, const std::string& writer, bool insert);
  bool wants_long() { return options_.long_ppm != 0 && rng_.chance(options_.long_ppm); }
  std::string value(const std::string& writer, std::uint32_t bytes_max);

  Rng rng_;
  WorkloadOptions options_;
  KeyGenerator keys_;
  std::int64_t now_ = 1'000;
  std::string condition_;  // a kUnchanged for the last watch, until a transaction has used it
};

}  // namespace annulus::sim
