#include "proxy/features/administration/config.h"

#include <algorithm>
#include <vector>

#include "proxy/connections/reply_memory.h"
#include "proxy/protocol/commands/command_errors.h"
#include "services/kv/kv_glob.h"

namespace annulus::proxy {
namespace {

std::vector<Settings::Parameter> fixed_parameters(const SharedState& shared,
                                                  const StoreFacts& store) {
  const ClusterSettings& settings = *shared.cluster_settings;
  const bool has_own_password = settings.find_user(kDefaultUser) == settings.own_default_user;
  return {
      {"acl-pubsub-default", "resetchannels"},
      {"aclfile", ""},
      {"appendfsync", shared.is_durable() ? "always" : "no"},
      {"appendonly", shared.is_durable() ? "yes" : "no"},
      {"bind", shared.options.address},
      // Only a subscriber or a monitor is closed merely for the size of its unread output.
      {"client-output-buffer-limit",
       "normal 0 0 0 slave 0 0 0 pubsub " + std::to_string(kSubscriberOutputBytesMax) + " 0 0"},
      {"client-query-buffer-limit", std::to_string(kCommandBytesMax)},
      {"databases", std::to_string(statemachine::kv::kDatabases)},
      {"latency-tracking", "yes"},
      {"latency-tracking-info-percentiles", "50 99 99.9"},
      {"lfu-decay-time", "1"},
      {"lfu-log-factor", "10"},
      {"maxmemory", store.status ? std::to_string(store.status->limit_bytes.get()) : ""},
      {"maxmemory-clients",
       std::to_string(std::uint64_t{shared.options.output_chunks} * Chunk::kBytes)},
      {kPolicyParameter, std::string(name_of(settings.eviction.policy()))},
      {"min-replicas-to-write", "0"},
      {kEventsParameter, redis::describe_events(settings.events)},
      {"port", std::to_string(shared.port)},
      {"proto-max-bulk-len", std::to_string(statemachine::kv::kValueBytesMax)},
      {"requirepass", has_own_password ? shared.password : ""},
      {"save", ""},
      {"tcp-keepalive", "60"},
  };
}

/// Returns the error for the patterns of a CONFIG GET, or nothing.
std::string check_config_patterns(redis::Arguments patterns) {
  constexpr std::size_t kPatternsMax = 1'000;
  if (patterns.size() > kPatternsMax) {
    return "ERR too many parameters: CONFIG GET takes at most " + std::to_string(kPatternsMax) +
           "; use a pattern such as *";
  }
  for (const std::string_view pattern : patterns) {
    if (pattern.size() > statemachine::kv::kPatternBytesMax) {
      return statemachine::kv::long_pattern_error(pattern);
    }
  }
  return {};
}

}  // namespace

bool asks_for(redis::Arguments arguments, std::string_view parameter) {
  const redis::Arguments patterns = arguments.subspan(2);
  return check_config_patterns(patterns).empty() &&
         std::ranges::any_of(patterns, [parameter](std::string_view pattern) {
           return statemachine::kv::matches_glob(lower_case(pattern), parameter);
         });
}

void config_get(const SharedState& shared, redis::Arguments arguments, const StoreFacts& store,
                RespWriter& writer) {
  if (const std::string error = check_config_patterns(arguments.subspan(2)); !error.empty()) {
    return writer.error(error);
  }
  std::vector<Settings::Parameter> parameters = fixed_parameters(shared, store);
  shared.settings.list(parameters);
  std::vector<const Settings::Parameter*> matches;
  for (const auto& parameter : parameters) {
    if (parameter.first == "maxmemory" && !store.status) continue;
    if (asks_for(arguments, parameter.first)) matches.push_back(&parameter);
  }
  writer.map(matches.size());
  for (const auto* match : matches) {
    writer.bulk(match->first);
    writer.bulk(match->second);
  }
}

Settings::Change plan_config_set(const SharedState& shared, redis::Arguments arguments) {
  return shared.settings.plan(arguments, fixed_parameters(shared, {}));
}

SettingsSync::Edit events_edit(std::string_view letters) {
  return [events = redis::parse_events(letters).value_or(0)](ClusterSettings& settings) {
    settings.events = events;
    settings.set_policy(settings.eviction.policy());
    return SettingsSync::Outcome();
  };
}

SettingsSync::Edit policy_edit(std::string_view name) {
  const auto policy = parse_policy(name).value_or(statemachine::kv::EvictionPolicy::kNone);
  return [policy](ClusterSettings& settings) {
    settings.set_policy(policy);
    return SettingsSync::Outcome();
  };
}

}  // namespace annulus::proxy
