// The further load of `annulus chaos --everything` on one server. It overfills the store with cache
// entries, writes and reads keys and fields that expire, adds to a stream, runs a script that
// leaves its keys, and subscribes to the events of all this. FeatureChecks judges what comes back.
#pragma once

#include <cstdint>

#include "tests/chaos/feature_checks.h"
#include "tests/chaos/pipeline.h"

namespace annulus::chaos {

class FeatureClient {
 public:
  FeatureClient(const Network& network, std::uint32_t server, const Settings& settings,
                std::uint64_t seed, FeatureChecks& checks)
      : server_(server),
        settings_(settings),
        random_(seed + server),
        checks_(checks),
        commands_(network, server),
        subscriber_(network, server) {}

  /// A silent client sends nothing new.
  void poll(bool is_silent);
  /// Two full groups cannot merge, so the cache entries are deleted meanwhile.
  void set_merging(bool is_merging) { is_merging_ = is_merging; }

 private:
  void on_message(const Reply& reply, const Interval& interval);
  void send_round();
  void write_cache_entry();
  void delete_cache_entries();
  void write_probe();
  void read_probe();
  void add_to_stream();

  const std::uint32_t server_;
  const Settings& settings_;
  bench::Random random_;
  FeatureChecks& checks_;
  Pipeline commands_;
  Nanos send_at_ = 0;
  bool is_merging_ = false;
  Pipeline subscriber_;
  SequenceCursor cursor_;
};

}  // namespace annulus::chaos
