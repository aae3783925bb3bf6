// The further load of `annulus chaos --everything` on one server. It overfills the store with cache
// entries, writes and reads keys and fields that expire, adds to a stream, runs a script that
// leaves its keys, and subscribes to the events of all this. FeatureChecks judges what comes back.
#pragma once

#include <cstdint>
#include <deque>
#include <functional>
#include <optional>
#include <string>
#include <vector>

#include "tests/chaos/codec.h"
#include "tests/chaos/feature_checks.h"
#include "tests/chaos/network.h"

namespace annulus::chaos {

class FeatureClient {
 public:
  FeatureClient(const Network& network, std::uint32_t server, const Settings& settings,
                std::uint64_t seed, FeatureChecks& checks)
      : network_(network),
        server_(server),
        settings_(settings),
        random_(seed + server),
        checks_(checks) {}

  /// A silent client sends nothing new.
  void poll(bool is_silent);

 private:
  struct Link {
    std::optional<tools::RedisLink> socket;
    Nanos connect_at = 0;
    std::string output;
    std::string input;
  };
  /// It is not called for an error.
  using Handler = std::function<void(const Reply& reply, const Interval& interval)>;
  struct Pending {
    Nanos sent = 0;
    Handler handler;
  };

  /// Returns true if it has just connected.
  bool connect(Link& link) const;
  static void exchange(Link& link, const std::function<bool(const Reply&)>& on_reply);
  bool on_answer(const Reply& reply);
  bool on_message(const Reply& reply);

  void send(const std::vector<std::string>& words, Handler handler = {});
  void send_round();
  void write_cache_entry();
  void write_probe();
  void read_probe();
  void add_to_stream();

  const Network& network_;
  const std::uint32_t server_;
  const Settings& settings_;
  bench::Random random_;
  FeatureChecks& checks_;
  Link commands_;
  std::deque<Pending> pending_;
  Nanos send_at_ = 0;
  Link subscriber_;
  SequenceCursor cursor_;
};

}  // namespace annulus::chaos
