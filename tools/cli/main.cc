// `annulus`: the program of the key-value store and the B-tree. The commands that measure and test
// Annulus take long to compile, so they are in sibling executables, which this one starts.
#include "annulus/main.h"

#include <unistd.h>

#include <cerrno>
#include <cstdio>
#include <cstring>
#include <filesystem>
#include <string>
#include <vector>

#include "node/config/program_name.h"
#include "tools/cli/commands.h"

namespace {

using Arguments = std::vector<std::string>;

/// Replaces this process with the executable `sibling` in the directory of this one. `arguments`
/// begins with argv[0]. Returns an exit status only if that fails.
int run_sibling(const std::string& subcommand, const std::string& sibling, Arguments arguments) {
  std::error_code error;
  const auto self = std::filesystem::read_symlink("/proc/self/exe", error);
  const std::string path = (self.parent_path() / sibling).string();
  std::vector<char*> pointers;
  for (std::string& argument : arguments) pointers.push_back(argument.data());
  pointers.push_back(nullptr);
  execv(path.c_str(), pointers.data());
  std::fprintf(stderr, "annulus %s: cannot run %s: %s; build it with 'ninja -C build %s'\n",
               subcommand.c_str(), path.c_str(), std::strerror(errno), sibling.c_str());
  return 1;
}

int run_simulator(Arguments arguments) {
  arguments.insert(arguments.begin(), "annulus-sim");
  return run_sibling("sim", "annulus-sim", std::move(arguments));
}

/// A subcommand of annulus-bench. It gets this program's name as argv[0], so that its help and its
/// errors name the command that the user typed.
annulus::AddCommand bench_subcommand(const std::string& name, const std::string& summary) {
  return annulus::command(name, summary, [name](Arguments arguments) {
    arguments.insert(arguments.begin(), {annulus::tools::program_name(), name});
    return run_sibling(name, "annulus-bench", std::move(arguments));
  });
}

}  // namespace

int main(int argc, char** argv) {
  return annulus::main(
      argc, argv, {annulus::kv_service(), annulus::btree_service()},
      {annulus::tools::add_prepare_command, annulus::tools::add_demo_command,
       bench_subcommand("bench", "Run a benchmark and print its results"),
       annulus::command("sim", "Run simulated clusters with random faults and check the results",
                        run_simulator),
       bench_subcommand(
           "chaos", "Run a real cluster under load and random faults, then verify every reply")});
}
