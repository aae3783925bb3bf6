#include "services/redis/notifications/group_needs.h"

#include "services/redis/pubsub/pubsub_hub.h"
#include "services/redis/translation.h"

namespace annulus::statemachine::kv::redis {
namespace {

/// The size of a request does not depend on the calendar time.
class HeadClock final : public SenderClock {
 public:
  explicit HeadClock(const BodyHead& head) : now_ms_(static_cast<std::int64_t>(head.time.get())) {}
  std::int64_t now_ms() override { return now_ms_; }
  std::int64_t offset_ms() override { return 0; }
  bool is_wrong() override { return false; }

 private:
  const std::int64_t now_ms_;
};

}  // namespace

std::vector<std::byte> native_body_of(const ParsedBody& parsed) {
  HeadClock clock(parsed.head());
  Translation translation(clock);
  translation.set_database(parsed.head().database);
  if (!translation.translate(parsed.command(), parsed.arguments()).empty()) return {};
  std::vector<std::byte> body(kv::body_bytes(translation.request));
  kv::encode(translation.request, body);
  return body;
}

std::int64_t growth_of_events(const ParsedBody& parsed) {
  // A key can expire, be new, change and get a time to live, each in two channels.
  constexpr std::size_t kMessagesPerKey = 8;
  constexpr std::size_t kNamesBytes = 40;
  std::size_t bytes = 0;
  for_each_key(parsed.command(), parsed.arguments(), [&](const Key& key) {
    bytes += kMessagesPerKey * (key.name.size() + kNamesBytes + PubsubHub::kItemOverhead);
  });
  return static_cast<std::int64_t>(bytes);
}

}  // namespace annulus::statemachine::kv::redis
