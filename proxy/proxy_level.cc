// Holds back the commands that depend on the cluster's feature level until that is known, and sends
// the probe that finds it out. See cluster_level.h.
#include <array>

#include "proxy/proxy.h"
#include "statemachine/services/kv/redis/databases.h"

namespace annulus::proxy {

/// An error spoils the open transaction, because its client counts on all or nothing.
Proxy::Gate Proxy::ask_level(Connection& connection, redis::LevelUse use, Nanos now) {
  if (options_.services.kv != 0 && level_.ask(now) == ClusterLevel::Answer::kUnknown) {
    connection.wants_long = false;
    if (wait_or_refuse(connection) == statemachine::SubmitOutcome::kBusy) return Gate::kWait;
    // INFO answers without a cluster, too.
    if (connection.last_command->id == CommandId::kInfo) return Gate::kOpen;
    answer_not_taken(connection);
    if (connection.transaction.open()) connection.transaction.fail();
    return Gate::kRefused;
  }
  if (use != redis::LevelUse::kRequires) return Gate::kOpen;
  reject(connection, kUpgradeNeeded);
  return Gate::kRefused;
}

/// For a command that the proxy answers itself.
Proxy::Gate Proxy::pass_level_locally(Connection& connection, const CommandInfo& command,
                                      Nanos now) {
  if (level_.is_reached()) return Gate::kOpen;
  std::uint8_t database = 0;
  if (command.id == CommandId::kSelect) redis::parse_database((*arguments_)[1], database);
  if (database != 0) return ask_level(connection, redis::LevelUse::kRequires, now);
  if (!LocalCommands::reports_keys(command, arguments_->all())) return Gate::kOpen;
  return ask_level(connection, redis::LevelUse::kDepends, now);
}

/// A loading replica has the class of this key already. Partitions that do not hold it check the
/// level first, and their kOtherPartition is left out of the answer.
void Proxy::probe_level(Nanos now) {
  constexpr std::array<std::string_view, 2> kProbe = {"TYPE", kClockKey};
  const auto bytes = static_cast<std::uint32_t>(redis::body_bytes(kProbe));
  for (const statemachine::SessionHandle session : sessions_.handles) {
    std::span<std::byte> body;
    const auto outcome =
        client_.submit(statemachine::PartitionMap::kSeveral, session, options_.services.kv,
                       statemachine::kReadOnly, bytes, kLevelTag, now, body, options_.deadline,
                       options_.clients_max);
    if (outcome != statemachine::SubmitOutcome::kAccepted) continue;
    redis::encode({}, kProbe, body);
    return level_.on_probe_sent();
  }
}

void Proxy::learn_level(const statemachine::Completion& completion, Nanos now) {
  level_.on_probe_answered(completion.status, now);
  if (level_.is_reached()) request_->on_redis_level();
  if (level_.is_reached() || completion.status == statemachine::CommandStatus::kMalformed) {
    cluster_silent_ = false;
  }
}

}  // namespace annulus::proxy
