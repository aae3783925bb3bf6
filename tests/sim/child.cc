#include "tests/sim/child.h"

#include <sys/wait.h>
#include <unistd.h>

#include <cstdio>
#include <sstream>
#include <string>
#include <string_view>
#include <utility>

namespace annulus::sim {
namespace {

/// The counters follow this line, and what nodes have said precedes it.
constexpr std::string_view kCountersMark = "\ncounters:\n";

RunReport report_of_failure(std::string failure) {
  RunReport report;
  report.failure = std::move(failure);
  return report;
}

RunReport report_of_success(const std::string& text) {
  RunReport report;
  std::istringstream lines(text.substr(text.rfind(kCountersMark) + kCountersMark.size()));
  for (std::string name; lines >> name;) lines >> report.counters[name];
  return report;
}

/// Returns what the child tells its parent.
std::string text_of(const RunReport& report) {
  if (!report.failure.empty()) return report.failure.substr(0, report.failure.find('\n'));
  std::string text(kCountersMark);
  for (const auto& [name, value] : report.counters)
    text += name + " " + std::to_string(value) + "\n";
  return text;
}

std::string last_line(std::string text) {
  while (text.ends_with('\n')) text.pop_back();
  return text.substr(text.rfind('\n') + 1);
}

}  // namespace

RunReport run_in_child(const RunOptions& options, Defect defect) {
  int ends[2];
  if (pipe(ends) != 0) return report_of_failure("pipe() failed");
  std::fflush(nullptr);
  const pid_t child = fork();
  if (child == 0) {
    close(ends[0]);
    dup2(ends[1], STDERR_FILENO);
    planted_defect = defect;
    const RunReport report = run_seed(options);
    const std::string told = text_of(report);
    if (write(ends[1], told.data(), told.size()) != std::ssize(told)) _exit(2);
    _exit(report.failure.empty() ? 0 : 1);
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
  if (status == 0) return report_of_success(text);
  if (text.empty()) text = "ended with status " + std::to_string(status);
  // The verdict of a checker, or of a CHECK, comes last: what nodes said before is no failure.
  const std::string verdict = last_line(text);
  return report_of_failure(WIFSIGNALED(status) ? "crash: " + verdict : verdict);
}

}  // namespace annulus::sim
