#include "proxy/cluster_time.h"

#include <algorithm>
#include <chrono>

namespace annulus::proxy {
namespace {

std::int64_t machine_ms() {
  const auto since_1970 = std::chrono::system_clock::now().time_since_epoch();
  return std::chrono::duration_cast<std::chrono::milliseconds>(since_1970).count();
}

}  // namespace

std::int64_t ClusterTime::now_ms() {
  last_ms_ = std::max(last_ms_, machine_ms() + ahead_ms_);
  return last_ms_;
}

void ClusterTime::learn(std::int64_t ordered_ms) {
  ahead_ms_ = std::max(ahead_ms_, ordered_ms - machine_ms());
}

}  // namespace annulus::proxy
