#include "proxy/notifications/expiry_sweeper.h"

#include <array>
#include <vector>

namespace annulus::proxy {
namespace {

/// Redis looks for expired keys as often.
constexpr Nanos kSweepInterval = 100 * kMillisecond;

}  // namespace

void ExpirySweeper::sweep(Nanos now) {
  due_at_ = now + kSweepInterval;
  if (!clock_.is_settled() || proxy_health(state_.shared) != Health::kReady) return;
  clock_.tell_time(nullptr, 0, now);
  const auto time = static_cast<std::uint64_t>(clock_.time().now_ms());
  redis::BodyHead head{.seed = static_cast<std::uint32_t>(now), .time = time};
  redis::set_events(head, state_.events);
  const std::array arguments{redis::kExpireKeysCommand};
  std::vector<std::byte> body(redis::body_bytes(arguments));
  redis::encode(head, arguments, body);
  if (sessions_.submit_own(0, 0, body, kTag, now)) due_at_ = kNever;
}

void ExpirySweeper::on_answer(const statemachine::Completion& completion, Nanos now) {
  const bool has_more = statemachine::kv::as_text(completion.reply) == ":1\r\n";
  due_at_ = has_more ? now : now + kSweepInterval;
}

}  // namespace annulus::proxy
