// The importer reads the session table of older checkpoints.
#include <cstring>
#include <vector>

#include "recovery/import/old_sessions.h"

namespace {

using annulus::statemachine::SegmentHeader;

std::vector<std::byte> old_segment(std::uint32_t key_class, std::span<const std::byte> content) {
  SegmentHeader header{};
  header.magic = annulus::statemachine::kSegmentMagic;
  header.version = 1;
  header.key_class = key_class;
  header.used_bytes = static_cast<std::uint32_t>(sizeof header + content.size());
  std::vector<std::byte> segment(sizeof header);
  std::memcpy(segment.data(), &header, sizeof header);
  segment.insert(segment.end(), content.begin(), content.end());
  return segment;
}

}  // namespace

/// The input is a key class, the length of the root, the root, and one more segment.
extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  constexpr std::uint32_t kRootClass = 16;
  if (size < 2 || size - 2 < data[1]) return 0;
  const auto content = std::as_bytes(std::span(data, size)).subspan(2);
  static annulus::statemachine::EngineState state(
      {.sessions_max = 64, .segment_bytes = 4'096, .segments_max = 8}, {});
  state.clear();
  annulus::recovery::OldSessions old(2);
  if (old.add(old_segment(kRootClass, content.first(data[1]))) &&
      old.add(old_segment(data[0], content.subspan(data[1]))) && old.restore(state)) {
    old.restore_answers(state.answers);
  }
  return 0;
}
