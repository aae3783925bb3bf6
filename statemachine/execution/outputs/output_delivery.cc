#include "statemachine/execution/outputs/output_delivery.h"

#include <algorithm>
#include <tuple>

#include "statemachine/execution/outputs/output_receiver.h"

namespace annulus::statemachine {
namespace {

constexpr std::size_t kMergedBytesRetained = 1U << 20U;

/// A delivery takes memory, so a descriptor that may meet the limit depends on it too.
bool depends_on_class(const Descriptor& descriptor, ClassId id) {
  const auto covers = [id](const SharedCommand& each) {
    return each.first <= id && id <= each.last && !each.guess_avoids_first_class;
  };
  return descriptor.seals != nullptr || descriptor.is_uncharged ||
         std::ranges::any_of(descriptor.shared, covers) ||
         std::ranges::find(descriptor.entries, id, &IndexEntry::id) != descriptor.entries.end();
}

/// The workers drop the outputs of the commands that they roll back.
[[maybe_unused]] bool has_only_decided_outputs(const Descriptor& descriptor) {
  const Descriptor::State state = descriptor.state.load(std::memory_order_relaxed);
  if (state != Descriptor::State::kCancelled) return state == Descriptor::State::kDecided;
  return std::ranges::all_of(descriptor.outputs,
                             [](const OutputBuffer& buffer) { return buffer.weight == 0; });
}

}  // namespace

bool awaits_outputs(const ExecutionContext& context, const Descriptor& descriptor) {
  return context.ring.retired() < descriptor.outputs_end &&
         std::ranges::any_of(context.services_with_outputs, [&](std::uint8_t service) {
           return depends_on_class(descriptor, context.receiving_class(service));
         });
}

void OutputDelivery::deliver_all(const Descriptor& descriptor) {
  using Mode = ServiceCaller::Mode;
  CHECK(descriptor.position == context_.ring.retired());
  DCHECK(has_only_decided_outputs(descriptor));
  for (const std::uint8_t service : context_.services_with_outputs) {
    DCHECK(context_.ownership.owner_of(context_.receiving_class(service)) == 0);
    deliver(descriptor, service, descriptor.exclusive ? Mode::kExclusive : Mode::kShared);
  }
}

void OutputDelivery::deliver(const Descriptor& descriptor, std::uint8_t service,
                             ServiceCaller::Mode mode) {
  CHECK(descriptor.outputs.size() == context_.options.workers);
  std::uint64_t weight = 0;
  for (const OutputBuffer& buffer : descriptor.outputs) weight += buffer.weight;
  const OutputReceiver& receiver = *context_.services[service]->owned()->output_receiver();
  if (weight == 0 || !receiver.wants_outputs()) return;
  executor_.select(descriptor, mode);
  if (weight <= OutputBuffer::kWeightMax) {
    merge(descriptor, service);
    if (merged_.empty()) return;
    receiver.make_delivery(merged_, body_);
    if (execute(service)) return;
  }
  receiver.make_loss_notice(body_);
  execute(service);
}

void OutputDelivery::merge(const Descriptor& descriptor, std::uint8_t service) {
  sources_.clear();
  for (const OutputBuffer& buffer : descriptor.outputs) {
    CHECK(buffer.weight == buffer.bytes.size() + buffer.items.size() * OutputBuffer::kItemWeight);
    for (const OutputBuffer::Item& item : buffer.items) {
      DCHECK(item.offset + item.size <= buffer.bytes.size());
      if (item.service == service) sources_.push_back({&item, buffer.bytes.data() + item.offset});
    }
  }
  const auto key = [](const Source& each) { return std::tie(each.item->order, each.item->offset); };
  if (!std::ranges::is_sorted(sources_, {}, key)) {
    std::ranges::sort(sources_, {}, key);
  }
  // Outputs with the same order come from one buffer, or replicas could merge them differently.
  const auto is_ambiguous = [](const Source& one, const Source& next) {
    return one.item->order == next.item->order &&
           one.bytes - one.item->offset != next.bytes - next.item->offset;
  };
  DCHECK(std::ranges::adjacent_find(sources_, is_ambiguous) == sources_.end());
  merged_.clear();
  for (const Source& source : sources_) {
    merged_.insert(merged_.end(), source.bytes, source.bytes + source.item->size);
  }
}

/// Executes body_, and records it in the tail of the receiving class.
bool OutputDelivery::execute(std::uint8_t service) {
  const Outcome outcome = executor_.caller().execute(service, Command{nullptr, body_}, false);
  if (merged_.capacity() > kMergedBytesRetained) {
    sources_ = std::vector<Source>();
    merged_ = std::vector<std::byte>();
    body_ = std::vector<std::byte>();
  }
  return outcome.status == CommandStatus::kOk;
}

}  // namespace annulus::statemachine
