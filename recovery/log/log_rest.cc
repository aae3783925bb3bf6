#include "recovery/log/log_rest.h"

#include <algorithm>

namespace annulus::recovery {
namespace {

constexpr std::uint64_t kBlocksPerBackPass = std::uint64_t{4} * LogPass::kReadBlocks;

}  // namespace

LogRest::LogRest(const LogIdentity& identity, const LogScan& scan, LogIndex& index, LogReach& reach,
                 std::byte* memory)
    : log_{identity, scan.superblock, index, reach, scan.tail},
      memory_(memory, kMemoryBytes),
      begin_(scan.begin.block),
      left_out_{scan.known_from_block, scan.known_from},
      known_from_(left_out_),
      first_(scan.recovered.trimmed_below),
      front_(log_, first_, begin_, true, left_out_.block, memory_.subspan(LogPass::kReadBytes)) {}

void LogRest::start(LogRing& ring, std::uint32_t token, std::uint32_t depth, bool is_awaited) {
  if (is_awaited && may_go_back_ && !back_ &&
      front_.walked() + 2 * kBlocksPerBackPass <= known_from_.block) {
    back_.emplace(log_, first_, known_from_.block - kBlocksPerBackPass, false, known_from_.block,
                  memory_.first(LogPass::kReadBytes));
  }
  if (back_ && depth != 0) back_->start(ring, token + kReadsMax, 1);
  front_.start(ring, token, depth);
}

std::int64_t LogRest::done(std::uint32_t index) {
  return index == kReadsMax ? back_->done(0) : front_.done(index);
}

void LogRest::end_back_pass() {
  may_go_back_ = back_->border().has_value();
  if (may_go_back_) {
    known_from_ = *back_->border();
    front_.end_at(known_from_.block);
    // The next pass reads up to the border, and reports what lies before it.
    std::vector<DamagedBlocks> found = back_->found().damage;
    std::erase_if(found, [&](const DamagedBlocks& each) { return each.from < known_from_.block; });
    damage_behind_.insert(damage_behind_.begin(), found.begin(), found.end());
  }
  back_.reset();
}

bool LogRest::advance() {
  if (back_ && !back_->advance()) end_back_pass();
  if (front_.advance()) return true;
  if (back_) back_->abandon();
  return back_.has_value();
}

void LogRest::trim(Instance below) {
  first_ = std::max(first_, below);
  front_.trim(below);
  if (back_) back_->trim(below);
}

/// Each pass goes on a little beyond its end, so the next one may have found the same.
std::vector<DamagedBlocks> LogRest::damage() const {
  std::vector<DamagedBlocks> all = front_.found().damage;
  for (const DamagedBlocks& each : damage_behind_) {
    if (all.empty() || each.from >= all.back().below) all.push_back(each);
  }
  return all;
}

}  // namespace annulus::recovery
