#include "perf/bench/load/checked_commands.h"

#include <algorithm>
#include <charconv>
#include <cstring>

#include "tools/cli/demo/redis_link.h"

namespace annulus::bench {
namespace {

// The window of 30 days outlasts any run, so that the counts can be checked.
constexpr const char* kRateLimiterScript = R"(
local calls = redis.call('INCR', KEYS[1])
if calls == 1 then redis.call('EXPIRE', KEYS[1], 2592000) end
return calls)";

// Like BullMQ's scripts, this one writes keys that it does not declare.
constexpr const char* kJobQueueScript = R"(
local job = redis.call('INCR', KEYS[1])
local prefix = KEYS[1] .. ':'
redis.call('HSET', prefix .. job, 'type', 'report', 'payload', ARGV[1], 'attempts', 0)
redis.call('XADD', prefix .. 'log', 'MAXLEN', '~', 200, '*', 'state', 'queued', 'job', job)
if redis.call('RPUSH', prefix .. 'queued', job) > 100 then
  redis.call('DEL', prefix .. redis.call('LPOP', prefix .. 'queued'))
end
return job)";

struct ValueStamp {
  std::uint32_t key;
  std::uint32_t version;
};

std::uint32_t score_of(std::uint32_t key, std::uint32_t version) {
  return 1 + Random::mix(std::uint64_t{key} << 32 | version) % 1'000'000;
}

/// Returns 0 unless the text is a number and the end of a line.
std::uint32_t number_in(std::string_view line) {
  std::uint32_t number = 0;
  const char* const end = std::from_chars(line.begin(), line.end(), number).ptr;
  return std::string_view(end, line.end()) == "\r\n" ? number : 0;
}

}  // namespace

std::string script_of(CommandFamily family) {
  if (family == CommandFamily::kRateLimiter) return kRateLimiterScript;
  return family == CommandFamily::kJobQueue ? kJobQueueScript : "";
}

CheckedCommands::CheckedCommands(const ClientWorkload& workload, std::uint32_t keys,
                                 std::string script_sha, KeyOptions key_options)
    : workload_(workload),
      script_sha_(std::move(script_sha)),
      key_options_(std::move(key_options)),
      writers_(workload.background_writers != 0 ? workload.background_writers
                                                : workload.connections),
      first_writer_(workload.background_writers != 0 ? workload.connections : 0),
      versions_(std::max(std::min(keys, workload.keys_max), writers_)),
      value_head_("$" + std::to_string(workload.value_bytes) + "\r\n"),
      hot_keys_(workload.has_hot_keys ? versions_.size() : 1) {
  CHECK(workload.value_bytes >= sizeof(ValueStamp));
  CHECK(workload.background_writers == 0 || workload.read_percent == 100);
  // Random bytes gain nothing from compression.
  value_tail_.resize(workload.value_bytes - sizeof(ValueStamp));
  for (char& byte : value_tail_) byte = static_cast<char>(random_.next());
  value_tail_ += "\r\n";
  const std::string key_head = "$" + std::to_string(name_of_key(0).size()) + "\r\n";
  get_head_ = "*2\r\n$3\r\nGET\r\n" + key_head;
  set_head_ = "*3\r\n$3\r\nSET\r\n" + key_head;
  if (workload.family != CommandFamily::kStrings) {
    set_head_ = "*5\r\n$7\r\nEVALSHA\r\n$40\r\n" + script_sha_ + "\r\n$1\r\n1\r\n" + key_head;
  } else if (key_options_.ttl_seconds != 0) {
    const std::string ttl = std::to_string(key_options_.ttl_seconds);
    set_head_ = "*5\r\n$3\r\nSET\r\n" + key_head;
    set_tail_ = "$2\r\nEX\r\n$" + std::to_string(ttl.size()) + "\r\n" + ttl + "\r\n";
  }
}

std::string CheckedCommands::name_of_key(std::uint32_t key) const {
  return numbered_key(key_options_.prefix, key_options_.first_number + key);
}

void CheckedCommands::go_back_to(const Versions& earlier) {
  for (std::uint32_t key = 0; key < keys(); ++key) {
    versions_[key].acknowledged = earlier[key].acknowledged;
  }
}

