#include "perf/bench/harness/ordered_batches.h"

#include <algorithm>
#include <utility>

#include "perf/bench/load/load.h"
#include "services/btree/btree.h"
#include "services/kv_service/kv_service.h"
#include "statemachine/client.h"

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

std::uint32_t indexed_batch_bytes(const OrderedBatches::Options& options) {
  return std::uint32_t{sizeof(BatchHeader)} +
         options.commands * statemachine::command_bytes(options.body_bytes_max) +
         statemachine::index_bytes(options.commands, options.commands);
}

}  // namespace

OrderedBatches::OrderedBatches(Options options)
    : options_(std::move(options)),
      indexer_(options_.routing),
      next_write_(options_.sessions.size(), 1),
      pool_(options_.batches, indexed_batch_bytes(options_)) {
  CHECK(options_.commands > 0 && options_.commands <= statemachine::kCommandsPerBatchMax);
  for (std::uint32_t i = 0; i < options_.batches; ++i) memory_.push_back(pool_.allocate());
}

std::uint32_t OrderedBatches::commands_that_fit(std::uint32_t commands_max,
                                                std::uint32_t body_bytes) {
  const std::uint32_t batch_bytes = statemachine::ClientOptions{}.batch_bytes;
  return std::clamp(batch_bytes / statemachine::command_bytes(body_bytes), 1U, commands_max);
}

std::shared_ptr<const statemachine::RoutingServices> OrderedBatches::builtin_routing() {
  constexpr std::uint64_t kLimitBytes = 1U << 20U;  // They never hold anything.
  constexpr auto kKv = static_cast<std::uint8_t>(ServiceKind::kKv);
  constexpr auto kBtree = static_cast<std::uint8_t>(ServiceKind::kBtree);
  const auto routing = std::make_shared<statemachine::RoutingServices>();
  routing->by_id.resize(kBtree + 1);
  routing->by_id[kKv] = std::make_unique<statemachine::kv::KvService>(
      statemachine::kv::KvOptions{.service = kKv, .limit_bytes = kLimitBytes});
  routing->by_id[kBtree] = std::make_unique<statemachine::btree::BtreeService>(
      statemachine::btree::BtreeOptions{.service = kBtree, .limit_bytes = kLimitBytes});
  return routing;
}

std::uint32_t OrderedBatches::commands_of_batch(const Form& form) const {
  return std::min(form.commands_of_batch, options_.commands);
}

std::span<const Delivery> OrderedBatches::next(const Form& form, std::uint64_t commands,
                                               const Write& write) {
  CHECK(commands <= commands_max(form) && form.body_bytes <= options_.body_bytes_max);
  order_.clear();
  for (std::uint64_t left = commands; left > 0;) {
    const auto count =
        static_cast<std::uint32_t>(std::min<std::uint64_t>(left, commands_of_batch(form)));
    order_.push_back(make(memory_[order_.size()], form, count, write));
    left -= count;
  }
  return order_;
}

/// A read uses up no sequence number, and waits for no write.
CommandHeader OrderedBatches::next_header(const Form& form) {
  const std::size_t session = commands_made_++ % options_.sessions.size();
  const bool is_read = (form.flags & statemachine::kReadOnly) != 0;
  const std::uint64_t sequence = is_read ? next_write_[session] : next_write_[session]++;
  const std::uint64_t distance =
      is_read ? statemachine::kNoWriteAwaited : std::min(sequence - 1, kUnanswered);
  return {.session = options_.sessions[session],
          .sequence = sequence,
          .bytes = form.body_bytes,
          .acked_distance = static_cast<std::uint16_t>(distance),
          .service = form.service,
          .flags = form.flags};
}

Delivery OrderedBatches::make(const dataplane::Slice& memory, const Form& form,
                              std::uint32_t commands, const Write& write) {
  dataplane::Slice batch = memory;
  const std::span<std::byte> room{batch.mutable_data(), batch.size()};
  *reinterpret_cast<BatchHeader*>(room.data()) = {.version = statemachine::kBatchVersion,
                                                  .count = static_cast<std::uint16_t>(commands),
                                                  .proposer = raw(kProposer),
                                                  .epoch = kEpoch,
                                                  .sequence = ++batches_made_,
                                                  .mask = raw(consensus::kAllPartitions),
                                                  .reply_address = 1,
                                                  .reply_port = 1,
                                                  .replier = 0};
  std::uint32_t used = sizeof(BatchHeader);
  for (std::uint32_t i = 0; i < commands; ++i) {
    const auto command = room.subspan(used, statemachine::command_bytes(form.body_bytes));
    std::ranges::fill(command.last(sizeof(std::uint64_t)), std::byte{0});  // the padding
    *reinterpret_cast<CommandHeader*>(command.data()) = next_header(form);
    write(command.subspan(sizeof(CommandHeader), form.body_bytes));
    used += static_cast<std::uint32_t>(command.size());
  }
  const std::uint32_t bytes = indexer_.append_index(room, used);
  CHECK(bytes > used);
  return {.instance = Instance{batches_made_},
          .value = {{kProposer, kEpoch, batches_made_}, 0, consensus::kAllPartitions, bytes},
          .bytes = batch.part(0, bytes)};
}

}  // namespace annulus::bench
