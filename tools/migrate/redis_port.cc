#include "tools/migrate/redis_port.h"

#include <netdb.h>

#include <algorithm>
#include <cstdlib>

#include "statemachine/services/kv/kv_key_space.h"

namespace annulus::tools {
namespace {

/// A proxy answers every command by its own deadline, which is far shorter.
constexpr int kPortPatienceSeconds = 60;

Result<dataplane::Endpoint> resolve_port(const RedisPortOptions& options) {
  addrinfo wanted{};
  wanted.ai_family = AF_INET;
  addrinfo* found = nullptr;
  if (const int error = getaddrinfo(options.host.c_str(), nullptr, &wanted, &found); error != 0) {
    return Error{"--host " + options.host + ": has no IPv4 address (" + gai_strerror(error) + ")"};
  }
  dataplane::Endpoint endpoint;
  endpoint.address = ntohl(reinterpret_cast<const sockaddr_in*>(found->ai_addr)->sin_addr.s_addr);
  endpoint.port = options.port;
  freeaddrinfo(found);
  return endpoint;
}

FlatReply flatten(std::string_view wire) {
  FlatReply reply;
  if (wire.starts_with('-')) return {.error = std::string(wire.substr(1))};
  const auto take = [&wire](std::size_t bytes) {
    const std::string_view taken = wire.substr(0, bytes);
    wire.remove_prefix(std::min(wire.size(), taken.size() + 2));
    return std::string(taken);
  };
  while (!wire.empty()) {
    const std::string line = take(wire.find("\r\n"));
    if (line.empty() || line[0] == '*' || line == "$-1") continue;
    reply.values.push_back(line[0] == '$' ? take(std::strtoull(&line[1], nullptr, 10))
                                          : line.substr(1));
  }
  return reply;
}

}  // namespace

std::uint64_t FlatReply::number(std::size_t index) const {
  return index >= values.size() ? 0 : std::strtoull(values[index].c_str(), nullptr, 10);
}

Result<RedisPort> RedisPort::connect(const RedisPortOptions& options) {
  const Result<std::string> password = proxy::read_password(options.password_file);
  if (!password) return password.error();
  const Result<dataplane::Endpoint> endpoint = resolve_port(options);
  if (!endpoint) return endpoint.error();
  Result<RedisLink> link = RedisLink::connect(*endpoint, password);
  if (!link) return Error{link.error().message + "; name a proxy with --host and --port"};
  link->set_patience(kPortPatienceSeconds);
  RedisPort port(std::move(*link), dataplane::to_string(*endpoint));
  if (Status usable = port.expect_annulus(); !usable) return usable.error();
  return port;
}

Status RedisPort::expect_annulus() {
  queue({"DUMP.PIECE", "annulus:probe", "0"});
  const Status sent = flush();
  const Result<FlatReply> reply = sent ? receive() : sent.error();
  if (!reply) return Error{reply.error().message + "; this command needs a port without TLS"};
  if (reply->error.empty()) return {};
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

void RedisPort::queue(Words words) {
  queued_.append("*").append(std::to_string(words.size())).append("\r\n");
  for (const std::string_view word : words) {
    queued_.append("$").append(std::to_string(word.size())).append("\r\n");
    queued_.append(word).append("\r\n");
  }
}

Status RedisPort::flush() {
  const Status sent = link_.send(queued_);
  queued_.clear();
  if (!sent) return Error{address_ + ": " + sent.error().message};
  return {};
}

Result<FlatReply> RedisPort::receive() {
  const Result<std::string> wire = link_.receive_one();
  if (!wire) return Error{address_ + ": " + wire.error().message};
  return flatten(*wire);
}

Result<FlatReply> RedisPort::call(Words words) {
  queue(words);
  if (Status sent = flush(); !sent) return sent.error();
  Result<FlatReply> reply = receive();
  if (!reply || reply->error.empty()) return reply;
  return Error{address_ + ": " + std::string(*words.begin()) + " failed: " + reply->error};
}

Result<std::vector<std::uint64_t>> RedisPort::key_counts() {
  std::vector<std::uint64_t> counts;
  for (int database = 0; database < statemachine::kv::kDatabases; ++database) {
    if (auto selected = call({"SELECT", std::to_string(database)}); !selected) {
      return selected.error();
    }
    const Result<FlatReply> size = call({"DBSIZE"});
    if (!size) return size.error();
    counts.push_back(size->number(0));
  }
  return counts;
}

Result<std::uint64_t> RedisPort::info_number(std::string_view section, std::string_view field) {
  const Result<FlatReply> reply = call({"INFO", section});
  if (!reply) return reply.error();
  const std::string label = "\n" + std::string(field) + ":";
  const std::size_t at = reply->values.empty() ? std::string::npos : reply->values[0].find(label);
  if (at == std::string::npos) return 0;
  return std::strtoull(&reply->values[0][at + label.size()], nullptr, 10);
}

std::string keys_text(std::uint64_t count) {
  return std::to_string(count) + (count == 1 ? " key" : " keys");
}

std::string libraries_text(std::uint64_t count) {
  return std::to_string(count) + (count == 1 ? " function library" : " function libraries");
}

}  // namespace annulus::tools
