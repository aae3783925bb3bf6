#include "perf/bench/live/load_plan.h"

#include <algorithm>
#include <cstdio>

#include "dataplane/random_epoch.h"
#include "node/server/health/units.h"

namespace annulus::bench {
namespace {

/// This is how the store counts an entry with a TTL; see "Memory" in the manual's page on sizing.
std::uint64_t stored_entry_bytes(const LoadShape& shape) {
  const std::uint64_t content = shape.key_prefix.size() + kKeyDigits + shape.value_bytes + 8;
  return (content + 15) / 16 * 16 + 24;
}

std::string mebibytes_text(std::uint64_t bytes) {
  return tools::rounded_text(static_cast<double>(bytes) / (1 << 20)) + " MiB";
}

}  // namespace

std::string random_key_prefix() {
  char prefix[40];
  std::snprintf(prefix, sizeof prefix, "annulus:bench:%016llx:",
                static_cast<unsigned long long>(dataplane::random_epoch()));
  return prefix;
}

Status expect_room(const LoadShape& shape, const TargetFacts& target) {
  // Eviction keeps up to a sixteenth of the limit free.
  const std::uint64_t usable = target.limit_bytes - target.limit_bytes / 16;
  const std::uint64_t room = (usable - std::min(usable, target.used_bytes)) / 2;
  // A write reserves memory until it has been executed, even if it replaces a value.
  const std::uint64_t entry_bytes = stored_entry_bytes(shape);
  const std::uint64_t entries = std::uint64_t{shape.keys} + target.outstanding_max;
  if (entries * entry_bytes <= room) return {};
  const std::uint64_t fitting = room / entry_bytes;
  const std::string remedy =
      fitting > target.outstanding_max + 1
          ? "use --keys " + std::to_string(fitting - target.outstanding_max) +
                " or fewer, or a smaller --value-bytes"
          : "free memory or raise the limit, or lower --keys and the commands in flight "
            "(--outstanding, or --connections and --pipeline)";
  return Error{"the load could fill the store or cause eviction: it needs " +
               mebibytes_text(entries * entry_bytes) + ", and may take " + mebibytes_text(room) +
               ", which is half of what is free (" + mebibytes_text(target.used_bytes) + " of " +
               mebibytes_text(target.limit_bytes) + " are in use); " + remedy};
}

void RateSearch::advance(bool kept_up) {
  if (!given_.empty()) {
    rate_ = ++given_done_ < given_.size() ? given_[given_done_] : 0;
    return;
  }
  is_repeating_ = !kept_up && !is_repeating_ && lowest_missed_ == 0;
  if (is_repeating_) return;
  (kept_up ? highest_kept_ : lowest_missed_) = rate_;
  if (lowest_missed_ == 0) {
    rate_ = rate_ >= max_ ? 0 : std::min(2 * rate_, max_);
    return;
  }
  const std::uint64_t middle = (highest_kept_ + lowest_missed_) / 2;
  rate_ = bisections_left_-- > 0 && middle != highest_kept_ ? middle : 0;
}

}  // namespace annulus::bench
