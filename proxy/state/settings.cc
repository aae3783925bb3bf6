#include "proxy/state/settings.h"

#include <algorithm>

#include "proxy/protocol/commands/command_table.h"
#include "proxy/protocol/commands/memory_value.h"
#include "proxy/protocol/resp/resp_parser.h"
#include "proxy/state/acl_log.h"
#include "proxy/state/cluster_settings.h"
#include "proxy/state/slow_log.h"
#include "services/redis/notifications/events.h"

namespace annulus::proxy {
namespace {

enum class ValueForm : std::uint8_t { kInteger, kMemory, kYesNo, kYesNoClients };

struct KeptParameter {
  std::string_view name;
  std::string_view alias;
  ValueForm form;
  std::int64_t initial;
  std::int64_t least = 0;
  std::int64_t most = INT64_MAX;
};

constexpr std::string_view kChoices[] = {"no", "yes", "clients"};

// Settings reads the first six by position. The others tune how Redis lays out or frees its
// memory.
constexpr KeptParameter kKeptParameters[] = {
    {"slowlog-log-slower-than", "", ValueForm::kInteger, 10'000, -1},
    {"slowlog-max-len", "", ValueForm::kInteger, 128, 0, SlowLog::kEntriesMax},
    {"acllog-max-len", "", ValueForm::kInteger, 128, 0, AclLog::kEntriesMax},
    {"maxclients", "", ValueForm::kInteger, 0, 1, UINT32_MAX},
    {"timeout", "", ValueForm::kInteger, 0, 0, INT32_MAX},
    {"tracking-table-max-keys", "", ValueForm::kInteger, 1'000'000},
    {"hash-max-listpack-entries", "hash-max-ziplist-entries", ValueForm::kInteger, 512},
    {"hash-max-listpack-value", "hash-max-ziplist-value", ValueForm::kMemory, 64},
    {"list-max-listpack-size", "list-max-ziplist-size", ValueForm::kInteger, -2, INT32_MIN,
     INT32_MAX},
    {"list-compress-depth", "", ValueForm::kInteger, 0, 0, INT32_MAX},
    {"set-max-intset-entries", "", ValueForm::kInteger, 512},
    {"zset-max-listpack-entries", "zset-max-ziplist-entries", ValueForm::kInteger, 128},
    {"zset-max-listpack-value", "zset-max-ziplist-value", ValueForm::kMemory, 64},
    {"stream-node-max-bytes", "", ValueForm::kMemory, 4'096},
    {"stream-node-max-entries", "", ValueForm::kInteger, 100},
    {"hll-sparse-max-bytes", "", ValueForm::kMemory, 3'000},
    {"maxmemory-samples", "", ValueForm::kInteger, 5, 1, INT32_MAX},
    {"maxmemory-eviction-tenacity", "", ValueForm::kInteger, 10, 0, 100},
    {"activerehashing", "", ValueForm::kYesNo, 1},
    {"lazyfree-lazy-eviction", "", ValueForm::kYesNo, 0},
    {"lazyfree-lazy-expire", "", ValueForm::kYesNo, 0},
    {"lazyfree-lazy-server-del", "", ValueForm::kYesNo, 0},
    {"lazyfree-lazy-user-del", "", ValueForm::kYesNo, 0},
    {"lazyfree-lazy-user-flush", "", ValueForm::kYesNo, 0},
    {"sanitize-dump-payload", "", ValueForm::kYesNoClients, 0},
};

constexpr std::string_view kDurabilityReason =
    "Annulus writes no RDB or AOF files; durability in the cluster's configuration says whether "
    "writes are synced to disk, and 'annulus backup' takes backups";
constexpr std::string_view kScriptTimeReason =
    "scripts are limited by script-instruction-budget, because time differs between replicas";
constexpr std::string_view kScriptBudgetReason =
    "it applies to the whole cluster, so change it with a CONFIG SET of its own, outside MULTI";
constexpr std::pair<std::string_view, std::string_view> kRefusalReasons[] = {
    {"appendfsync", kDurabilityReason},
    {"appendonly", kDurabilityReason},
    {"save", kDurabilityReason},
    {"busy-reply-threshold", kScriptTimeReason},
    {"lua-time-limit", kScriptTimeReason},
    {"min-replicas-to-write", "every write already waits for a majority of the acceptors"},
    {"requirepass", "use ACL SETUSER default resetpass >password, which changes all proxies"},
    {"script-instruction-budget", kScriptBudgetReason},
    {"script-memory-budget", kScriptBudgetReason},
};

const KeptParameter* find_kept(std::string_view name) {
  for (const KeptParameter& kept : kKeptParameters) {
    if (equals_ignoring_case(name, kept.name)) return &kept;
    if (!name.empty() && equals_ignoring_case(name, kept.alias)) return &kept;
  }
  return nullptr;
}

/// Returns why `text` is not a value of the parameter, or nothing.
std::string parse_kept(const KeptParameter& kept, std::string_view text, std::int64_t& value) {
  if (kept.form == ValueForm::kYesNo || kept.form == ValueForm::kYesNoClients) {
    const bool two = kept.form == ValueForm::kYesNo;
    for (value = 0; value < (two ? 2 : 3); ++value) {
      if (equals_ignoring_case(text, kChoices[value])) return {};
    }
    return two ? "argument must be 'yes' or 'no'"
               : "argument(s) must be one of the following: no, yes, clients";
  }
  if (kept.form == ValueForm::kMemory) {
    return parse_memory_value(text, value) ? "" : "argument must be a memory value";
  }
  if (!parse_integer(text, value)) return "argument couldn't be parsed into an integer";
  if (value >= kept.least && value <= kept.most) return {};
  return "argument must be between " + std::to_string(kept.least) + " and " +
         std::to_string(kept.most) + " inclusive";
}

bool is_cluster_parameter(std::string_view name) {
  return equals_ignoring_case(name, "maxmemory") || equals_ignoring_case(name, "btree-maxmemory") ||
         equals_ignoring_case(name, "cluster-time");
}

/// Returns why `letters` are not a value of notify-keyspace-events, or nothing.
std::string_view check_events(std::string_view letters) {
  if (redis::parse_events(letters)) return {};
  return letters.find('m') != std::string_view::npos
             ? "there are no key-miss events, because a read would have to be a write; leave out "
               "'m'"
             : "Invalid event class character. Use 'Ag$lshzxeKEtmdn'.";
}

std::string_view check_policy(std::string_view name) {
  if (parse_policy(name)) return {};
  return "argument(s) must be one of the following: volatile-lru, volatile-lfu, volatile-random, "
         "volatile-ttl, allkeys-lru, allkeys-lfu, allkeys-random, noeviction";
}

std::string config_set_failure(std::string_view name, std::string_view reason) {
  return "ERR CONFIG SET failed (possibly related to argument '" + std::string(name) + "') - " +
         std::string(reason);
}

/// Returns the error for setting a parameter that nobody can change, or nothing if it has `value`.
std::string refuse_fixed(std::string_view name, std::string_view value,
                         std::span<const Settings::Parameter> fixed) {
  const auto named = [name](const auto& each) { return equals_ignoring_case(name, each.first); };
  const auto present = std::ranges::find_if(fixed, named);
  if (present != fixed.end()) {
    const bool same = present->first == "requirepass" || present->first == kEventsParameter
                          ? value == present->second
                          : equals_ignoring_case(value, present->second);
    // Programs that turn persistence off only to gain speed also run on a durable cluster.
    if (present->first == "appendonly" && equals_ignoring_case(value, "no")) return {};
    if (same) return {};
  }
  const auto* const reason = std::ranges::find_if(kRefusalReasons, named);
  if (reason != std::end(kRefusalReasons)) return config_set_failure(name, reason->second);
  if (present != fixed.end()) {
    return config_set_failure(name, "can't set immutable config; it is '" + present->second + "'");
  }
  return "ERR Unknown option or number of arguments for CONFIG SET - " + in_quotes(name);
}

}  // namespace

Settings::Settings(std::uint32_t clients_max, std::uint32_t idle_timeout_seconds) {
  static_assert(kKeptParameters[kMaxClients].name == "maxclients" &&
                kKeptParameters[kTimeout].name == "timeout");
  for (const KeptParameter& kept : kKeptParameters) initial_.push_back(kept.initial);
  initial_[kMaxClients] = clients_max;
  initial_[kTimeout] = idle_timeout_seconds;
  values_ = initial_;
}

Settings::Change Settings::plan(std::span<const std::string_view> arguments,
                                std::span<const Parameter> fixed) const {
  if (arguments.size() % 2 != 0) return {.error = "ERR syntax error"};
  Change change{.values = values_};
  std::size_t cluster_parameters = 0;
  for (std::size_t i = 2; i < arguments.size(); i += 2) {
    const std::string_view name = arguments[i];
    const std::string_view value = arguments[i + 1];
    const KeptParameter* const kept = find_kept(name);
    std::string reason;
    if (kept != nullptr) {
      const auto index = static_cast<std::size_t>(kept - kKeptParameters);
      reason = parse_kept(*kept, value, change.values[index]);
      if (reason.empty() && change.values[kMaxClients] > initial_[kMaxClients]) {
        reason = "this proxy has started with room for " + std::to_string(initial_[kMaxClients]) +
                 " clients; raise 'maxclients' in its configuration, and restart it";
      }
    } else if (is_cluster_parameter(name)) {
      change.cluster_argument = i;
      ++cluster_parameters;
      std::int64_t bytes = 0;
      if (equals_ignoring_case(name, "maxmemory") && !parse_memory_value(value, bytes)) {
        reason = "argument must be a memory value";
      }
    } else if (const bool is_policy = equals_ignoring_case(name, kPolicyParameter);
               (is_policy || equals_ignoring_case(name, kEventsParameter)) &&
               !refuse_fixed(name, value, fixed).empty()) {
      change.cluster_argument = i;
      ++cluster_parameters;
      reason = is_policy ? check_policy(value) : check_events(value);
    } else if (std::string error = refuse_fixed(name, value, fixed); !error.empty()) {
      return {.error = std::move(error)};
    }
    for (std::size_t earlier = 2; earlier < i; earlier += 2) {
      if (equals_ignoring_case(arguments[earlier], name)) reason = "duplicate parameter";
    }
    if (!reason.empty()) return {.error = config_set_failure(name, reason)};
  }
  // The cluster may refuse its part, and CONFIG SET changes everything or nothing.
  if (cluster_parameters > 1 || (cluster_parameters == 1 && change.values != values_)) {
    return {.error = config_set_failure(
                arguments[change.cluster_argument],
                "it applies to the whole cluster, so change it with a CONFIG SET of its own")};
  }
  return change;
}

void Settings::list(std::vector<Parameter>& parameters) const {
  for (std::size_t i = 0; i < values_.size(); ++i) {
    const KeptParameter& kept = kKeptParameters[i];
    const bool number = kept.form == ValueForm::kInteger || kept.form == ValueForm::kMemory;
    const std::string text =
        number ? std::to_string(values_[i]) : std::string(kChoices[values_[i]]);
    parameters.emplace_back(kept.name, text);
    if (!kept.alias.empty()) parameters.emplace_back(kept.alias, text);
  }
}

std::string_view Settings::first_changed() const {
  for (std::size_t i = 0; i < values_.size(); ++i) {
    if (values_[i] != initial_[i]) return kKeptParameters[i].name;
  }
  return {};
}

}  // namespace annulus::proxy
