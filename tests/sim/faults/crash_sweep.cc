#include "tests/sim/faults/crash_sweep.h"

#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

#include <array>
#include <cstdio>
#include <span>

#include "recovery/log/log_format.h"
#include "recovery/store/store_disk.h"

namespace annulus::sim {
namespace {

using recovery::Extent;
using recovery::ExtentKind;
using recovery::kBlockBytes;
using recovery::Transfer;

/// The extents that an index or a manifest lists. There are none if it is damaged.
std::vector<Extent> listed_in(SimDisk& disk, const Extent& list) {
  const recovery::Io io = recovery::read_now(disk, list);
  const auto bytes = io.content(list);
  if (!bytes) return {};
  const auto* const first = reinterpret_cast<const Extent*>(bytes->data());
  const std::span listed(first, bytes->size() / sizeof(Extent));
  return {listed.begin(), listed.end()};
}

const char* kind_of(const Extent& extent) {
  if (extent.kind == ExtentKind::kImage) return "image";
  const bool is_of_cut =
      extent.kind == ExtentKind::kPiece || extent.kind == ExtentKind::kDependencies;
  return is_of_cut ? "cut" : "root";
}

bool trims_log(const Platter& platter, const Transfer& write) {
  if (write.offset >= recovery::kLogBlocksAt * kBlockBytes) return false;
  std::array<std::byte, kBlockBytes> before{};
  platter.read(write.offset, before);
  return recovery::log_begin({write.data, kBlockBytes}).block > recovery::log_begin(before).block;
}

/// A client refuses to work in a forked child, which it tells by a page that a fork wipes. Here the
/// child has its own copy of the whole simulated network, so all pages are kept. The call reports
/// the gaps between the mappings as an error, but still changes every mapping.
void keep_all_pages_on_fork() {
  constexpr std::size_t kAddressSpaceBytes = std::size_t{1} << 48U;
  (void)madvise(nullptr, kAddressSpaceBytes, MADV_KEEPONFORK);
}

std::string read_until_closed(int descriptor) {
  std::string text;
  std::array<char, 512> buffer{};
  for (ssize_t bytes = 0; (bytes = read(descriptor, buffer.data(), buffer.size())) > 0;) {
    text.append(buffer.data(), static_cast<std::size_t>(bytes));
  }
  return text;
}

}  // namespace

void CrashSweep::watch_state_file(Platter& platter, const std::string& owner, const Crash& crash) {
  platter.on_write = [this, &platter, owner, crash](SimDisk& disk, const Transfer& transfer,
                                                    WriteMoment moment) {
    if (!is_active()) return;
    const bool is_head = transfer.offset < recovery::kSegmentsAt * kBlockBytes;
    if (moment == WriteMoment::kSubmitted) {
      writes_.push_back({&platter, transfer.offset, transfer.bytes, is_head ? "head" : ""});
    } else if (is_head) {
      classify_writes(disk, platter, transfer);
    }
    crash_at_write(disk, *last_write_at(platter, transfer.offset), moment, owner, crash);
  };
}

void CrashSweep::watch_trims(Platter& platter, const std::string& owner, const Crash& crash) {
  platter.on_write = [this, &platter, owner, crash](SimDisk& disk, const Transfer& transfer,
                                                    WriteMoment moment) {
    if (!is_active()) return;
    if (moment == WriteMoment::kSubmitted) {
      const char* const kind = trims_log(platter, transfer) ? "trim" : "";
      writes_.push_back({&platter, transfer.offset, transfer.bytes, kind});
    }
    Write& write = *last_write_at(platter, transfer.offset);
    if (!write.kind.empty()) crash_at_write(disk, write, moment, owner, crash);
  };
}

/// A crash that loses a write which was just submitted leaves the disk as the point before did.
void CrashSweep::crash_at_write(SimDisk& disk, Write& write, WriteMoment moment,
                                const std::string& owner, const Crash& crash) {
  const auto crash_with = [&](PendingWrites fate, const char* how) {
    if (!is_active()) return;
    ++write.points;
    if (!fork_child(owner + "'s write of " + std::to_string(write.bytes) + " bytes at " +
                    std::to_string(write.offset) + " " + how)) {
      return;
    }
    disk.stop(fate);
    crash();
  };
  if (moment == WriteMoment::kCompleted) return crash_with(PendingWrites::kLost, "has completed");
  crash_with(PendingWrites::kTorn, "is torn");
  crash_with(PendingWrites::kOnlyNewestKept, "overtakes the pending ones");
}

CrashSweep::Write* CrashSweep::last_write_at(const Platter& platter, std::uint64_t offset) {
  for (auto write = writes_.rbegin(); write != writes_.rend(); ++write) {
    const bool covers = offset >= write->offset && offset < write->offset + write->bytes;
    if (write->platter == &platter && covers) return &*write;
  }
  return nullptr;
}

void CrashSweep::classify_writes(SimDisk& disk, const Platter& platter, const Transfer& head) {
  std::vector<Extent> extents{reinterpret_cast<const recovery::RootHead*>(head.data)->index};
  while (!extents.empty()) {
    const Extent extent = extents.back();
    extents.pop_back();
    if (extent.kind == ExtentKind::kIndex || extent.kind == ExtentKind::kManifest) {
      for (const Extent& listed : listed_in(disk, extent)) extents.push_back(listed);
    }
    Write* const write = last_write_at(platter, extent.offset);
    if (write == nullptr || !write->kind.empty()) continue;
    // An old manifest also lists extents whose space has been used again.
    if (recovery::read_now(disk, extent).content(extent)) write->kind = kind_of(extent);
  }
}

bool CrashSweep::fork_at(const std::string& kind, const std::string& description) {
  if (!is_active()) return false;
  ++other_points_[kind];
  return fork_child(description);
}

/// The verdict comes through the child's standard error, as does the message of a failed CHECK.
bool CrashSweep::fork_child(const std::string& description) {
  ++forks_;
  std::array<int, 2> ends{};
  CHECK(pipe(ends.data()) == 0);
  std::fflush(nullptr);
  keep_all_pages_on_fork();
  const pid_t child = fork();
  CHECK(child >= 0);
  is_child_ = child == 0;
  if (is_child_) dup2(ends[1], STDERR_FILENO);
  close(ends[1]);
  const std::string verdict = is_child_ ? "" : read_until_closed(ends[0]);
  close(ends[0]);
  if (is_child_) return true;
  int status = 0;
  CHECK(waitpid(child, &status, 0) == child);
  if (status != 0) {
    failure_ = "after a crash at point " + std::to_string(forks_) + ", where " + description +
               ": " + verdict;
  }
  return false;
}

void CrashSweep::finish(const std::string& failure) {
  if (is_child_) {
    std::fputs(failure.c_str(), stderr);
    _exit(failure.empty() ? 0 : 1);
  }
  if (failure_.empty() && !failure.empty()) failure_ = "without a crash: " + failure;
}

std::map<std::string, std::uint64_t> CrashSweep::points() const {
  std::map<std::string, std::uint64_t> points = other_points_;
  for (const Write& write : writes_) {
    if (write.points != 0) points[write.kind.empty() ? "in no root" : write.kind] += write.points;
  }
  return points;
}

}  // namespace annulus::sim
