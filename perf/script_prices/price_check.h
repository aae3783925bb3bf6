// Compares what a loop in a script costs, in machine instructions, with what the script is charged
// for it. The process must run under callgrind.
#pragma once

#include <cstdint>
#include <filesystem>
#include <string>
#include <vector>

#include "perf/bench/load/collection_load.h"

namespace annulus::bench {

/// How large the large arguments are.
struct Scale {
  std::uint64_t bytes;
  std::uint64_t elements;
};

struct Cost {
  std::uint64_t machine_instructions = 0;
  /// In instructions of the budget.
  std::uint64_t charge = 0;

  Cost operator-(const Cost& other) const;
};

/// One run of a script.
struct Run {
  Cost cost;
  std::string reply;
};

class PriceCheck {
 public:
  /// No loop may cost more than this many times what an empty loop costs for the same charge.
  static constexpr double kRatioMax = 10;

  /// Callgrind writes its files into `dumps`. Only loops whose names contain `filter` are run.
  PriceCheck(std::filesystem::path dumps, std::string filter);

  bool wants(const std::string& name) const { return name.find(filter_) != std::string::npos; }

  /// Returns the digest of a script that runs `setup`, and then `body` in a loop.
  static std::string load(LocalStore& store, const std::string& setup, const std::string& body);
  Run run(LocalStore& store, const std::string& digest, std::uint64_t turns,
          const Words& values = {}) const;
  /// Turns the loop often enough to measure it. `fixed` is the cost of a run without turns.
  Run measure(LocalStore& store, const std::string& digest, const Cost& fixed,
              const Words& values = {}) const;

  void add(const std::string& name, const Cost& cost);
  /// Prints the dearest loops, and returns whether all are within the limit.
  bool report();

 private:
  struct Result {
    double ratio;
    std::string name;
  };

  std::uint64_t take_instruction_count() const;

  std::filesystem::path dumps_;
  std::string filter_;
  double empty_loop_instructions_ = 0;  // for each instruction of the budget
  std::vector<Result> results_;
};

/// Loops over the operators of Lua, and over every function that the sandbox has. Returns false,
/// and says so, if one of the statements raises an error.
bool check_library_loops(PriceCheck& check, const Scale& scale);
/// Loops over every command that a script may call. Returns false, and says so, if there is a
/// command that has accepted none of its arguments.
bool check_command_loops(PriceCheck& check, const Scale& scale);

}  // namespace annulus::bench
