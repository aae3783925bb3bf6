// `annulus top`: asks the telemetry sockets of this machine, and shows the screen of top.h.
#include <ncurses.h>

#include <CLI/CLI.hpp>
#include <algorithm>
#include <chrono>
#include <cstdio>
#include <nlohmann/json.hpp>
#include <thread>

#include "node/server/health/status_page.h"
#include "node/server/status/status_json.h"
#include "node/server/telemetry/telemetry.h"
#include "tools/cli/commands.h"
#include "tools/cli/top/local_sockets.h"
#include "tools/cli/top/top.h"

namespace annulus::tools {
namespace {

struct TopArguments {
  std::string directory;
  double interval = 1;
  bool once = false;
  bool json = false;
};

/// The sockets that have answered, and the snapshot of each.
struct TopRound {
  std::vector<std::string> sockets;
  std::vector<std::string> snapshots;
};

TopRound fetch_round(const std::string& directory) {
  TopRound round;
  for (auto& [path, text] : ask_local_sockets(directory, "/json")) {
    round.sockets.push_back(path);
    round.snapshots.push_back(std::move(text));
  }
  return round;
}

std::vector<std::string> top_screen(const TopRound& previous, const TopRound& current) {
  if (current.sockets.empty()) return {"No process answers on this machine."};
  std::vector<std::string> reports;
  std::set<std::int64_t> pids;
  for (std::size_t i = 0; i < current.sockets.size(); ++i) {
    const auto pid = nlohmann::json::parse(current.snapshots[i])["pid"].get<std::int64_t>();
    if (!pids.insert(pid).second) continue;
    const Result<std::string> report = fetch_telemetry(current.sockets[i], kStatusReportPath);
    if (report && read_status<ProcessReport>(*report)) reports.push_back(*report);
  }
  std::vector<std::string> screen = render_verdict(reports);
  for (std::string& text : render_tables(previous.snapshots, current.snapshots)) {
    screen.push_back(std::move(text));
  }
  return screen;
}

int show_live(const TopArguments& arguments, TopRound previous) {
  initscr();
  noecho();
  curs_set(0);
  timeout(static_cast<int>(arguments.interval * 1'000));
  do {
    TopRound current = fetch_round(arguments.directory);
    erase();
    int row = 0;
    for (const std::string& text : top_screen(previous, current)) {
      attrset(row == 0 ? A_BOLD : A_NORMAL);
      if (row < LINES - 1) mvaddnstr(row++, 0, text.c_str(), COLS);
    }
    mvaddnstr(LINES - 1, 0, "q: quit", COLS);
    refresh();
    previous = std::move(current);
  } while (getch() != 'q');
  endwin();
  return 0;
}

int show(const TopArguments& arguments) {
  const TopRound first = fetch_round(arguments.directory);
  if (first.sockets.empty()) return exit_status(no_local_socket(arguments.directory));
  if (arguments.json) {
    std::string text;
    for (const std::string& each : first.snapshots) text += (text.empty() ? "" : ",\n") + each;
    std::printf("[%s]\n", text.c_str());
    return 0;
  }
  if (!arguments.once) return show_live(arguments, first);
  // A server asks the other groups only once its report is wanted.
  (void)top_screen(first, first);
  std::this_thread::sleep_for(std::chrono::duration<double>(arguments.interval));
  for (const std::string& text : top_screen(first, fetch_round(arguments.directory))) {
    std::printf("%s\n", text.c_str());
  }
  return 0;
}

}  // namespace

void add_top_command(CLI::App& app, int& status) {
  CLI::App* command = app.add_subcommand(
      "top", "Show whether the cluster serves, and what limits it on this machine");
  auto arguments = std::make_shared<TopArguments>();
  add_socket_directory_option(*command, arguments->directory);
  command->add_option("--interval", arguments->interval, "Seconds between two readings")
      ->check(CLI::Range(0.1, 3'600.0))
      ->capture_default_str();
  command->add_flag("--once", arguments->once, "Print one screen as text and exit");
  command->add_flag("--json", arguments->json,
                    "Print the counters of every process as JSON and exit");
  command->callback([arguments, &status] { status = show(*arguments); });
}

}  // namespace annulus::tools
