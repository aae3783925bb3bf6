#include "perf/instruction_driver/workload.h"

#include <span>

#include "statemachine/batch.h"

namespace annulus::perf {
namespace {

namespace kv = statemachine::kv;

constexpr std::int64_t kTtlMs = 3'600'000;
/// A proxy advances the clock every 10 ms, in which it sends about this many commands.
constexpr std::int64_t kTickMs = 10;
constexpr std::uint64_t kCommandsPerTick = 16'384;

template <typename Value>
kv::Bytes bytes_of(const Value& value) {
  return std::as_bytes(std::span{&value, 1});
}

void append(std::vector<std::byte>& to, kv::Bytes bytes) {
  for (const std::byte byte : bytes) to.push_back(byte);
}

/// What a proxy sends for MULTI, one write with an empty reply, and EXEC.
PlannedCommand in_transaction(const PlannedCommand& write) {
  statemachine::AtomicHead head{};
  head.kind = static_cast<std::uint8_t>(statemachine::SystemCommand::kAtomic);
  // This is make_all_or_nothing(), which the older commits that the driver is built with lack.
  head.zero[1] = 1;
  head.count = 1;
  statemachine::AtomicPart part{};
  part.service = write.service;
  part.bytes = static_cast<std::uint32_t>(write.body.size());
  PlannedCommand transaction{.service = statemachine::kSystemService};
  append(transaction.body, bytes_of(head));
  append(transaction.body, bytes_of(part));
  append(transaction.body, write.body);
  transaction.body.resize(sizeof head + sizeof part + statemachine::padded(part.bytes));
  append(*transaction.reply, bytes_of(statemachine::ReplyEntry{}));
  return transaction;
}

}  // namespace

PlannedCommand plan_request(std::uint8_t service, const kv::KvRequest& request) {
  PlannedCommand command{.service = service};
  if (kv::read_only(request.op)) command.flags = statemachine::kReadOnly;
  command.body.resize(kv::body_bytes(request));
  kv::encode(request, command.body);
  return command;
}

PlannedCommand plan_read(std::uint8_t service, const kv::KvRequest& request, std::uint64_t reply) {
  PlannedCommand command = plan_request(service, request);
  append(*command.reply, bytes_of(reply));
  return command;
}

Workload::Workload(std::uint8_t service, std::uint64_t keys, bool mixed)
    : service_(service), mixed_(mixed), values_(keys) {}

PlannedCommand Workload::plan_write(std::uint64_t key) {
  values_[key] = random_();
  kv::KvRequest request{
      .op = kv::KvOp::kPut, .key = bytes_of(key), .value = bytes_of(values_[key])};
  if (mixed_) {
    request.op = kv::KvOp::kPutTimed;
    request.first = time_ms_;
    request.last = kTtlMs;
  }
  return plan_request(service_, request);
}

std::vector<PlannedCommand> Workload::plan_inserts() {
  std::vector<PlannedCommand> commands;
  for (std::uint64_t key = 0; key < values_.size(); ++key) commands.push_back(plan_write(key));
  return commands;
}

std::vector<PlannedCommand> Workload::plan_updates(std::uint64_t count) {
  std::vector<PlannedCommand> commands;
  for (std::uint64_t i = 0; i < count; ++i) {
    if (mixed_ && i % kCommandsPerTick == 0) {
      time_ms_ += kTickMs;
      commands.push_back(plan_request(service_, {.op = kv::KvOp::kTime, .first = time_ms_}));
      commands.back().reply.reset();  // The store's clock may be ahead of the sender's.
      continue;
    }
    const PlannedCommand write = plan_write(random_() % values_.size());
    commands.push_back(mixed_ && i % 5 == 0 ? in_transaction(write) : write);
  }
  return commands;
}

std::vector<PlannedCommand> Workload::plan_checks() const {
  const std::uint64_t keys = values_.size();
  std::vector<PlannedCommand> commands;
  for (std::uint64_t key = 0; key < keys; ++key) {
    commands.push_back(
        plan_read(service_, {.op = kv::KvOp::kRead, .key = bytes_of(key)}, values_[key]));
  }
  commands.push_back(plan_read(service_, {.op = kv::KvOp::kCount}, keys));
  commands.push_back(plan_read(service_, {.op = kv::KvOp::kCountExpiring}, mixed_ ? keys : 0));
  return commands;
}

}  // namespace annulus::perf
