#include "tools/cli/demo/redis_link.h"

#include <sys/socket.h>

#include <algorithm>
#include <cerrno>
#include <charconv>
#include <cstring>
#include <utility>

#include "node/server/process/sockets.h"
#include "services/redis/resp_reader.h"

namespace annulus::tools {

void append_command(const std::vector<std::string_view>& words, std::string& to) {
  constexpr std::size_t kHeaderBytesMax = 24;
  const auto end_line = [](char* at) { return std::copy_n("\r\n", 2, at); };
  const auto put_header = [&](char* at, char type, std::size_t count) {
    *at = type;
    return end_line(std::to_chars(at + 1, at + kHeaderBytesMax - 2, count).ptr);
  };
  const std::size_t begin = to.size();
  std::size_t end_max = begin + kHeaderBytesMax;
  for (const std::string_view word : words) end_max += kHeaderBytesMax + word.size() + 2;
  to.resize_and_overwrite(end_max, [&](char* all, std::size_t) {
    char* next = put_header(all + begin, '*', words.size());
    for (const std::string_view word : words) {
      next = put_header(next, '$', word.size());
      next = end_line(next + word.copy(next, word.size()));
    }
    return static_cast<std::size_t>(next - all);
  });
}

Result<RedisLink> RedisLink::connect(const dataplane::Endpoint& server,
                                     const Result<std::string>& password) {
  if (!password) return password.error();
  RedisLink link(connect_tcp(server));
  if (link.descriptor() < 0) {
    return Error{dataplane::to_string(server) + ": cannot connect (" + std::strerror(errno) + ")"};
  }
  link.set_patience(link.patience_seconds_);
  if (!password->empty() && !link.call({{"AUTH", *password}})) {
    return Error{dataplane::to_string(server) + ": the proxy does not answer"};
  }
  return link;
}

Result<std::vector<std::string>> RedisLink::call(
    const std::vector<std::vector<std::string>>& commands) {
  std::string request;
  for (const std::vector<std::string>& command : commands) {
    append_command({command.begin(), command.end()}, request);
  }
  if (Status sent = send(request); !sent) return sent.error();
  std::vector<std::string> replies(commands.size());
  for (std::string& reply : replies) {
    if (!read_reply(reply)) return lost();
  }
  input_.erase(0, std::exchange(at_, 0));
  return replies;
}

void RedisLink::set_patience(int seconds) {
  patience_seconds_ = seconds;
  set_timeouts(descriptor(), std::chrono::seconds(seconds));
}

Status RedisLink::send(const std::string& request) {
  return send_all(descriptor(), request) ? Status() : lost();
}

Result<std::vector<std::string>> RedisLink::receive() {
  std::vector<std::string> replies;
  do {
    if (!read_reply(replies.emplace_back())) return lost();
  } while (at_ < input_.size());
  input_.erase(0, std::exchange(at_, 0));
  return replies;
}

Error RedisLink::lost() const {
  return Error{"the proxy closed the connection, or did not answer for " +
               std::to_string(patience_seconds_) + " s"};
}

bool RedisLink::read_more() {
  char part[16'384];
  const ssize_t n = recv(descriptor(), part, sizeof part, 0);
  if (n <= 0) return false;
  input_.append(part, static_cast<std::size_t>(n));
  return true;
}

bool RedisLink::read_reply(std::string& reply) {
  const std::size_t begin = at_;
  for (std::uint64_t items_left = 1; items_left > 0;) {
    std::string_view rest = std::string_view(input_).substr(at_);
    if (const auto item = statemachine::kv::redis::take_resp_item(rest)) {
      at_ = input_.size() - rest.size();
      items_left = items_left - 1 + item->elements;
    } else if (!read_more()) {
      return false;
    }
  }
  reply.assign(input_, begin, at_ - begin - 2);  // without the last line end
  return true;
}

}  // namespace annulus::tools
