// Shows that the budget of a script bounds its time. It runs every library function and every
// command in a loop, on small and large arguments, and counts machine instructions with callgrind.
// It fails if a loop costs more than ten times what an empty loop costs for the same charge.
//
// usage: script_prices [--largest] [PART_OF_A_NAME]
#include <sys/wait.h>
#include <unistd.h>
#include <valgrind/valgrind.h>

#include <cstdio>
#include <cstdlib>

#include "perf/script_prices/price_check.h"

namespace annulus::bench {
namespace {

constexpr const char* kDumpsVariable = "SCRIPT_PRICES_DUMPS";

int run_under_callgrind(const Words& arguments) {
  std::string dumps = std::filesystem::temp_directory_path() / "script_prices.XXXXXX";
  CHECK(mkdtemp(dumps.data()) != nullptr);
  setenv(kDumpsVariable, dumps.c_str(), 1);
  // Callgrind counts each byte of a `rep movsb` as an instruction, so memcpy must not use that.
  setenv(
      "GLIBC_TUNABLES",
      "glibc.cpu.x86_rep_movsb_threshold=0x7fffffff:glibc.cpu.x86_rep_stosb_threshold=0x7fffffff",
      1);
  Words words = {"valgrind", "--quiet", "--tool=callgrind",
                 "--callgrind-out-file=" + dumps + "/%p"};
  words.insert(words.end(), arguments.begin(), arguments.end());
  std::vector<char*> pointers;
  for (std::string& word : words) pointers.push_back(word.data());
  pointers.push_back(nullptr);
  const pid_t child = fork();
  if (child == 0) {
    execvp(pointers[0], pointers.data());
    std::fprintf(stderr, "valgrind is not installed\n");
    _exit(77);
  }
  int status = 0;
  CHECK(waitpid(child, &status, 0) == child);
  std::filesystem::remove_all(dumps);
  return WIFEXITED(status) ? WEXITSTATUS(status) : 1;
}

int check_prices(const Words& arguments) {
  const bool is_largest = arguments.size() > 1 && arguments[1] == "--largest";
  const Scale scale =
      is_largest ? Scale{statemachine::kv::kValueBytesMax, 20'000} : Scale{256U << 10U, 2'000};
  PriceCheck check(std::getenv(kDumpsVariable),
                   arguments.size() > (is_largest ? 2 : 1) ? arguments.back() : "");
  const bool have_all_run = check_library_loops(check, scale);
  const bool has_tried_all = check_command_loops(check, scale);
  return check.report() && have_all_run && has_tried_all ? 0 : 1;
}

}  // namespace
}  // namespace annulus::bench

int main(int argc, char** argv) {
  const annulus::bench::Words arguments(argv, argv + argc);
  return RUNNING_ON_VALGRIND != 0 ? annulus::bench::check_prices(arguments)
                                  : annulus::bench::run_under_callgrind(arguments);
}
