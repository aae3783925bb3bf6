#include "tools/cli/follow/source_connection.h"

#include <algorithm>
#include <sstream>
#include <thread>

#include "dataplane/quoting.h"
#include "services/redis/numbers.h"
#include "tools/cli/demo/redis_link.h"

namespace annulus::tools {
namespace {

constexpr std::size_t kSourceLineBytesMax = 1'024;
/// A snapshot of unknown size begins with this prefix and a random mark, and ends with the mark.
constexpr std::string_view kUnsizedPrefix = "$EOF:";
constexpr std::size_t kSnapshotMarkBytes = 40;

Error replication_refused(const std::string& address, const std::string& error) {
  return Error{address + ": the source accepts no replica (" + log_text(error) +
               "); it must be a Redis or Valkey server, and its user needs the commands PSYNC, "
               "REPLCONF, PING, INFO and TIME"};
}

}  // namespace

Result<RedisPort> log_in_to_source(const SourceOptions& source) {
  Result<RedisPort> port = RedisPort::open(source.server);
  if (!port) return port;
  const Result<FlatReply> reply = !source.user.empty()
                                      ? port->ask({"AUTH", source.user, source.password})
                                  : !source.password.empty() ? port->ask({"AUTH", source.password})
                                                             : port->ask({"PING"});
  if (!reply) {
    return Error{reply.error().message +
                 (source.server.tls.is_enabled
                      ? "; it may require a certificate that it trusts, in --source-cert and "
                        "--source-key"
                      : "; check " + source.server.names.address +
                            ", and use rediss:// if the port has TLS")};
  }
  if (reply->error.empty()) return port;
  // Only the error's code is shown, because the reply to an unknown command quotes the password.
  const std::string code = reply->error.substr(0, reply->error.find(' '));
  if (code != "NOAUTH" && code != "WRONGPASS" && code != "ERR") {
    return Error{port->address() + ": " + reply->error};
  }
  return Error{port->address() + ": the source has refused the login (" + code +
               "); put the user into the URL, and give the password, if it has one, with "
               "--source-password-file or in ANNULUS_SOURCE_PASSWORD"};
}

Result<RedisPort> log_in_as_replica(const SourceOptions& source) {
  Result<RedisPort> port = log_in_to_source(source);
  if (!port) return port;
  // No listening port is announced, so that no Sentinel can promote this process. Valkey 9 sends
  // its own snapshot format only to a replica that names such a version.
  Result<FlatReply> reply = port->ask({"REPLCONF", "capa", "eof", "capa", "psync2"});
  if (reply && !reply->error.empty()) return replication_refused(port->address(), reply->error);
  if (reply) reply = port->ask({"REPLCONF", "version", "9.0.0"});
  if (!reply) return reply.error();
  return port;
}

Status expect_no_shutdown(RedisPort& source) {
  const Result<std::string> time_left = source.info_text("server", "shutdown_in_milliseconds");
  if (!time_left || time_left->empty()) return {};
  return Error{source.address() + ": the source is shutting down"};
}

Result<SourceConnection> SourceConnection::open(const SourceOptions& source,
                                                const StreamPosition& wanted) {
  Result<RedisPort> port = log_in_as_replica(source);
  if (!port) return port.error();
  if (Status running = expect_no_shutdown(*port); !running) return running.error();
  SourceConnection connection(port->disconnect(), source.server);
  if (Status begun = connection.synchronize(wanted); !begun) return begun.error();
  return connection;
}

Result<SourceConnection> SourceConnection::reopen(const SourceOptions& source,
                                                  const StreamPosition& wanted, Error reason,
                                                  const std::function<bool()>& is_wanted) {
  say(reason.message + ". Connecting to the source again.");
  const auto deadline = std::chrono::steady_clock::now() + kOutageTimeMax;
  while (is_wanted() && std::chrono::steady_clock::now() < deadline) {
    std::this_thread::sleep_for(kOutagePause);
    Result<SourceConnection> connection = open(source, wanted);
    if (connection) return connection;
    if (connection.error().message != reason.message) say(connection.error().message + ".");
    reason = connection.error();
  }
  return Error{"the source has been unreachable for " + std::to_string(kOutageTimeMax.count()) +
               " s (" + reason.message + "); run this command again when it is back"};
}

Status SourceConnection::synchronize(const StreamPosition& wanted) {
  // The source numbers the bytes of its stream from 1.
  const bool is_first = wanted.replication_id == StreamPosition::kNoId;
  const std::string next_byte = is_first ? "-1" : std::to_string(wanted.offset + 1);
  if (Status sent = send({"PSYNC", wanted.replication_id, next_byte}); !sent) return sent;
  const Result<std::string> line = receive_line();
  if (!line) return line.error();
  std::istringstream words(*line);
  std::string verdict;
  words >> verdict >> start_.replication_id;
  start_.offset = wanted.offset;
  has_snapshot_ = verdict == "+FULLRESYNC";
  if (has_snapshot_) words >> start_.offset;
  if (words && (has_snapshot_ || (verdict == "+CONTINUE" && !is_first))) return {};
  return replication_refused(server_.address(), *line);
}

Result<RdbFile> SourceConnection::receive_snapshot(const FollowOptions& options) {
  Result<RdbFile> file = options.create_spool_file();
  if (!file) return file;
  const Result<std::string> line = receive_line();
  if (!line) return line.error();
  const bool is_unsized = line->starts_with(kUnsizedPrefix) &&
                          line->size() == kUnsizedPrefix.size() + kSnapshotMarkBytes;
  std::int64_t bytes = 0;
  const bool is_sized = line->starts_with('$') &&
                        statemachine::kv::redis::parse_integer(line->substr(1), bytes) &&
                        bytes >= 0;
  if (!is_unsized && !is_sized) {
    return Error{server_.address() + ": the source has sent " + rdb::quoted_name(*line) +
                 " instead of a snapshot; see its log"};
  }
  const Status copied = is_unsized ? copy_until(line->substr(kUnsizedPrefix.size()), *file)
                                   : copy_sized(static_cast<std::uint64_t>(bytes), *file);
  if (!copied) return is_lost_ ? copied.error() : with_spool_advice(copied.error());
  has_snapshot_ = false;
  return file;
}

Status SourceConnection::copy_sized(std::uint64_t bytes, RdbFile& file) {
  for (;;) {
    const std::size_t taken = std::min<std::uint64_t>(input_.size(), bytes - file.size());
    if (Status written = file.append({input_.data(), taken}); !written) return written;
    input_.erase(0, taken);
    if (file.size() == bytes) return {};
    if (Status received = receive_more(); !received) return received;
  }
}

Status SourceConnection::copy_until(const std::string& mark, RdbFile& file) {
  for (;;) {
    const std::size_t found = input_.find(mark);
    const bool is_last = found != std::string::npos;
    // The last bytes may be the beginning of the mark.
    const std::size_t taken =
        is_last ? found : input_.size() - std::min(input_.size(), mark.size());
    if (Status written = file.append({input_.data(), taken}); !written) return written;
    input_.erase(0, is_last ? found + mark.size() : taken);
    if (is_last) return {};
    if (Status received = receive_more(); !received) return received;
  }
}

Result<std::string> SourceConnection::receive(std::chrono::milliseconds timeout) {
  if (input_.empty() && connection_->wait_for_input(timeout)) {
    if (Status received = receive_more(); !received) return received.error();
  }
  // An idle source sends PING, by default every 10 s.
  if (input_.empty() && std::chrono::steady_clock::now() - received_at_ > server_.silence_max) {
    return Error{server_.address() + ": the source has sent nothing for " +
                 std::to_string(server_.silence_max.count()) + " s"};
  }
  return std::exchange(input_, {});
}

Status SourceConnection::acknowledge(std::uint64_t offset) {
  // FAILOVER promotes the first replica whose offset equals the source's, while WAIT counts those
  // that have at least the offset of a write. No command ends one byte after another one, so this
  // offset never equals the source's, and confirms no further write.
  return send({"REPLCONF", "ACK", std::to_string(offset + 1)});
}

Status SourceConnection::send(const RedisPort::Words& words) {
  std::string command;
  append_command(words, command);
  return connection_->send(command);
}

Result<std::string> SourceConnection::receive_line() {
  for (;;) {
    // The source sends line feeds while it prepares a snapshot.
    input_.erase(0, input_.find_first_not_of('\n'));
    if (const std::size_t end = input_.find("\r\n"); end != std::string::npos) {
      std::string line = input_.substr(0, end);
      input_.erase(0, end + 2);
      return line;
    }
    if (input_.size() > kSourceLineBytesMax) {
      return Error{server_.address() + ": the server does not speak the Redis protocol"};
    }
    if (Status received = receive_more(); !received) return received.error();
  }
}

Status SourceConnection::receive_more() {
  Status received = connection_->receive(input_);
  is_lost_ = !received;
  received_at_ = std::chrono::steady_clock::now();
  return received;
}

}  // namespace annulus::tools
