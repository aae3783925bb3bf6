#include "tools/cli/migrate/redis_port.h"

#include <algorithm>
#include <csignal>
#include <cstdio>
#include <cstdlib>
#include <thread>
#include <utility>

#include "dataplane/quoting.h"
#include "proxy/protocol/commands/refusal_codes.h"
#include "proxy/protocol/users/password.h"
#include "services/kv/kv_key_space.h"
#include "services/redis/resp_reader.h"
#include "tools/cli/demo/redis_link.h"

namespace annulus::tools {
namespace {

constexpr std::chrono::milliseconds kRepeatPause{100};

bool was_not_executed(const FlatReply& reply) {
  return proxy::is_temporary_refusal(reply.error) && reply.error.contains(" not executed");
}

/// The callers block these signals, and look for them between two commands.
bool is_stop_pending() {
  sigset_t pending;
  return sigpending(&pending) == 0 &&
         (sigismember(&pending, SIGINT) == 1 || sigismember(&pending, SIGTERM) == 1);
}

}  // namespace

std::uint64_t FlatReply::number(std::size_t index) const {
  return index >= values.size() ? 0 : std::strtoull(values[index].c_str(), nullptr, 10);
}

Result<RedisPort> RedisPort::connect(const RedisPortOptions& options) {
  const Result<std::string> password = proxy::read_password(options.password_file);
  if (!password) return password.error();
  Result<RedisPort> port = open(options.server);
  if (!port) return port;
  port->ready_wait_ = options.ready_wait;
  if (Status usable = port->log_in(*password, options); !usable) return usable.error();
  return port;
}

Result<RedisPort> RedisPort::open(const ServerOptions& server) {
  auto connection = ServerConnection::open(server);
  if (!connection) return connection.error();
  return RedisPort(std::move(*connection), server.address());
}

/// Without a user, a refused password is no failure by itself, because the proxy may need none.
Status RedisPort::log_in(const std::string& password, const RedisPortOptions& options) {
  const auto wants_tls = [](const FlatReply& reply) {
    return reply.error.starts_with("ERR this port requires TLS");
  };
  Result<FlatReply> reply = !options.user.empty() ? ask({"AUTH", options.user, password})
                            : password.empty()    ? FlatReply{}
                                                  : ask({"AUTH", password});
  if (reply && !options.user.empty() && reply->error.starts_with("WRONGPASS")) {
    return Error{address_ +
                 ": the user or the password is wrong; check --user, and give the password with "
                 "--password-file or in ANNULUS_PASSWORD"};
  }
  if (reply && !wants_tls(*reply)) reply = ask({"DUMP.PIECE", "annulus:probe", "0"});
  // With TLS 1.3, a client learns only after the handshake that its certificate was refused.
  if (!reply) {
    return Error{reply.error().message +
                 (options.server.tls.is_enabled
                      ? "; if it requires a client certificate, give one that its "
                        "authority has signed with --cert and --key"
                      : "; check --port, and add --tls if the port has TLS")};
  }
  if (reply->error.empty()) return {};
  if (wants_tls(*reply)) return Error{address_ + ": this port requires TLS; add --tls"};
  if (reply->error.starts_with("NOAUTH")) {
    return Error{address_ +
                 ": the password is missing or wrong; give it with --password-file or in "
                 "ANNULUS_PASSWORD"};
  }
  if (reply->error.starts_with("ERR unknown command")) {
    return Error{address_ + ": this is not a proxy of Annulus 0.3 or later; check --port"};
  }
  return Error{address_ + ": " + reply->error};
}

void RedisPort::queue(const Words& words) {
  const std::size_t begin = queued_.size();
  append_command(words, queued_);
  if (ready_wait_.count() != 0) requests_.push_back({.command = queued_.substr(begin)});
}

void RedisPort::queue_encoded(std::string_view commands) {
  CHECK(ready_wait_.count() == 0);
  queued_ += commands;
}

Status RedisPort::flush() {
  Status sent = connection_->send(queued_);
  queued_.clear();
  if (!sent) is_settled_ = false;
  return sent;
}

Result<FlatReply> RedisPort::receive() {
  const bool is_read = !requests_.empty() && requests_.front().reply;
  Result<FlatReply> reply = is_read ? std::move(*requests_.front().reply) : read_reply();
  if (reply && !is_read && !requests_.empty() && was_not_executed(*reply)) {
    requests_.front().reply = std::move(*reply);
    const Status repeated = repeat_refused();
    reply = repeated ? Result<FlatReply>(std::move(*requests_.front().reply)) : repeated.error();
  }
  if (!requests_.empty()) requests_.pop_front();
  if (!reply || reply->error.starts_with("ERR outcome unknown") ||
      proxy::is_temporary_refusal(reply->error)) {
    is_settled_ = false;
  }
  return reply;
}

/// Afterwards every request has a reply, which is a refusal only if the wait has ended.
Status RedisPort::repeat_refused() {
  say(address_ + " is not ready. Waiting for up to " + std::to_string(ready_wait_.count()) + " s.");
  const auto deadline = std::chrono::steady_clock::now() + ready_wait_;
  const auto is_refused = [](const Request& request) { return was_not_executed(*request.reply); };
  for (;;) {
    for (Request& request : requests_) {
      if (request.reply) continue;
      Result<FlatReply> reply = read_reply();
      if (!reply) return reply.error();
      request.reply = std::move(*reply);
    }
    if (std::ranges::none_of(requests_, is_refused) ||
        std::chrono::steady_clock::now() > deadline || is_stop_pending()) {
      return {};
    }
    std::this_thread::sleep_for(kRepeatPause);
    for (Request& request : requests_) {
      if (!is_refused(request)) continue;
      queued_ += request.command;
      request.reply.reset();
    }
    if (Status sent = flush(); !sent) return sent;
  }
}

Result<FlatReply> RedisPort::read_reply(bool reads_elements) {
  FlatReply reply;
  for (std::uint64_t items_left = 1; items_left > 0;) {
    std::string_view rest = std::string_view(input_).substr(input_used_);
    const auto item = statemachine::kv::redis::take_resp_item(rest);
    if (!item) {
      input_.erase(0, std::exchange(input_used_, 0));
      if (Status received = connection_->receive(input_); !received) return received.error();
      continue;
    }
    input_used_ = input_.size() - rest.size();
    --items_left;
    const char type = item->type;
    if (type == '-') {
      reply.error = log_text(item->text);  // It may quote a key, and is usually printed.
    } else if (type == '*' && reads_elements) {
      items_left += item->elements;
    } else if (type == '+' || type == ':' || type == '$' || type == '*') {
      reply.values.emplace_back(item->text);
    } else if (type != statemachine::kv::redis::RespItem::kNull) {
      return Error{address_ + ": the server does not speak the Redis protocol"};
    }
  }
  return reply;
}

Result<FlatReply> RedisPort::ask(const Words& words) {
  queue(words);
  if (Status sent = flush(); !sent) return sent.error();
  return receive();
}

Result<FlatReply> RedisPort::call(const Words& words) {
  Result<FlatReply> reply = ask(words);
  if (!reply || reply->error.empty()) return reply;
  return Error{address_ + ": " + std::string(words[0]) + " failed: " + reply->error};
}

Status RedisPort::select(std::uint64_t database) {
  const Result<FlatReply> reply = call({"SELECT", std::to_string(database)});
  return reply ? Status() : reply.error();
}

Result<std::vector<std::string>> RedisPort::libraries() {
  const Result<FlatReply> listed = call({"FUNCTION", "LIST", "WITHCODE"});
  if (!listed) return listed.error();
  std::vector<std::string> codes;
  for (std::size_t i = 1; i < listed->values.size(); ++i) {
    // A name or a description may equal this label, but then another label follows it.
    if (listed->values[i - 1] == "library_code" && listed->values[i].starts_with("#!")) {
      codes.push_back(listed->values[i]);
    }
  }
  return codes;
}

Result<std::vector<std::uint64_t>> RedisPort::key_counts() {
  std::vector<std::uint64_t> counts;
  for (std::uint64_t database = 0; database < statemachine::kv::kDatabases; ++database) {
    if (Status selected = select(database); !selected) return selected.error();
    const Result<FlatReply> size = call({"DBSIZE"});
    if (!size) return size.error();
    counts.push_back(size->number(0));
  }
  return counts;
}

Result<std::string> RedisPort::info_text(std::string_view section, std::string_view field) {
  const Result<FlatReply> reply = call({"INFO", section});
  if (!reply) return reply.error();
  const std::string label = "\n" + std::string(field) + ":";
  const std::size_t at = reply->values.empty() ? std::string::npos : reply->values[0].find(label);
  if (at == std::string::npos) return std::string();
  const std::string rest = reply->values[0].substr(at + label.size());
  return rest.substr(0, rest.find('\r'));
}

Result<std::uint64_t> RedisPort::info_number(std::string_view section, std::string_view field) {
  const Result<std::string> text = info_text(section, field);
  if (!text) return text.error();
  return std::strtoull(text->c_str(), nullptr, 10);
}

void say(const std::string& line) {
  std::puts(line.c_str());
  std::fflush(stdout);
}

std::string keys_text(std::uint64_t count) {
  return std::to_string(count) + (count == 1 ? " key" : " keys");
}

std::string libraries_text(std::uint64_t count) {
  return std::to_string(count) + (count == 1 ? " function library" : " function libraries");
}

}  // namespace annulus::tools
