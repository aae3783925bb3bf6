#include "node/server/group_watch.h"

#include "dataplane/threads.h"
#include "node/server/health/cluster_verdict.h"

namespace annulus::tools {
namespace {

constexpr std::chrono::milliseconds kGroupPatience{700};
constexpr std::chrono::seconds kGroupsAskedEvery{2};
constexpr std::chrono::seconds kGroupsOutdatedAfter{15};

}  // namespace

GroupWatch::~GroupWatch() {
  if (thread_.joinable()) thread_.join();
}

std::optional<GroupSummary> GroupWatch::summary() {
  if (thread_.joinable()) {
    if (answer_.wait_for(Clock::duration::zero()) != std::future_status::ready) return summary_;
    thread_.join();
    summary_ = answer_.get();
  }
  const Clock::time_point now = Clock::now();
  if (now - asked_at_ < kGroupsAskedEvery) return summary_;
  if (now - asked_at_ > kGroupsOutdatedAfter) summary_.reset();
  asked_at_ = now;
  const auto answer = std::make_shared<std::promise<GroupSummary>>();
  answer_ = answer->get_future();
  const auto ask = [answer, &config = config_] {
    answer->set_value(make_report(config, ask_cluster(config, kGroupPatience)).summary);
  };
  const Status started =
      dataplane::start_background_thread(thread_, "group-watch", "to ask the other groups", ask);
  if (!started) summary_.reset();
  return summary_;
}

}  // namespace annulus::tools
