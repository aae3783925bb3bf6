#include "tests/sim/child.h"

#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <cstdio>

namespace annulus::sim {
namespace {

constexpr int kPassedWithRollback = 64;  // an exit status

std::string last_line(std::string text) {
  while (text.ends_with('\n')) text.pop_back();
  return text.substr(text.rfind('\n') + 1);
}

}  // namespace

ChildOutcome run_in_child(const RunOptions& options, Defect defect) {
  int ends[2];
  if (pipe(ends) != 0) return {"pipe() failed"};
  std::fflush(nullptr);
  const pid_t child = fork();
  if (child == 0) {
    close(ends[0]);
    dup2(ends[1], STDERR_FILENO);
    planted_defect = defect;
    const RunReport report = run_seed(options);
    const std::string& failure = report.failure;
    const std::size_t line = std::min(failure.find('\n'), failure.size());
    if (write(ends[1], failure.data(), line) < 0) _exit(2);
    if (!failure.empty()) _exit(1);
    _exit(report.rolled_back() ? kPassedWithRollback : 0);
  }
  close(ends[1]);
  std::string text;
  char buffer[512];
  for (ssize_t bytes; (bytes = read(ends[0], buffer, sizeof buffer)) > 0;) {
    text.append(buffer, static_cast<std::size_t>(bytes));
  }
  close(ends[0]);
  int status = 0;
  waitpid(child, &status, 0);
  if (status == 0) return {};
  if (WIFEXITED(status) && WEXITSTATUS(status) == kPassedWithRollback) return {"", true};
  if (text.empty()) text = "ended with status " + std::to_string(status);
  // The verdict of a checker, or of a CHECK, comes last: what nodes said before is no failure.
  const std::string verdict = last_line(text);
  return {WIFSIGNALED(status) ? "crash: " + verdict : verdict};
}

}  // namespace annulus::sim
