#include "proxy/cluster/hub_commands.h"

#include <algorithm>

#include "consensus/membership/partitions.h"
#include "services/kv/table/kv_directory.h"
#include "services/redis/body.h"
#include "services/redis/resp_reader.h"

namespace annulus::proxy {

namespace hubs = statemachine::kv::redis;

bool has_founding_partitions(const statemachine::Client& client) {
  return client.map() != nullptr && !client.map()->layout().has_slices();
}

HubAddress hub_of(const statemachine::Client& client, std::uint32_t partition) {
  const std::uint32_t count =
      client.map() != nullptr ? client.map()->partitions() : consensus::kSlices;
  const auto starts = statemachine::equal_partitions(statemachine::kv::kKeyClasses, count);
  return {static_cast<std::uint8_t>(starts[partition]), partition};
}

std::uint32_t hub_log_bytes_max(std::uint64_t store_limit_bytes) {
  return static_cast<std::uint32_t>(
      std::min<std::uint64_t>(store_limit_bytes / 8, hubs::kHubLogBytesMax));
}

std::vector<std::byte> hub_command_body(std::string_view command, const hubs::HubRequest& request,
                                        std::int64_t time_ms,
                                        std::span<const std::string> subscriptions) {
  std::vector<std::string_view> arguments{command, wire_text(request)};
  arguments.insert(arguments.end(), subscriptions.begin(), subscriptions.end());
  std::vector<std::byte> body(hubs::body_bytes(arguments));
  hubs::encode({.time = static_cast<std::uint64_t>(time_ms)}, arguments, body);
  return body;
}

std::optional<std::string_view> hub_reply_content(const statemachine::Completion& completion,
                                                  char type) {
  std::string_view reply = statemachine::kv::as_text(completion.reply);
  if (completion.status != statemachine::CommandStatus::kOk) return std::nullopt;
  const auto item = hubs::take_resp_item(reply);
  return item && item->type == type ? std::optional(item->text) : std::nullopt;
}

}  // namespace annulus::proxy