std::uint32_t CheckedCommands::draw_key(std::uint32_t lower_percent) {
  if (workload_.has_hot_keys) return static_cast<std::uint32_t>(hot_keys_.next(random_));
  if (lower_percent == 50) return static_cast<std::uint32_t>(random_.below(keys()));
  // Each half has whole runs of one key for each writer, so a writer's own key is in the same half.
  const std::uint32_t half = keys() / 2 / writers_ * writers_;
  const std::uint32_t first = random_.below(100) < lower_percent ? 0 : half;
  return first + static_cast<std::uint32_t>(random_.below(half));
}

SentCommand CheckedCommands::append_next(std::uint32_t connection, std::string& request,
                                         std::uint32_t lower_percent) {
  const std::uint32_t key = draw_key(lower_percent);
  if (!script_sha_.empty()) return append_write(key, request);
  const std::uint32_t writer = first_writer_ + key % writers_;
  if (connection >= workload_.connections || random_.below(100) >= workload_.read_percent) {
    const std::uint32_t own_key = key + connection - writer;
    return append_write(own_key < keys() ? own_key : own_key - writers_, request);
  }
  SentCommand read = append_read(key, request);
  // The commands of one connection take effect in the order in which they were sent.
  if (connection == writer) read.version_min = read.version_max = versions_[key].sent;
  return read;
}

SentCommand CheckedCommands::append_write(std::uint32_t key, std::string& request) {
  const ValueStamp stamp{key, ++versions_[key].sent};
  const std::string name = name_of_key(key);
  if (workload_.family == CommandFamily::kSortedSet) {
    const std::string score = std::to_string(score_of(key, stamp.version));
    tools::append_command({"ZADD", "ranking", score, name}, request);
  } else if (workload_.family == CommandFamily::kRateLimiter) {
    tools::append_command({"EVALSHA", script_sha_, "1", name}, request);
  } else {
    request.append(set_head_).append(name).append("\r\n").append(value_head_);
    request.append(reinterpret_cast<const char*>(&stamp), sizeof stamp).append(value_tail_);
    request.append(set_tail_);
  }
  return {.key = key,
          .version_min = script_sha_.empty() ? stamp.version : versions_[key].acknowledged + 1,
          .is_write = true};
}

SentCommand CheckedCommands::append_read(std::uint32_t key, std::string& request) {
  if (workload_.family == CommandFamily::kSortedSet) {
    tools::append_command({"ZSCORE", "ranking", name_of_key(key)}, request);
  } else {
    request.append(get_head_).append(name_of_key(key)).append("\r\n");
  }
  return {.key = key, .version_min = versions_[key].acknowledged};
}

bool CheckedCommands::accept(const SentCommand& command, std::string_view reply) {
  if (!command.is_write) return is_correct_read(command, reply);
  std::uint32_t& acknowledged = versions_[command.key].acknowledged;
  acknowledged = script_sha_.empty() ? command.version_min : acknowledged + 1;
  if (workload_.family == CommandFamily::kStrings) return reply == "+OK\r\n";
  if (workload_.family == CommandFamily::kSortedSet)
    return reply == (command.version_min == 1 ? ":1\r\n" : ":0\r\n");
  return reply.starts_with(':') && is_possible(command, number_in(reply.substr(1)));
}

void CheckedCommands::on_failure(const SentCommand& command) {
  if (command.is_write) failed_writes_.emplace(command.key, command.version_min);
}

bool CheckedCommands::is_possible(const SentCommand& command, std::uint32_t version) const {
  if (version == 0 || version > std::min(command.version_max, versions_[command.key].sent)) {
    return false;
  }
  // A read that follows failed writes on their connection may find what preceded them.
  std::uint32_t least = command.version_min;
  while (least > version && failed_writes_.contains({command.key, least})) --least;
  return version >= least || failed_writes_.contains({command.key, version});
}

bool CheckedCommands::is_correct_read(const SentCommand& command, std::string_view reply) const {
  if (reply == "$-1\r\n") return command.version_min == 0;
  if (workload_.family != CommandFamily::kStrings) {
    const std::uint32_t number = number_in(reply.substr(reply.find('\n') + 1));
    // A score is read only while no write is under way.
    return script_sha_.empty() ? number == score_of(command.key, command.version_min)
                               : is_possible(command, number);
  }
  ValueStamp stamp{};
  if (reply.size() != value_head_.size() + sizeof stamp + value_tail_.size()) return false;
  std::memcpy(&stamp, reply.data() + value_head_.size(), sizeof stamp);
  return reply.starts_with(value_head_) && reply.ends_with(value_tail_) &&
         stamp.key == command.key && is_possible(command, stamp.version);
}

}  // namespace annulus::bench
