// Makes the commands by which the engine delivers events and messages to the pub/sub hub in the
// replica's first key class.
#pragma once

#include <cstdint>

#include "services/kv/table/kv_table.h"
#include "statemachine/execution/outputs/output_receiver.h"

namespace annulus::statemachine::kv::redis {

class HubReceiver final : public OutputReceiver {
 public:
  /// Both arguments outlive it.
  HubReceiver(const KvTable& table, const KeyClasses& held) : table_(table), held_(held) {}

  std::uint64_t reserve_bytes() const override;
  bool wants_outputs() const override;
  /// `wanted` is an EventMask.
  BodyStart start_for(Bytes body, std::uint32_t wanted) const override;
  std::optional<BodyStart> deciding_bits(Bytes body, std::uint32_t wanted) const override;
  void make_delivery(Bytes outputs, std::vector<std::byte>& body) const override;
  /// Without their hub the proxies disconnect all subscribers, so none misses a message unawares.
  void make_loss_notice(std::vector<std::byte>& body) const override;

 private:
  std::uint8_t hub_class() const { return static_cast<std::uint8_t>(held_.first); }
  std::uint32_t log_bytes_max() const;

  const KvTable& table_;
  const KeyClasses& held_;
};

}  // namespace annulus::statemachine::kv::redis
