#include "perf/bench/ordered_batches.h"

#include <algorithm>

#include "statemachine/batch.h"

namespace annulus::bench {

using consensus::Delivery;
using consensus::Instance;
using consensus::NodeId;
using statemachine::BatchHeader;
using statemachine::CommandHeader;

namespace {
constexpr NodeId kProposer{1'000};
constexpr std::uint64_t kEpoch = 1;
/// How many of a session's commands may not have been answered yet.
constexpr std::uint64_t kUnanswered = 512;
}  // namespace

OrderedBatches::OrderedBatches(std::uint32_t batches, std::uint32_t commands,
                               std::uint32_t body_bytes_max, std::vector<std::uint64_t> sessions)
    : commands_(commands),
      sessions_(std::move(sessions)),
      pool_(batches, static_cast<std::uint32_t>(sizeof(BatchHeader)) +
                         commands * statemachine::command_bytes(body_bytes_max)) {
  CHECK(batches > 0 && commands > 0 && commands <= statemachine::kCommandsPerBatchMax);
  for (std::uint32_t i = 0; i < batches; ++i) memory_.push_back(pool_.allocate());
}

std::span<const Delivery> OrderedBatches::next(const Form& form, std::uint64_t commands,
                                               const Write& write) {
  CHECK(commands <= commands_max());
  order_.clear();
  for (std::uint64_t left = commands; left > 0;) {
    const auto some = static_cast<std::uint32_t>(std::min<std::uint64_t>(left, commands_));
    order_.push_back(make(memory_[order_.size()], form, some, write));
    left -= some;
  }
  return order_;
}

Delivery OrderedBatches::make(const dataplane::Slice& memory, const Form& form,
                              std::uint32_t commands, const Write& write) {
  const std::uint32_t command_bytes = statemachine::command_bytes(form.body_bytes);
  const std::uint32_t bytes = sizeof(BatchHeader) + commands * command_bytes;
  dataplane::Slice batch = memory.part(0, bytes);
  std::byte* at = batch.mutable_data();
  *reinterpret_cast<BatchHeader*>(at) = {.version = statemachine::kBatchVersion,
                                         .count = static_cast<std::uint16_t>(commands),
                                         .proposer = raw(kProposer),
                                         .epoch = kEpoch,
                                         .sequence = ++batch_,
                                         .mask = raw(consensus::kAllPartitions),
                                         .reply_address = 1,
                                         .reply_port = 1,
                                         .replier = 0};
  at += sizeof(BatchHeader);
  for (std::uint32_t i = 0; i < commands; ++i, ++command_, at += command_bytes) {
    const std::uint64_t sequence = command_ / sessions_.size() + 1;
    *reinterpret_cast<CommandHeader*>(at) = {
        .session = sessions_[command_ % sessions_.size()],
        .sequence = sequence,
        .bytes = form.body_bytes,
        .acked_distance = static_cast<std::uint16_t>(std::min(sequence - 1, kUnanswered)),
        .service = form.service,
        .flags = form.flags};
    write({at + sizeof(CommandHeader), form.body_bytes});
  }
  return {.instance = Instance{batch_},
          .value = {{kProposer, kEpoch, batch_}, 0, consensus::kAllPartitions, bytes},
          .bytes = std::move(batch)};
}

}  // namespace annulus::bench
