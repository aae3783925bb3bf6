#include "tools/cli/top/local_sockets.h"

#include <CLI/CLI.hpp>
#include <filesystem>
#include <future>
#include <nlohmann/json.hpp>

#include "node/config/program_name.h"
#include "node/server/telemetry/telemetry.h"

namespace annulus::tools {

void add_socket_directory_option(CLI::App& command, std::string& directory) {
  directory = default_runtime_directory();
  command
      .add_option("--dir", directory, "Directory of the telemetry sockets ('runtime' in [process])")
      ->capture_default_str();
}

/// All sockets are asked at once, so that suspended processes cost one timeout in all.
std::map<std::string, std::string> ask_local_sockets(const std::string& directory,
                                                     const std::string& what) {
  std::map<std::string, std::future<Result<std::string>>> asked;
  std::error_code failure;
  for (const auto& entry : std::filesystem::directory_iterator(directory, failure)) {
    if (!entry.is_socket() || entry.path().extension() != ".sock") continue;
    const std::string path = entry.path();
    asked[path] = std::async([path, &what] { return fetch_telemetry(path, what); });
  }
  std::map<std::string, std::string> answers;
  for (auto& [path, answer] : asked) {
    Result<std::string> text = answer.get();
    // A process may die in the middle of its answer.
    if (text && nlohmann::json::accept(*text)) answers[path] = std::move(text).value();
  }
  return answers;
}

Error no_local_socket(const std::string& directory) {
  return {directory + ": no running process has a telemetry socket there; start one (" +
          program_name() + " dev), or give its 'runtime' directory with --dir"};
}

}  // namespace annulus::tools
