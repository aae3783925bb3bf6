// Commands that wait to be written to the cluster, in steps. A step is executed whole or not at
// all, and after each step the follower can resume.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "tools/cli/migrate/redis_port.h"

namespace annulus::tools {

class CommandBatch {
 public:
  /// The place between two steps.
  struct Boundary {
    std::size_t bytes = 0;
    std::size_t commands = 0;
    std::uint64_t offset = 0;  // in the source's stream
    std::uint64_t database = 0;
  };

  /// A transaction of this size keeps the cluster busy for much longer than a round trip takes.
  static constexpr std::size_t kUsualBytes = 512U << 10U;

  explicit CommandBatch(std::uint64_t offset = 0, std::uint64_t database = 0)
      : end_{.offset = offset, .database = database}, boundaries_{end_} {}

  // These add to the open step.
  void add(const RedisPort::Words& words);
  void add_encoded(std::string_view command);
  void select(std::uint64_t database);
  /// Empties the databases. FLUSHALL would empty the cluster's B-tree, too.
  void add_flush_of_all_databases();

  void end_step(std::uint64_t offset = 0);
  /// Keeps only the open step.
  void drop_steps();

  /// The open step does not count.
  std::size_t steps() const { return boundaries_.size() - 1; }
  /// The place before a step. `step` may be steps().
  const Boundary& boundary(std::size_t step) const { return boundaries_[step]; }
  /// The place after the last command of the open step.
  const Boundary& end() const { return end_; }
  bool is_full() const { return end_.bytes >= kUsualBytes; }
  std::string_view encoded(const Boundary& from, const Boundary& to) const;
  /// The name and the first argument of a command, for an error message.
  std::string describe(std::size_t command) const;

 private:
  std::string bytes_;
  Boundary end_;
  std::vector<Boundary> boundaries_;
};

}  // namespace annulus::tools
