#include "statemachine/execution/sequencer/settings_enforcer.h"

#include <algorithm>
#include <cstring>

namespace annulus::statemachine {

/// Returns null if the settings name no service that has outputs.
const OutputReceiver* SettingsEnforcer::receiver() const {
  const std::uint8_t service = settings_.service();
  if (std::ranges::count(context_.services_with_outputs, service) == 0) return nullptr;
  return context_.services[service]->owned()->output_receiver();
}

SettingsEnforcer::Finding SettingsEnforcer::review_batch(dataplane::Slice& batch) {
  std::uint32_t count = 0;
  if (!parse_batch(batch.bytes(), commands_, count)) return Finding::kAllGranted;
  const OutputReceiver* const outputs = receiver();
  bool has_revoked = false;
  for (const auto& [header, body] : std::span{commands_}.first(count)) {
    has_revoked |= refuses(*header);
    if (outputs != nullptr && !is_read(*header))
      find_corrections(*outputs, {header->service, body});
  }
  if (!corrections_.empty()) {
    dataplane::Slice copy = dataplane::copy_to_heap(batch.bytes());
    apply_corrections(batch.data(), copy.mutable_data());
    if (BatchIndex index; find_index(copy.bytes(), index)) {
      index.footer.services = index.footer.services | kOutputsBit;
      std::memcpy(copy.mutable_data() + copy.size() - sizeof index.footer, &index.footer,
                  sizeof index.footer);
    }
    batch = std::move(copy);
  }
  return has_revoked ? Finding::kHasRevoked : Finding::kAllGranted;
}

void SettingsEnforcer::review_long(std::uint8_t service, std::span<std::byte> body) {
  const OutputReceiver* const outputs = settings_.is_in_use() ? receiver() : nullptr;
  if (outputs == nullptr) return;
  find_corrections(*outputs, {service, body});
  apply_corrections(body.data(), body.data());
}

void SettingsEnforcer::find_corrections(const OutputReceiver& receiver,
                                        const AtomicCommand& write) {
  const auto review = [&](const AtomicCommand& part) {
    if (part.service != settings_.service() ||
        part.body.size() < sizeof(OutputReceiver::BodyStart)) {
      return;
    }
    const OutputReceiver::BodyStart start = receiver.start_for(part.body, settings_.outputs());
    if (std::memcmp(start.data(), part.body.data(), sizeof start) == 0) return;
    corrections_.push_back({part.body.data(), start});
  };
  if (write.service != kSystemService) return review(write);
  if (system_kind(write.body) != SystemCommand::kAtomic) return;
  std::ranges::for_each(router_.parts_of(write).value_or(std::span<const AtomicCommand>()), review);
}

void SettingsEnforcer::apply_corrections(const std::byte* original, std::byte* copy) {
  for (const auto& [body, start] : corrections_) std::ranges::copy(start, copy + (body - original));
  corrections_.clear();
}

}  // namespace annulus::statemachine
