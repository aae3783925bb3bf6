#include "tools/cli/replay/build_history.h"

#include <algorithm>
#include <filesystem>
#include <format>
#include <sstream>

#include "dataplane/hash.h"
#include "node/assembly/recorded_settings.h"
#include "recovery/backup/backup_file.h"
#include "recovery/directory.h"

namespace annulus::tools {
namespace {

std::string build_history_path(const std::string& directory, std::uint64_t cluster) {
  return std::format("{}/builds-{:x}", directory, cluster);
}

}  // namespace

/// Each line has the first and the last instance of a period, and its build.
std::string BuildHistory::text() const {
  std::string body;
  for (const Period& each : periods_) {
    body += std::format("{} {} {}\n", raw(each.first), raw(each.last), each.build.text());
  }
  return std::format("{}checksum {:016x}\n", body,
                     dataplane::hash_bytes(std::as_bytes(std::span{body})));
}

Result<BuildHistory> BuildHistory::read(const std::string& directory, std::uint64_t cluster) {
  constexpr std::uint64_t kFileBytesMax = 16U << 20U;
  const std::string path = build_history_path(directory, cluster);
  BuildHistory history;
  if (std::error_code failure; !std::filesystem::exists(path, failure) && !failure) return history;
  const auto bytes = recovery::read_whole_file(path, kFileBytesMax);
  if (!bytes) return bytes.error();
  const std::string content(reinterpret_cast<const char*>(bytes->data()), bytes->size());
  std::istringstream lines(content);
  std::uint64_t first = 0;
  std::uint64_t last = 0;
  for (std::string build; std::getline(lines >> first >> last, build);) {
    history.periods_.push_back({recovery::ProgramBuild::parse(build), consensus::Instance{first},
                                consensus::Instance{last}});
  }
  if (history.text() != content) return Error{path + ": " + recovery::kBitsFlipped};
  return history;
}

Status BuildHistory::write(const std::string& directory, std::uint64_t cluster) const {
  const Status written = write_durably(build_history_path(directory, cluster), text());
  return written ? recovery::sync_directory(directory) : written;
}

void BuildHistory::observe(std::span<const recovery::ProgramBuild> running,
                           consensus::Instance passed, consensus::Instance reached) {
  for (Period& each : periods_) {
    if (each.last == kStillRuns && !std::ranges::contains(running, each.build)) {
      each.last = std::max(reached, passed);
    }
  }
  for (const recovery::ProgramBuild& build : running) {
    const auto is_known = [&build](const Period& each) {
      return each.last == kStillRuns && each.build == build;
    };
    if (std::ranges::none_of(periods_, is_known)) periods_.push_back({build, passed + 1});
  }
}

void BuildHistory::forget_before(consensus::Instance instance) {
  std::erase_if(periods_, [instance](const Period& each) { return each.last < instance; });
}

consensus::Instance BuildHistory::last_change() const {
  consensus::Instance change{};
  if (std::ranges::count(periods_, kStillRuns, &Period::last) > 1) return change;
  for (const Period& each : periods_) {
    if (each.last != kStillRuns) change = std::max(change, each.last);
  }
  return change;
}

}  // namespace annulus::tools
