#include "tests/chaos/feature_client.h"

#include <algorithm>
#include <chrono>
#include <cstdlib>
#include <memory>
#include <utility>

#include "tests/chaos/connection.h"

namespace annulus::chaos {
namespace {

constexpr Nanos kRoundInterval = 200 * kMillisecond;
constexpr std::size_t kFeatureCommandsPendingMax = 64;
/// The three clients write about this many probes in 15 s, which is the longest TTL and some time
/// for it to be overdue.
constexpr std::uint64_t kRecentProbes = 225;

/// Its second key is not among its KEYS, so it escapes from a guessed route.
constexpr const char* kSequenceScript =
    R"(local key = ARGV[1] .. redis.call('INCR', KEYS[1]) .. ARGV[2]
redis.call('SET', key, '')
return redis.call('DEL', key))";

/// Three probes in four share a hash with many others. The rest end their hashes when they expire.
std::string hash_of_probe(std::uint64_t number) {
  return "fields:" + std::to_string(number % 4 == 0 ? number : number % 4);
}

std::int64_t leading_integer(const Reply& reply) {
  return std::strtoll(std::string(reply.text).c_str(), nullptr, 10);
}

}  // namespace

void FeatureClient::poll(bool is_silent) {
  if (connect(subscriber_)) {
    cursor_ = {};
    subscriber_.output = "PSUBSCRIBE __keyevent@0__:*\r\n";
  }
  if (connect(commands_)) pending_.clear();
  if (commands_.socket && !is_silent && run_time() >= send_at_ &&
      pending_.size() < kFeatureCommandsPendingMax) {
    send_at_ = run_time() + kRoundInterval;
    send_round();
  }
  exchange(commands_, std::bind_front(&FeatureClient::on_answer, this));
  exchange(subscriber_, std::bind_front(&FeatureClient::on_message, this));
}

bool FeatureClient::connect(Link& link) const {
  if (link.socket || run_time() < link.connect_at) return false;
  link = {.connect_at = run_time() + 50 * kMillisecond};
  auto socket = network_.connect(server_);
  if (socket) link.socket = std::move(socket).value();
  return link.socket.has_value();
}

/// `on_reply` returns false if the connection is of no use.
void FeatureClient::exchange(Link& link, const std::function<bool(const Reply&)>& on_reply) {
  if (!link.socket) return;
  bool is_alive = transfer(link.socket->descriptor(), link.output, link.input);
  std::string_view rest = link.input;
  std::size_t taken = 0;
  for (std::optional<Reply> reply; is_alive && (reply = take_reply(rest));) {
    is_alive = on_reply(*reply);
    taken = link.input.size() - rest.size();
  }
  link.input.erase(0, taken);
  if (!is_alive) link.socket.reset();
}

/// Eviction must make room for every write, so OOM is among the unexpected errors.
bool FeatureClient::on_answer(const Reply& reply) {
  if (pending_.empty()) return false;  // A proxy that has no room for the client says so unasked.
  const Pending pending = std::move(pending_.front());
  pending_.pop_front();
  const auto nested = std::ranges::find(reply.elements, '-', &Reply::type);
  const Reply& first = nested != reply.elements.end() ? *nested : reply;
  if (first.type != '-') {
    if (pending.handler) pending.handler(reply, {pending.sent, run_time()});
  } else if (!is_caused_by_fault(first.text)) {
    checks_.on_unexpected(client_name(server_), first.text);
  }
  return true;
}

bool FeatureClient::on_message(const Reply& reply) {
  if (reply.elements.size() == 4) {
    const std::string_view channel = reply.elements[2].text;
    checks_.on_event(client_name(server_), channel.substr(channel.find(':') + 1),
                     reply.elements[3].text, run_time(), cursor_);
  }
  return reply.type != '-';
}

void FeatureClient::send(const std::vector<std::string>& words, Handler handler) {
  tools::append_command({words.begin(), words.end()}, commands_.output);
  pending_.push_back({run_time(), std::move(handler)});
}

void FeatureClient::send_round() {
  write_probe();
  for (int i = 0; i < 3; ++i) read_probe();
  add_to_stream();
  // With partitions, a script reaches only the keys of its own.
  const std::string tag = settings_.partitions > 1 || settings_.groups > 1 ? "{sequence}" : "";
  send({"EVAL", kSequenceScript, "1", "count" + tag, std::string(kSequencePrefix), tag});
  // A rare burst is larger than the memory that eviction keeps free, so it meets the limit.
  for (int left = random_.below(300) == 0 ? 80 : 1; left > 0; --left) write_cache_entry();
}

/// The gap before the offset fills the store without being sent.
void FeatureClient::write_cache_entry() {
  const std::string key = std::string(kCachePrefix) + std::to_string(random_.below(1'000'000));
  const std::uint64_t bytes = std::min<std::uint64_t>(settings_.memory_mb * 5'000ULL, 1'000'000);
  send({"MULTI"});
  send({"SET", key, "", "EX", "3600"});
  send({"SETRANGE", key, std::to_string(bytes), "."});
  send({"EXEC"});
}

void FeatureClient::write_probe() {
  const std::uint64_t number = checks_.probes().size();
  const auto ttl_ms = static_cast<Nanos>(500 + random_.below(9'500));
  checks_.probes().push_back({ttl_ms * kMillisecond, {run_time()}});
  const auto on_written = [this, number, left = std::make_shared<int>(2)](const Reply& /*reply*/,
                                                                          const Interval& write) {
    if (--*left == 0) checks_.probes()[number].written.end = write.end;
  };
  const std::string name = std::to_string(number);
  const std::string ttl = std::to_string(ttl_ms);
  send({"SET", std::string(kProbePrefix) + name, "", "PX", ttl}, on_written);
  send({"HSETEX", hash_of_probe(number), "PX", ttl, "FIELDS", "1", name, ""}, on_written);
}

/// It may be a probe of any server.
void FeatureClient::read_probe() {
  const std::uint64_t probes = checks_.probes().size();
  const std::uint64_t number = probes - 1 - random_.below(std::min(probes, kRecentProbes));
  const auto on_ttl = [this, number](const Reply& reply, const Interval& read) {
    const bool is_field = !reply.elements.empty();
    checks_.on_ttl(client_name(server_), number, is_field,
                   leading_integer(is_field ? reply.elements[0] : reply), read);
  };
  send({"PTTL", std::string(kProbePrefix) + std::to_string(number)}, on_ttl);
  send({"HPTTL", hash_of_probe(number), "FIELDS", "1", std::to_string(number)}, on_ttl);
}

/// The stream is new each time, because ids never go back within one.
void FeatureClient::add_to_stream() {
  const std::string key = "stream:" + client_name(server_);
  send({"DEL", key});
  send({"XADD", key, "*", "field", ""}, [this](const Reply& id, const Interval& write) {
    const Nanos calendar =
        std::chrono::nanoseconds(std::chrono::system_clock::now().time_since_epoch()).count();
    checks_.on_stream_id(client_name(server_),
                         leading_integer(id) * kMillisecond - calendar + run_time(), write);
  });
}

}  // namespace annulus::chaos
