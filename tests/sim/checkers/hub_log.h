// All messages that the pub/sub hub of the reference replica has had, by the instance that raised
// them. The final checks fill it while they feed that replica the decided order.
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <vector>

#include "node/simulation/world/failure.h"
#include "services/kv_service/kv_service.h"
#include "tests/sim/checkers/replay.h"

namespace annulus::sim {

struct PublishedMessage {
  std::string channel;
  std::string payload;
  bool operator==(const PublishedMessage&) const = default;
};

class HubLog {
 public:
  HubLog(std::uint64_t limit_bytes, Failure& failure)
      : limit_bytes_(limit_bytes), failure_(failure) {}

  /// Takes the new messages of a store that has just executed `instance`. Only they may have taken
  /// it further beyond its limit, because evictions must have paid for all other growth.
  void observe(std::uint64_t instance, statemachine::kv::KvService& store);

  const std::vector<PublishedMessage>& messages() const { return messages_; }
  /// The number of messages after each observed instance.
  const std::map<std::uint64_t, std::size_t>& ends() const { return ends_; }

  /// Checks that the subscribers in the cluster have read these same messages, and that each read
  /// reached past the events of all acknowledged writes. Returns how many reads it has judged.
  std::uint64_t check_subscribers(const Replay& replay) const;

 private:
  const std::uint64_t limit_bytes_;
  Failure& failure_;
  std::vector<std::byte> reply_memory_;
  std::vector<PublishedMessage> messages_;
  std::map<std::uint64_t, std::size_t> ends_;
  std::uint64_t weight_ = 0;  // of the store after the last instance
};

}  // namespace annulus::sim
