#include "proxy/cluster/call_repeater.h"

#include <algorithm>

namespace annulus::proxy {

void CallRepeater::keep(const Connection& connection, const Request& request, Nanos now) {
  // Each connection keeps the memory for its next call.
  constexpr std::uint32_t kKeptCallBytesMax = 16 * 1'024;
  if (calls_.size() <= connection.index) calls_.resize(connection.index + 1);
  KeptCall& call = calls_[connection.index];
  call.repeat_until = 0;
  if (connection.pending != 1 || request.flags() != 0 || request.body_bytes() > kKeptCallBytesMax) {
    return;
  }
  call.repeat_until = now + deadline_ / 2;
  call.service = request.service();
  call.body.resize(request.body_bytes());
  request.encode(call.body);
}

bool CallRepeater::repeat(Connection& connection, std::uint64_t tag, Nanos now) {
  if (connection.pending != 1 || connection.index >= calls_.size()) return false;
  CHECK(connection.slots_last == tag);
  const KeptCall& call = calls_[connection.index];
  const std::uint32_t place = client_.place_of(call.service, call.body);
  if (now >= call.repeat_until || client_.is_down(place)) return false;
  std::span<std::byte> body;
  const auto outcome = client_.submit_at(place, connection.session, call.service, 0,
                                         static_cast<std::uint32_t>(call.body.size()), tag, now,
                                         body, deadline_, connection.index, connection.grant);
  if (outcome != statemachine::SubmitOutcome::kAccepted) return false;
  std::ranges::copy(call.body, body.begin());
  connection.settling = true;
  return true;
}

}  // namespace annulus::proxy
