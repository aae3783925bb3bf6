#include "proxy/features/debugging/client_pause.h"

#include <algorithm>
#include <array>
#include <vector>

#include "proxy/connections/thread_pause.h"
#include "services/lua/internal_commands.h"
#include "services/lua/shebang.h"

namespace annulus::proxy {
namespace {

/// Further scripts are taken for writes.
constexpr std::size_t kScriptsPerPauseMax = 1'024;
/// A longer pause is as good as endless, and would overflow.
constexpr std::int64_t kPauseMsMax = std::int64_t{1} << 40U;

/// Returns the error for the arguments of CLIENT PAUSE, or nothing.
std::string parse_pause(redis::Arguments arguments, std::int64_t unix_time_ms,
                        ClientPause::Mode& mode, std::int64_t& timeout_ms) {
  if (arguments.size() > 4) {
    return "ERR unknown subcommand or wrong number of arguments for " + in_quotes(arguments[1]) +
           ". Try CLIENT HELP.";
  }
  const bool is_all = arguments.size() == 3 || equals_ignoring_case(arguments[3], "ALL");
  if (!is_all && !equals_ignoring_case(arguments[3], "WRITE")) {
    return "ERR CLIENT PAUSE mode must be WRITE or ALL";
  }
  mode = is_all ? ClientPause::Mode::kAll : ClientPause::Mode::kWrites;
  if (!parse_integer(arguments[2], timeout_ms)) {
    return "ERR timeout is not an integer or out of range";
  }
  if (timeout_ms < 0) return "ERR timeout is negative";
  return unix_time_ms > INT64_MAX - timeout_ms ? "ERR timeout is out of range" : "";
}

}  // namespace

bool ClientPause::holds(Connection& connection, const CommandInfo& command,
                        redis::Arguments arguments, Nanos now) {
  if (mode_ == Mode::kOff || now >= ends_at_) return false;
  if (!connection.is_held && mode_ == Mode::kWrites &&
      !(command.id == CommandId::kExec ? may_write(connection.transaction)
                                       : may_write(command, arguments))) {
    return false;
  }
  connection.is_held = connection.settling = true;
  connection.refuse_next = false;
  // A client that has given up must not have its command executed much later.
  if (connection.hung_up || connection.ended) {
    connections_.close_after_replies(connection, ProxyCounter::kCloseByClient);
  }
  return true;
}

/// This follows Redis, where PFCOUNT updates its key and stored scripts are only a cache.
bool ClientPause::may_write(const CommandInfo& command, redis::Arguments arguments) {
  const std::string_view name = command.name;
  if (name == "eval") return !redis::lua::parse_shebang(arguments[1]).no_writes;
  if (name != "evalsha" && name != "fcall") {
    return name == "pfcount" || (command.has(redis::kWrites) && !name.starts_with("script|"));
  }
  if (!redis::lua::name_error(arguments[1]).empty()) return true;
  const std::pair key{name, std::string(arguments[1])};
  if (scripts_.size() == kScriptsPerPauseMax && !scripts_.contains(key)) return true;
  return !scripts_[key].only_reads;
}

bool ClientPause::may_write(const Transaction& transaction) {
  namespace kv = statemachine::kv;
  if (transaction.failed() || transaction.flags() == statemachine::kReadOnly) return false;
  std::vector<std::byte> body(transaction.body_bytes());
  transaction.encode(body);
  std::uint32_t count = reinterpret_cast<const statemachine::AtomicHead*>(body.data())->count;
  std::vector<statemachine::AtomicCommand> parts(count);
  if (!statemachine::parse_atomic(body, parts, count)) return true;
  return std::ranges::any_of(parts, [this](const statemachine::AtomicCommand& part) {
    if (part.service != state_.options.services.kv) return true;
    const redis::ParsedBody parsed(part.body);
    return parsed.valid() ? may_write(parsed.command(), parsed.arguments())
                          : !kv::read_only(static_cast<kv::KvOp>(part.body[0]));
  });
}

void ClientPause::send_questions(Nanos now) {
  for (auto& [key, script] : scripts_) {
    if (script.id != 0) continue;
    const std::array<std::string_view, 3> question{redis::lua::kOnlyReadsCommand, key.first,
                                                   key.second};
    std::vector<std::byte> body(redis::body_bytes(question));
    redis::encode({}, question, body);
    if (!sessions_.submit_own(0, statemachine::kReadOnly, body, tag_for(id_last_ + 1), now)) return;
    script.id = ++id_last_;
  }
}

/// A script whose question has failed waits as a write does.
void ClientPause::on_answer(const statemachine::Completion& completion, Nanos /*now*/) {
  if (statemachine::kv::as_text(completion.reply) != ":1\r\n") return;
  for (auto& [key, script] : scripts_) script.only_reads |= script.id == id_of(completion);
  retry_held();
}

void ClientPause::extend(Mode mode, Nanos ends_at) {
  if (mode_ == Mode::kOff) ++state_.observers;
  ends_at_ = mode_ == Mode::kOff ? ends_at : std::max(ends_at_, ends_at);
  mode_ = std::max(mode_, mode);
}

void ClientPause::end() {
  if (std::exchange(mode_, Mode::kOff) == Mode::kOff) return;
  --state_.observers;
  ends_at_ = kNever;
  scripts_.clear();
  retry_held();
}

void ClientPause::retry_held() {
  for (Connection& connection : connections_.all()) {
    if (std::exchange(connection.is_held, false)) connections_.ready().push(connection);
  }
}

void execute_client_pause(ConnectionTable& connections, const PerThread<ClientPause>& pauses,
                          redis::Arguments arguments, Nanos now, RespWriter& writer) {
  ClientPause::Mode mode = ClientPause::Mode::kOff;
  std::int64_t timeout_ms = 0;
  if (arguments.size() > 2) {
    const std::string error =
        parse_pause(arguments, connections.state().unix_time_us() / 1'000, mode, timeout_ms);
    if (!error.empty()) return writer.error(error);
  }
  // As in Redis, the pause ends after its last millisecond has passed.
  const Nanos ends_at =
      timeout_ms == 0 ? now : now + (std::min(timeout_ms, kPauseMsMax) + 1) * kMillisecond;
  const ThreadPause all(connections, now);
  for (ClientPause* pause : pauses) {
    if (mode == ClientPause::Mode::kOff || now >= pause->deadline(now)) pause->end();
    if (mode != ClientPause::Mode::kOff) pause->extend(mode, ends_at);
  }
  writer.ok();
}

}  // namespace annulus::proxy
