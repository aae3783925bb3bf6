// The nodes and the client of a service whose commands take as long as they say; see traces.py.
#include <chrono>
#include <cstdio>
#include <iostream>
#include <string>

#include "annulus/client.h"
#include "annulus/main.h"
#include "annulus/service.h"

namespace {

using Clock = std::chrono::steady_clock;

class Spinner final : public annulus::StateMachine {
 public:
  /// A command is a number of milliseconds.
  Reply execute(std::string_view command) override {
    const auto end = Clock::now() + std::chrono::milliseconds(std::stoi(std::string(command)));
    while (Clock::now() < end) continue;
    return "done";
  }
  void save(annulus::StateWriter& /*out*/) const override {}
  void load(annulus::StateReader& /*in*/) override {}
};

/// Sends each line of its input as a command, and prints its status and how many ns it has taken.
int time_commands(const std::vector<std::string>& arguments) {
  const auto cluster = annulus::RemoteCluster::open(arguments.at(0));
  if (!cluster) return std::puts(cluster.error().message.c_str()), 1;
  for (std::string command; std::getline(std::cin, command);) {
    const Clock::time_point began = Clock::now();
    const auto reply = cluster.value()->call("spinner", command);
    const std::chrono::nanoseconds took = Clock::now() - began;
    std::cout << (reply ? to_string(reply->status) : "failed") << " " << took.count() << '\n';
  }
  return 0;
}

}  // namespace

int main(int argc, char** argv) {
  return annulus::main(argc, argv, {annulus::state_machine<Spinner>("spinner")},
                       {annulus::command("time", "CONFIG", time_commands)});
}
