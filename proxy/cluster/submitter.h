// Sends the commands of one thread's connections to the cluster, and decides when they must wait:
// for the clock, earlier commands, their turn, memory or a session. A connection's pending
// commands all use one session, which keeps their order.
#pragma once

#include <cstdint>
#include <optional>
#include <span>
#include <vector>

#include "proxy/cluster/call_repeater.h"
#include "proxy/cluster/clock_sync.h"
#include "proxy/cluster/evictor.h"
#include "proxy/cluster/overload_gate.h"
#include "proxy/cluster/partition_budget.h"
#include "proxy/cluster/publish_throttle.h"
#include "proxy/cluster/settings_sync.h"
#include "proxy/connections/reply_memory.h"
#include "proxy/connections/reply_queue.h"
#include "proxy/protocol/commands/request_builder.h"

namespace annulus::proxy {

enum class Gate : std::uint8_t {
  kOpen,     // The command goes on.
  kWait,     // The connection must wait, and the command is looked at again.
  kRefused,  // The command was answered with an error.
};

class Submitter {
 public:
  enum class Outcome : std::uint8_t {
    kSent,
    kWait,
    kUnroutable,
    kGroupDown,
    kNoSpace,
    kTooLarge,
    kTimedOut,
    kOverloaded,
    kUnready,
    kBehindRefusal,  // An earlier command of the pipeline was refused.
  };

  /// A body of more than `whole_bytes_max` goes to the cluster in pieces.
  Submitter(ThreadState& state, statemachine::Client& client, SessionPool& sessions,
            ClockSync& clock, ReplyMemory& memory, ReplyQueue& replies, PublishThrottle& publishers,
            SettingsSync& settings, OverloadGate& gate, std::uint32_t whole_bytes_max);

  /// The caller prepares each command in this.
  RequestBuilder& builder() { return builder_; }
  const Request& request() const { return builder_.request(); }
  bool is_long(std::uint32_t body_bytes) const { return body_bytes > whole_bytes_max_; }
  /// Returns the request's place among the partitions.
  std::uint32_t request_place() { return place_of(request()); }
  /// Takes a command that has no place. Returns kUnroutable, or kWait if the thread must first make
  /// sure that it has the newest tag rules.
  Outcome check_border(Connection& connection, Nanos now);

  /// Sends the request, or answers it with an error. Returns false if the connection must wait.
  bool submit_request(Connection& connection, Nanos now);
  /// After kSent, the connection's last slot has the transaction's notes. It answers nothing.
  Outcome submit_transaction(Connection& connection, Transaction& transaction, ReplyShape shape,
                             Nanos now);
  /// Has the StoreHistory updated before the connection's next read is answered, if the cluster
  /// takes commands. A question for that has a slot. Returns false if the connection must wait.
  bool ask_for_removals(Connection& connection, Nanos now);
  /// Answers a command of `body_bytes` with the reason why it was not sent. With kUnroutable,
  /// it is the command whose place was found last.
  void refuse(Connection& connection, Outcome outcome, std::uint32_t body_bytes);

  /// Returns kUnready or kAfterRefusal if no ordered command of the connection is taken now.
  std::optional<Outcome> obstacle(const Connection& connection) const {
    if (state_.refuses_commands) return Outcome::kUnready;
    if (connection.pipeline.is_refused()) return Outcome::kBehindRefusal;
    return std::nullopt;
  }
  /// For a command that needs an answer which the cluster has not given yet.
  Gate wait_or_refuse(Connection& connection);
  /// Admits a command that parks its connection, and that another part then sends.
  Gate prepare_to_park(Connection& connection);

  PartitionBudget& partition_budget() { return budget_; }
  const PartitionBudget& partition_budget() const { return budget_; }
  OverloadGate& overload_gate() { return gate_; }
  Evictor& evictor() { return evictor_; }
  CallRepeater& repeater() { return repeater_; }
  void trim_memory() {
    if (placed_.capacity() > InputBuffer::kBlockBytes) placed_ = std::vector<std::byte>();
  }

 private:
  template <typename Command>
  std::uint32_t place_of(const Command& command);
  template <typename Command>
  Outcome submit(Connection& connection, const Command& command, std::uint8_t flags,
                 ReplyShape shape, std::uint16_t kind, Nanos now);
  Outcome submit_to_session(Connection& connection, std::uint32_t place, std::uint8_t service,
                            std::uint8_t flags, std::uint32_t bytes, std::uint16_t kind, Nanos now,
                            std::span<std::byte>& body);
  Outcome wait_or_time_out(Connection& connection, bool is_long);
  Outcome wait_for_admission(Connection& connection);
  void refuse_for_now(Connection& connection, Outcome outcome);

  ThreadState& state_;
  statemachine::Client& client_;
  SessionPool& sessions_;
  ClockSync& clock_;
  ReplyMemory& memory_;
  ReplyQueue& replies_;
  PublishThrottle& publishers_;
  SettingsSync& settings_;
  OverloadGate& gate_;
  const std::uint32_t whole_bytes_max_;
  PartitionBudget budget_{state_.options.services.kv, state_.shared.threads.size()};
  Evictor evictor_{state_, sessions_, whole_bytes_max_};
  RequestBuilder builder_{state_.options.services, clock_.time(), state_.options.own_services};
  std::vector<std::byte> placed_;  // the body whose place was found last
  std::uint8_t placed_service_ = 0;
  CallRepeater repeater_{client_, state_.options.deadline};
};

}  // namespace annulus::proxy
