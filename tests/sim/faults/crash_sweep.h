// Crashes a simulated run at every one of its points. At each point the process forks. The child
// crashes there, recovers and checks the outcome, while the parent waits for the verdict and then
// goes on without the crash. So every child is a rerun that need not repeat the way to its point.
// crash_sweep_test.cc has the scenarios.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <string>
#include <vector>

#include "node/simulation/world/disk.h"

namespace annulus::sim {

class CrashSweep {
 public:
  using Crash = std::function<void()>;

  /// Each write to this state file gives three points: two when it is submitted, with the pending
  /// writes torn or only this one kept, and one when it has completed, with the others lost. Their
  /// kind is what a root later lists in the write: "cut", "image" or "root", or else it is "head".
  void watch_state_file(Platter& platter, const std::string& owner, const Crash& crash);
  /// Each write of a superblock that trims this acceptor's log gives three points of kind "trim".
  void watch_trims(Platter& platter, const std::string& owner, const Crash& crash);
  /// Adds a point of the caller's own. Returns true in the child, which must then crash.
  bool fork_at(const std::string& kind, const std::string& description);
  /// Later points are passed without a crash.
  void stop() { is_stopped_ = true; }

  /// True in a child.
  bool has_crashed() const { return is_child_; }
  /// Ends a child with this verdict, which is empty if all is well. The parent only records it.
  void finish(const std::string& failure);

  /// The first failure and its point, or "". The sweep stops there.
  const std::string& failure() const { return failure_; }
  /// The number of points of each kind.
  std::map<std::string, std::uint64_t> points() const;

 private:
  struct Write {
    const Platter* platter = nullptr;
    std::uint64_t offset = 0;
    std::uint64_t bytes = 0;
    std::string kind;  // empty until a root lists something in it
    std::uint64_t points = 0;
  };

  bool is_active() const { return !is_child_ && !is_stopped_ && failure_.empty(); }
  bool fork_child(const std::string& description);
  void crash_at_write(SimDisk& disk, Write& write, WriteMoment moment, const std::string& owner,
                      const Crash& crash);
  Write* last_write_at(const Platter& platter, std::uint64_t offset);
  void classify_writes(SimDisk& disk, const Platter& platter, const recovery::Transfer& head);

  std::vector<Write> writes_;
  std::map<std::string, std::uint64_t> other_points_;
  std::uint64_t forks_ = 0;
  std::string failure_;
  bool is_child_ = false;
  bool is_stopped_ = false;
};

}  // namespace annulus::sim
