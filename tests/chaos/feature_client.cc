#include "tests/chaos/feature_client.h"

#include <algorithm>
#include <functional>
#include <memory>

namespace annulus::chaos {
namespace {

constexpr Nanos kRoundInterval = 200 * kMillisecond;
constexpr std::size_t kFeatureCommandsPendingMax = 64;
/// The three clients write about this many probes in 15 s, which is the longest TTL and some time
/// for it to be overdue.
constexpr std::uint64_t kRecentProbes = 225;
/// A group has room for 200 of them.
constexpr std::uint64_t kCacheEntries = 4'000;

/// Its second key is not among its KEYS, so it escapes from a guessed route.
constexpr const char* kSequenceScript =
    R"(local key = ARGV[1] .. redis.call('INCR', KEYS[1]) .. ARGV[2]
redis.call('SET', key, '')
return redis.call('DEL', key))";

/// Three probes in four share a hash with many others. The rest end their hashes when they expire.
std::string hash_of_probe(std::uint64_t number) {
  return "fields:" + std::to_string(number % 4 == 0 ? number : number % 4);
}

}  // namespace

void FeatureClient::poll(bool is_silent) {
  if (subscriber_.connect()) {
    cursor_ = {};
    subscriber_.subscribe({"PSUBSCRIBE", "__keyevent@0__:*"},
                          std::bind_front(&FeatureClient::on_message, this));
  }
  commands_.connect();
  if (commands_.is_open() && !is_silent && run_time() >= send_at_ &&
      commands_.outstanding() < kFeatureCommandsPendingMax) {
    send_at_ = run_time() + kRoundInterval;
    send_round();
  }
  for (Pipeline* pipeline : {&commands_, &subscriber_}) {
    // Eviction must make room for every write, so OOM is among the unexpected errors.
    const Status polled = pipeline->poll();
    if (!polled) checks_.on_unexpected(client_name(server_), polled.error().message);
  }
}

void FeatureClient::on_message(const Reply& reply, const Interval& interval) {
  if (reply.elements.size() != 4) return;
  const std::string_view channel = reply.elements[2].text;
  checks_.on_event(client_name(server_), channel.substr(channel.find(':') + 1),
                   reply.elements[3].text, interval.end, cursor_);
}

void FeatureClient::send_round() {
  write_probe();
  for (int i = 0; i < 3; ++i) read_probe();
  add_to_stream();
  // With partitions, a script reaches only the keys of its own.
  const std::string tag = settings_.partitions > 1 || settings_.groups > 1 ? "{sequence}" : "";
  commands_.send({"EVAL", kSequenceScript, "1", "count" + tag, std::string(kSequencePrefix), tag});
  if (is_merging_) return delete_cache_entries();
  // A rare burst is larger than the memory that eviction keeps free, so it meets the limit.
  for (int left = random_.below(300) == 0 ? 80 : 1; left > 0; --left) write_cache_entry();
}

/// The gap before the offset fills the store without being sent.
void FeatureClient::write_cache_entry() {
  const std::string key = std::string(kCachePrefix) + std::to_string(random_.below(kCacheEntries));
  const std::uint64_t bytes = std::min<std::uint64_t>(settings_.memory_mb * 5'000ULL, 1'000'000);
  commands_.send({"MULTI"});
  commands_.send({"SET", key, "", "EX", "3600"});
  commands_.send({"SETRANGE", key, std::to_string(bytes), "."});
  commands_.send({"EXEC"});
}

void FeatureClient::delete_cache_entries() {
  std::vector<std::string> command{"DEL"};
  while (command.size() <= kCacheEntries / 20) {
    command.push_back(std::string(kCachePrefix) + std::to_string(random_.below(kCacheEntries)));
  }
  commands_.send(command);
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
  commands_.send({"SET", std::string(kProbePrefix) + name, "", "PX", ttl}, on_written);
  commands_.send({"HSETEX", hash_of_probe(number), "PX", ttl, "FIELDS", "1", name, ""}, on_written);
}

/// It may be a probe of any server.
void FeatureClient::read_probe() {
  const std::uint64_t probes = checks_.probes().size();
  const std::uint64_t number = probes - 1 - random_.below(std::min(probes, kRecentProbes));
  const auto on_ttl = [this, number](const Reply& reply, const Interval& read) {
    const bool is_field = !reply.elements.empty();
    checks_.on_ttl(client_name(server_), number, is_field,
                   (is_field ? reply.elements[0] : reply).integer(), read);
  };
  commands_.send({"PTTL", std::string(kProbePrefix) + std::to_string(number)}, on_ttl);
  commands_.send({"HPTTL", hash_of_probe(number), "FIELDS", "1", std::to_string(number)}, on_ttl);
}

/// The stream is new each time, because ids never go back within one.
void FeatureClient::add_to_stream() {
  const std::string key = "stream:" + client_name(server_);
  commands_.send({"DEL", key});
  commands_.send({"XADD", key, "*", "field", ""}, [this](const Reply& id, const Interval& write) {
    checks_.on_stream_id(client_name(server_), id.integer() * kMillisecond - calendar_time(0),
                         write);
  });
}

}  // namespace annulus::chaos
