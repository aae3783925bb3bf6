// WATCH. The cluster says how often a key has changed; EXEC asks, as the first part of its
// transaction, whether that is still so.
#include "proxy/proxy.h"

namespace annulus::proxy {
namespace {

constexpr std::uint32_t kWatchedKeysMax = 65'535;

}  // namespace

/// False when the connection must wait.
bool Proxy::watch(Connection& connection, Nanos now) {
  if (connection.transaction.open()) {
    answer_error(connection, "ERR WATCH inside MULTI is not allowed");
    return true;
  }
  request_->set_database(connection.database);
  const std::string_view error = request_->prepare_watch(arguments_->all());
  if (const Gate gate = pass_level(connection, request_->level_use(), now); gate != Gate::kOpen) {
    connection.watch_failed |= gate == Gate::kRefused;
    return gate == Gate::kRefused;
  }
  const std::uint32_t keys = arguments_->size() - 1;
  if (!error.empty() || connection.watched_keys + keys > kWatchedKeysMax) {
    answer_error(connection, error.empty()
                                 ? "ERR too many watched keys: a connection may watch at most 65535"
                                 : error);
    connection.watch_failed = true;
    return true;
  }
  if (connection.watching_keys != 0) connection.watch_failed = true;  // the last one went wrong
  connection.watching_keys = 0;
  if (!submit_request(connection, now)) return false;
  connection.watching_keys = keys;
  connection.settling = true;  // what follows may be the EXEC that needs the answer
  return true;
}

/// The answer to WATCH. After an error, a client that goes on regardless is not to count on it.
void Proxy::keep_watched(Connection& connection, const statemachine::Completion& completion) {
  const std::string_view items{reinterpret_cast<const char*>(completion.reply.data()),
                               completion.reply.size()};
  const bool kept = completion.status == statemachine::CommandStatus::kOk &&
                    connection.watched.append(chunks_, items);
  connection.watch_failed = connection.watch_failed || !kept;
  connection.watched_keys += connection.watching_keys;
  connection.watching_keys = 0;
}

/// Makes the transaction depend on the watched keys, if there are any. False: it is not to be
/// executed.
bool Proxy::add_watched(Connection& connection) {
  const bool failed = connection.watch_failed || connection.watching_keys != 0;
  const bool added =
      failed || connection.watched_keys == 0 ||
      connection.transaction.add_condition(chunks_, options_.services.kv, connection.watched,
                                           static_cast<std::uint16_t>(connection.watched_keys));
  forget_watched(connection);
  return added && !failed;
}

void Proxy::forget_watched(Connection& connection) {
  connection.watched.clear(chunks_);
  connection.watched_keys = 0;
  connection.watching_keys = 0;
  connection.watch_failed = false;
}

}  // namespace annulus::proxy
