#include "statemachine/copy_check.h"
#include "dataplane/quoting.h"

#include <optional>
#include <vector>

namespace annulus::statemachine {

std::string quote_bytes(const std::string& bytes) {
  constexpr std::size_t kShownMax = 200;
  return "'" + log_text(bytes.substr(0, kShownMax)) + (bytes.size() > kShownMax ? "'..." : "'");
}

std::string explain_nondeterminism(const std::string& service, const std::string& difference) {
  return "service '" + service + "' is not deterministic: after the same earlier commands, " +
         difference +
         ". Look for a use of the machine's clock, random numbers, static or global variables, "
         "uninitialized memory, or the order of addresses or of an unordered container";
}

Status CopyCheck::copy(Service& to) {
  Status copied = from_.before_segments_copied();
  if (copied.ok()) copied = copy_segments(to);
  from_.after_segments_copied();
  return copied;
}

Status CopyCheck::copy_segments(Service& to) {
  const SegmentStore& segments = from_.segments();
  saves_ = empty_before_ && segments.count() != 0;
  bytes_ = 0;
  to.segments().clear();
  for (std::uint32_t i = 0; i < segments.id_end(); ++i) {
    const SegmentId id{i};
    if (!segments.live(id)) continue;
    const std::span<const std::byte> bytes = segments.bytes(id);
    if (Status sound = to.segments().verify(bytes); !sound) return fault(sound.error().message);
    bytes_ += bytes.size() - sizeof(SegmentHeader);
    const std::optional<SegmentId> installed = to.segments().install(bytes);
    if (!installed) return fault("a new one has room for fewer segments");
    if (Status taken = to.on_segment_installed(*installed); !taken) {
      return fault(taken.error().message);
    }
  }
  if (Status taken = to.on_segments_installed(); !taken) return fault(taken.error().message);
  std::vector<ContentHash> hashes(from_.key_classes());
  std::vector<ContentHash> copied(to.key_classes());
  from_.recompute_hashes(hashes);
  to.recompute_hashes(copied);
  return hashes == copied ? Status() : fault("the copy has another hash");
}

Error CopyCheck::fault(const std::string& what) const {
  const char* const remedy =
      saves_
          ? "save() must write everything that replies depend on, in the same order on every "
            "replica (an unordered container does not have one), and load() must read exactly that"
      : bytes_ == 0
          ? "its segments are empty: everything that replies depend on must be stored in them, and "
            "used_bytes in each header must say where the data ends"
          : "everything that replies depend on must be stored in its segments, within their "
            "used_bytes, and on_segments_installed() must rebuild the rest from them";
  return Error{"service '" + std::string(from_.name()) +
               "' would lose state in a checkpoint or state transfer: " + what + ". " + remedy};
}

}  // namespace annulus::statemachine
