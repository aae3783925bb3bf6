// Sends an OrderStream through a client, or in place of each order a native update of its size.
#pragma once

#include <algorithm>
#include <atomic>
#include <string>

#include "perf/exchange_bench/measurements.h"
#include "perf/exchange_bench/order_stream.h"
#include "services/kv/kv_key_space.h"
#include "tools/cli/demo/traffic.h"

namespace annulus::perf {

class OrderLoad final : public tools::Workload {
 public:
  explicit OrderLoad(std::uint64_t resting) : keys_(resting), orders_(resting) {}

  /// Call it while the traffic is idle.
  void send_updates(bool updates) { sends_updates_.store(updates); }

  Next next() override {
    return {.service = sends_updates_.load() ? kStoreId : kExchangeId,
            .body_bytes = static_cast<std::uint32_t>(order_.size())};
  }
  void encode(std::span<std::byte> body) override {
    namespace kv = statemachine::kv;
    if (sends_updates_.load()) {
      const u32le key = static_cast<std::uint32_t>(updates_++ % keys_);
      kv::KvRequest update{.op = kv::KvOp::kPut, .key = kv::object_bytes(key)};
      update.value = kv::as_bytes(order_).subspan(kv::body_bytes(update));
      return kv::encode(update, body);
    }
    std::ranges::copy(kv::as_bytes(order_), body.begin());
    order_ = orders_.next();
  }
  bool check(const statemachine::Completion& completion) override {
    return completion.status <= statemachine::CommandStatus::kNotFound;
  }

 private:
  const std::uint64_t keys_;
  OrderStream orders_;
  std::string order_ = orders_.next();
  std::uint64_t updates_ = 0;
  std::atomic<bool> sends_updates_{false};  // The client's thread loads what the main one stores.
};

}  // namespace annulus::perf
