#include "proxy/cluster/publish_throttle.h"

#include <algorithm>
#include <utility>

namespace annulus::proxy {
namespace {

/// The windows of a proxy's threads together are this part of a hub's log. The rest is for other
/// proxies, for long messages, and for scripts that publish more than they were charged.
constexpr std::uint64_t kWindowsPerLog = 16;
/// A hub without members stores nothing, so the window only matters if one joins.
constexpr std::uint64_t kWindowsWithoutMembers = 8;
/// The proxy cannot know what a script publishes, so each one counts as this part of the window.
constexpr std::uint64_t kScriptsPerWindow = 1'024;
/// The hub is asked this often for each window, so that publishers need not wait for the answer.
constexpr std::uint64_t kQuestionsPerWindow = 4;
constexpr Nanos kQuestionInterval = kMillisecond;
/// This covers what a message takes in the log beyond the size of its command.
constexpr std::uint64_t kMessageOverheadBytes = 32;
/// The window is this small until the store's limit is known.
constexpr std::uint64_t kWindowBytesMin = 16'384;

}  // namespace

PublishThrottle::PublishThrottle(const ThreadState& state, const statemachine::Client& client,
                                 consensus::ClusterClock& time, SessionPool& sessions,
                                 std::size_t slots)
    : client_(client),
      time_(time),
      sessions_(sessions),
      deadline_(state.options.deadline),
      threads_(state.shared.threads.size()),
      window_bytes_(kWindowBytesMin),
      charges_(slots) {
  hubs_.reserve(statemachine::kPartitionsMax);  // Charges point to the hubs.
}

void PublishThrottle::set_store_limit(std::uint64_t bytes) {
  window_bytes_ = std::max(hub_log_bytes_max(bytes) / kWindowsPerLog / threads_, kWindowBytesMin);
}

/// A transaction for several partitions has its PUBLISH commands in the first one.
PublishThrottle::Hub& PublishThrottle::hub_at(std::uint32_t place) {
  if (place >= statemachine::kPartitionsMax) place = 0;
  const auto found =
      std::ranges::find_if(hubs_, [place](const Hub& hub) { return hub.address.place == place; });
  return found == hubs_.end() ? hubs_.emplace_back(Hub{.address = hub_of(client_, place)}) : *found;
}

bool PublishThrottle::is_open(const Hub& hub, Nanos now) const {
  const std::uint64_t bytes = hub.backlog_bytes + hub.submitted_bytes - hub.included_bytes;
  return bytes < window_bytes_ * (hub.has_members ? 1 : kWindowsWithoutMembers) ||
         hub.unanswered_since <= now - deadline_;
}

bool PublishThrottle::admit(Connection& connection, std::uint32_t place, Nanos now) {
  Hub& hub = hub_at(place);
  if (is_open(hub, now)) return true;
  connection.parked = true;
  hub.parked.push_back({&connection, connection.id});
  return false;
}

void PublishThrottle::on_submitted(std::uint32_t slot, std::uint32_t place, PublishLoad load) {
  Hub& hub = hub_at(place);
  const std::uint64_t bytes =
      load.bytes + kMessageOverheadBytes + load.scripts * (window_bytes_ / kScriptsPerWindow);
  charges_[slot] = {&hub, bytes};
  hub.submitted_bytes += bytes;
  ++commands_in_flight_;
}

void PublishThrottle::settle(std::uint32_t slot) {
  const Charge charge = std::exchange(charges_[slot], {});
  if (charge.hub == nullptr) return;
  charge.hub->completed_bytes += charge.bytes;
  --commands_in_flight_;
}

Connection* PublishThrottle::release(Nanos now) {
  for (Hub& hub : hubs_) {
    while (!hub.parked.empty() && is_open(hub, now)) {
      const Parked parked = hub.parked.front();
      hub.parked.pop_front();
      if (parked.connection->id == parked.id) return parked.connection;
    }
  }
  return nullptr;
}

bool PublishThrottle::wants_backlog(const Hub& hub) const {
  return !hub.is_asking && (!hub.parked.empty() || hub.completed_bytes - hub.asked_bytes >=
                                                       window_bytes_ / kQuestionsPerWindow);
}

void PublishThrottle::poll(Nanos now) {
  for (Hub& hub : hubs_) {
    if (wants_backlog(hub) && now >= hub.ask_again_at) ask(hub, now);
  }
}

void PublishThrottle::ask(Hub& hub, Nanos now) {
  hub.unanswered_since = std::min(hub.unanswered_since, now);
  hub.ask_again_at = now + kQuestionInterval;
  const std::vector<std::byte> question = hub_command_body(
      redis::kHubReadCommand, {.key_class = hub.address.key_class, .member = redis::kNoHubMember},
      time_.now_ms());
  const std::uint64_t tag = tag_for(static_cast<std::uint64_t>(&hub - hubs_.data()));
  hub.is_asking =
      sessions_.submit_own(hub.address.place, statemachine::kReadOnly, question, tag, now);
  if (hub.is_asking) hub.asked_bytes = hub.completed_bytes;
}

void PublishThrottle::on_answer(const statemachine::Completion& completion, Nanos now) {
  Hub& hub = hubs_[id_of(completion)];
  hub.is_asking = false;
  hub.ask_again_at = now + kQuestionInterval;
  if (completion.status != statemachine::CommandStatus::kOk) return;
  redis::HubBacklog backlog{.bytes = 0, .members = 1};
  std::string_view content = hub_reply_content(completion, '$').value_or("");
  take_wire(content, backlog);
  hub.backlog_bytes = backlog.bytes;
  hub.has_members = backlog.members != 0;
  hub.included_bytes = hub.asked_bytes;
  hub.unanswered_since = kNever;
}

Nanos PublishThrottle::deadline(Nanos now) const {
  Nanos deadline = kNever;
  for (const Hub& hub : hubs_) {
    if (!hub.parked.empty() && is_open(hub, now)) return now;
    if (wants_backlog(hub)) deadline = std::min(deadline, hub.ask_again_at);
  }
  return deadline;
}

}  // namespace annulus::proxy
