// `annulus trace`: asks the processes of this machine for their traces, and prints them.
#include <CLI/CLI.hpp>
#include <cstdio>
#include <set>

#include "node/server/health/recent_traces.h"
#include "node/server/status/status_json.h"
#include "tools/cli/commands.h"
#include "tools/cli/top/local_sockets.h"
#include "tools/cli/trace/trace.h"

namespace annulus::tools {
namespace {

struct TraceArguments {
  std::string directory;
  int seconds = kTraceSeconds;
  bool json = false;
};

int show_traces(const TraceArguments& arguments) {
  const std::string path = kTraceReportPath + ("?" + std::to_string(arguments.seconds));
  std::vector<TraceReport> reports;
  std::set<std::pair<std::string, std::string>> processes;  // Each node of one has a socket.
  for (const auto& [socket, text] : ask_local_sockets(arguments.directory, path)) {
    const auto report = read_status<TraceReport>(text);
    if (report && processes.emplace(report->cluster, report->process).second) {
      reports.push_back(*report);
    }
  }
  if (reports.empty()) return exit_status(no_local_socket(arguments.directory));
  const Screen lines =
      arguments.json ? Screen{write_status(reports)} : render_traces(reports, arguments.seconds);
  for (const std::string& line : lines) std::printf("%s\n", line.c_str());
  return 0;
}

}  // namespace

void add_trace_command(CLI::App& app, int& status) {
  CLI::App* command = app.add_subcommand(
      "trace", "Show where a typical batch and the slowest ones have spent their time");
  auto arguments = std::make_shared<TraceArguments>();
  add_socket_directory_option(*command, arguments->directory);
  command->add_option("--seconds", arguments->seconds, "How far to look back")
      ->check(CLI::Range(1, dataplane::kRecentSecondsMax))
      ->capture_default_str();
  command->add_flag("--json", arguments->json, "Print the traces of every process as JSON");
  command->callback([arguments, &status] { status = show_traces(*arguments); });
}

}  // namespace annulus::tools
