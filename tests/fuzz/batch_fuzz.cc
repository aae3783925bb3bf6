// Arbitrary bytes into the parsers of batches, packed ones too, and atomic groups: what they accept
// lies within the input. Then into engines, whose results must not depend on their workers.
#include <algorithm>
#include <array>
#include <cstddef>
#include <cstdint>
#include <span>
#include <vector>

#include "dataplane/result.h"
#include "services/redis/notifications/events.h"
#include "statemachine/batch.h"
#include "statemachine/batch/enforced_settings.h"
#include "statemachine/batch/packed_batch.h"
#include "tests/fuzz/engine_input.h"

using namespace annulus::statemachine;

namespace {

void check_within(std::span<const std::byte> part, std::span<const std::byte> whole) {
  CHECK(part.data() >= whole.data());
  CHECK(part.data() + part.size() <= whole.data() + whole.size());
}

/// Correcting the events of a write a second time changes nothing, and neither does correcting
/// another write with the same deciding bits.
void check_settings(std::span<const std::byte> bytes) {
  if (const SettingsPage* const page = SettingsPage::parse(bytes)) {
    EnforcedSettings settings;
    settings.take(*page);
    CHECK(settings.is_in_use() && !settings.is_revoked(0));
  }
  if (bytes.size() < 4) return;
  const auto events =
      kv::redis::effective_events(static_cast<kv::redis::EventMask>(bytes.size() * 331));
  std::vector<std::byte> corrected(bytes.begin(), bytes.end());
  const auto start = kv::redis::start_with_events(bytes, events);
  std::ranges::copy(start, corrected.begin());
  CHECK(kv::redis::start_with_events(corrected, events) == start);
  const auto bits = kv::redis::bits_deciding_events(corrected, events);
  if (!bits) return;
  std::vector<std::byte> other(bytes.rbegin(), bytes.rend());
  for (std::size_t i = 0; i < start.size(); ++i) {
    other[i] = (other[i] & ~(*bits)[i]) | (start[i] & (*bits)[i]);
  }
  CHECK(std::ranges::equal(kv::redis::start_with_events(other, events),
                           std::span(other).first(start.size())));
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  static std::array<Command, kCommandsPerBatchMax> commands;
  static std::array<AtomicCommand, kAtomicPartsMax> parts;
  const auto bytes = std::as_bytes(std::span{data, size});
  std::uint32_t count = 0;
  if (parse_batch(bytes, commands, count)) {
    for (const Command& command : std::span{commands}.first(count)) {
      check_within(command.body, bytes);
    }
  }
  static BatchUnpacker unpacker(1);
  if (BatchUnpacker::packed(bytes)) {
    const auto whole = unpacker.unpack(bytes);
    CHECK(whole.size() <= sizeof(BatchHeader) + kUnpackedBytesMax);
  }
  if (parse_atomic(bytes, parts, count)) {
    for (const AtomicCommand& part : std::span{parts}.first(count)) check_within(part.body, bytes);
  }
  check_settings(bytes);
  // Engines take milliseconds to make, so most inputs go to the parsers only.
  if (size % 8 == 4) CHECK(EngineInput(bytes).replicas_agree());
  return 0;
}
