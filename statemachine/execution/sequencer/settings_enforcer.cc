#include "statemachine/execution/sequencer/settings_enforcer.h"

#include <algorithm>
#include <cstring>

namespace annulus::statemachine {
namespace {

std::uint32_t start_word(std::span<const std::byte> body) {
  std::uint32_t word = 0;
  static_assert(sizeof word == sizeof(OutputReceiver::BodyStart));
  std::memcpy(&word, body.data(), sizeof word);
  return word;
}

}  // namespace

/// Returns null if the settings name no service that has outputs.
const OutputReceiver* SettingsEnforcer::receiver() const {
  const std::uint8_t service = settings_.service();
  if (std::ranges::count(context_.services_with_outputs, service) == 0) return nullptr;
  return context_.services[service]->owned()->output_receiver();
}

/// Forgets the starts that were right under other settings.
void SettingsEnforcer::follow_settings() {
  const std::pair present{settings_.service(), settings_.outputs()};
  if (std::exchange(remembered_for_, present) != present) right_starts_.fill({});
}

/// A body that is too short to ask for outputs is right too.
bool SettingsEnforcer::is_known_right(std::span<const std::byte> body) const {
  if (body.size() < sizeof(OutputReceiver::BodyStart)) return true;
  const RightStart& right = right_starts_[std::to_integer<std::size_t>(body[0])];
  return (start_word(body) & right.bits) == right.value;
}

SettingsEnforcer::Finding SettingsEnforcer::review_batch(dataplane::Slice& batch) {
  std::uint32_t count = 0;
  if (!parse_batch(batch.bytes(), commands_, count)) return Finding::kAllGranted;
  const OutputReceiver* const outputs = receiver();
  follow_settings();
  const std::uint8_t service = settings_.service();
  std::uint16_t last_grant = 0;
  bool has_revoked = false;
  for (const auto& [header, body] : std::span{commands_}.first(count)) {
    if (grant_of(*header) != last_grant) [[unlikely]] {
      last_grant = grant_of(*header);
      has_revoked |= refuses(*header);
    }
    if (outputs == nullptr || is_read(*header)) continue;
    if (header->service == service && is_known_right(body)) continue;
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
  follow_settings();
  find_corrections(*outputs, {service, body});
  apply_corrections(body.data(), body.data());
}

void SettingsEnforcer::find_corrections(const OutputReceiver& receiver,
                                        const AtomicCommand& write) {
  if (write.service != kSystemService) return review_part(receiver, write);
  if (system_kind(write.body) != SystemCommand::kAtomic) return;
  const auto parts = router_.parts_of(write).value_or(std::span<const AtomicCommand>());
  for (const AtomicCommand& part : parts) review_part(receiver, part);
}

void SettingsEnforcer::review_part(const OutputReceiver& receiver, const AtomicCommand& part) {
  const auto& [service, body] = part;
  if (service != settings_.service() || is_known_right(body)) return;
  const OutputReceiver::BodyStart start = receiver.start_for(body, settings_.outputs());
  if (start_word(start) != start_word(body)) return corrections_.push_back({body.data(), start});
  if (const auto bits = receiver.deciding_bits(body, settings_.outputs())) {
    right_starts_[std::to_integer<std::size_t>(body[0])] = {start_word(*bits),
                                                            start_word(*bits) & start_word(body)};
  }
}

void SettingsEnforcer::apply_corrections(const std::byte* original, std::byte* copy) {
  for (const auto& [body, start] : corrections_) std::ranges::copy(start, copy + (body - original));
  corrections_.clear();
}

}  // namespace annulus::statemachine
