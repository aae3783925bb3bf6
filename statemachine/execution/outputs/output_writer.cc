#include "statemachine/execution/outputs/output_writer.h"

#include <algorithm>
#include <functional>

#include "statemachine/execution/descriptor.h"

namespace annulus::statemachine {
namespace {

bool lies_in(const std::byte* byte, std::span<const std::byte> bytes) {
  return !std::less()(byte, bytes.data()) && std::less()(byte, bytes.data() + bytes.size());
}

}  // namespace

void OutputWriter::select(const Descriptor& descriptor) {
  DCHECK(!descriptor.growth.has_outputs || worker_ < descriptor.outputs.size());
  descriptor_ = &descriptor;
  buffer_ = descriptor.growth.has_outputs ? &descriptor.outputs[worker_] : nullptr;
}

/// Commands, and the parts of a group, lie in the batch in their order.
std::array<std::uint32_t, 3> OutputWriter::order_of(std::uint32_t rank) const {
  const std::byte* const body = place_ != nullptr ? place_ : body_;
  const std::span<const std::byte> batch = descriptor_->batch.bytes();
  if (lies_in(body, batch)) return {static_cast<std::uint32_t>(body - batch.data()), 0, rank};
  const auto whole = std::ranges::find_if(descriptor_->shared, [body](const SharedCommand& shared) {
    return lies_in(body, shared.command.body);
  });
  CHECK(whole != descriptor_->shared.end());
  const auto* const header = reinterpret_cast<const std::byte*>(whole->header);
  return {static_cast<std::uint32_t>(header - batch.data()),
          static_cast<std::uint32_t>(body - whole->command.body.data()), rank};
}

void OutputWriter::add(std::uint32_t rank, std::initializer_list<std::string_view> fields) {
  DCHECK(buffer_ != nullptr && buffer_ == &descriptor_->outputs[worker_]);
  std::size_t size = 0;
  for (const std::string_view field : fields) size += field.size();
  buffer_->weight += size + OutputBuffer::kItemWeight;
  if (buffer_->weight > OutputBuffer::kWeightMax) return;
  const std::size_t offset = buffer_->bytes.size();
  buffer_->items.push_back({order_of(rank), static_cast<std::uint32_t>(offset),
                            static_cast<std::uint32_t>(size), service_});
  buffer_->bytes.resize(offset + size);
  char* to = reinterpret_cast<char*>(buffer_->bytes.data() + offset);
  for (const std::string_view field : fields) to += field.copy(to, field.size());
}

std::uint64_t OutputWriter::outputs_end() const { return descriptor_->outputs_end; }

}  // namespace annulus::statemachine
