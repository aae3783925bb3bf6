// Whether the cluster executes redis::kRedisLevel yet. A proxy must send nothing of that level
// before, so it asks with a read that is malformed below it. It asks only while a command needs the
// answer, and never again once the level is reached, because levels only rise.
#pragma once

#include <cstdint>
#include <functional>
#include <string_view>
#include <utility>

#include "proxy/cluster/session_pool.h"
#include "proxy/jobs/background_job.h"

namespace annulus::proxy {

constexpr std::string_view kUpgradeNeeded =
    "ERR this needs feature level 2, and the cluster is at level 1: run `annulus cluster upgrade` "
    "once all nodes have this release";

class ClusterLevel final : public BackgroundJob {
 public:
  ClusterLevel(SessionPool& sessions, std::function<void()> on_reached)
      : sessions_(sessions), on_reached_(std::move(on_reached)) {}

  bool is_reached() const { return is_reached_; }
  /// Returns whether the cluster is known to be below the level. If not, a probe is sent, and the
  /// caller asks again later.
  bool is_known_below(Nanos now) {
    is_wanted_ |= now >= below_until_;
    return now < below_until_;
  }

  void poll(Nanos now) override {
    if (is_wanted_ && !is_probing_) send_probe(now);
  }
  void on_answer(const statemachine::Completion& completion, Nanos now) override;

 private:
  /// For this long an answer that the level is not reached is used without asking again.
  static constexpr Nanos kTrustedFor = 500 * kMillisecond;

  void send_probe(Nanos now);

  SessionPool& sessions_;
  const std::function<void()> on_reached_;
  bool is_reached_ = false;
  bool is_wanted_ = false;
  bool is_probing_ = false;
  Nanos below_until_ = INT64_MIN;
};

}  // namespace annulus::proxy
