#include "services/redis/script_info.h"

#include <string>

#include "services/kv/work_meter.h"
#include "services/redis/executor.h"
#include "services/redis/version.h"

namespace annulus::statemachine::kv::redis {
namespace {

bool asks_for_section(const Call& call, std::string_view section) {
  for (std::size_t i = 1; i < call.size(); ++i) {
    for (const std::string_view name : {section, {"default"}, {"all"}, {"everything"}}) {
      if (call.is(i, name)) return true;
    }
  }
  return call.size() == 1;
}

}  // namespace

void info_in_script(Call& call) {
  count_work(4'000 + 1'000 * call.size());
  std::string text;
  const auto add = [&](std::string_view section, const std::string& fields) {
    if (!asks_for_section(call, section)) return;
    text.append(text.empty() ? "# " : "\r\n# ").append(section).append("\r\n").append(fields);
  };
  add("Server", "redis_version:" + std::string(version_at(call.executor().rules()).text) +
                    "\r\nredis_mode:standalone\r\narch_bits:64\r\nserver_time_usec:" +
                    std::to_string(call.keys().calendar_time()) + "000\r\n");
  // Which class is the home of a guessed script depends on the replica's number of workers.
  if (asks_for_section(call, "Memory")) call.executor().guess().escape();
  const EvictionRule rule = call.keys().table().clocks()[call.keys().home_class()].eviction;
  add("Memory", "maxmemory_policy:" + std::string(name_of(rule.policy())) + "\r\n");
  add("Persistence", "loading:0\r\n");
  add("Replication", "role:master\r\n");
  add("Cluster", "cluster_enabled:0\r\n");
  Output& reply = call.reply();
  if (!reply.resp3()) return reply.bulk(text);
  reply.header('=', std::ssize(text) + 4);
  reply.raw("txt:" + text + "\r\n");
}

}  // namespace annulus::statemachine::kv::redis
