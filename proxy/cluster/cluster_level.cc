#include "proxy/cluster/cluster_level.h"

#include <array>
#include <vector>

#include "services/redis/body.h"

namespace annulus::proxy {

/// The probe goes to all partitions, and has the first status among theirs that is an error. Those
/// that do not hold the key check the level first, and their kOtherPartition is left out.
void ClusterLevel::send_probe(Nanos now) {
  constexpr std::array<std::string_view, 2> kProbe = {"TYPE", kProbeKey};
  std::vector<std::byte> body(redis::body_bytes(kProbe));
  redis::encode({}, kProbe, body);
  is_probing_ = sessions_.submit_own(statemachine::PartitionMap::kSeveral, statemachine::kReadOnly,
                                     body, tag_for(), now);
}

void ClusterLevel::on_answer(const statemachine::Completion& completion, Nanos now) {
  is_probing_ = is_wanted_ = false;
  is_reached_ = completion.status == statemachine::CommandStatus::kOk;
  const bool is_below = completion.status == statemachine::CommandStatus::kMalformed;
  if (is_reached_) on_reached_();
  if (is_below) below_until_ = now + kTrustedFor;
  if (is_reached_ || is_below) sessions_.set_cluster_silent(false);
}

}  // namespace annulus::proxy
