// What time it is for commands that deal with expiry: this machine's clock, but never back, and
// never behind what other proxies have told the cluster. So it goes on at its pace even where the
// clocks of their machines differ.
#pragma once

#include <cstdint>

namespace annulus::proxy {

class ClusterTime {
 public:
  /// Ms since 1970.
  std::int64_t now_ms();
  /// The cluster knows that it is so late at least.
  void learn(std::int64_t ordered_ms);

 private:
  std::int64_t ahead_ms_ = 0;  // of this machine's clock
  std::int64_t last_ms_ = 0;
};

}  // namespace annulus::proxy
