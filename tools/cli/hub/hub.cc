// `annulus hub`: the software switch that joins memif nodes on one machine, and the client of its
// control socket.
#include <CLI/CLI.hpp>
#include <chrono>
#include <cstdio>
#include <filesystem>
#include <memory>
#include <thread>

#include "dataplane/core_loop.h"
#include "dataplane/dpdk/software_switch.h"
#include "dataplane/idle_backoff.h"
#include "dataplane/threads.h"
#include "node/server/process/process_log.h"
#include "node/server/process/signals.h"
#include "tools/cli/commands.h"
#include "tools/cli/hub/hub_control.h"

namespace annulus::tools {
namespace {

struct HubArguments {
  dataplane::SwitchConfig hub;
  std::vector<std::string> faults;  // commands carried out before traffic starts
  std::string tell;
  std::string idle = "yield";
  std::string activity_directory;
};

/// A hub that is bypassed gets only ARP and IGMP, which can wait. If it went on polling, it would
/// take CPU time from the processes that it connects.
class HubRest final : public dataplane::Stage {
 public:
  explicit HubRest(const dataplane::SoftwareSwitch& hub) : hub_(hub) {}
  const char* name() const override { return "rest"; }
  dataplane::PollResult poll(Nanos /*now*/, std::uint32_t /*budget*/) override {
    if (hub_.is_bypassed()) std::this_thread::sleep_for(std::chrono::milliseconds(2));
    return {.deadline = kNever};
  }

 private:
  const dataplane::SoftwareSwitch& hub_;
};

int tell(const HubArguments& arguments) {
  const Result<std::string> reply = tell_hub(arguments.hub.directory, arguments.tell);
  if (!reply) return exit_status(reply.error());
  std::fputs(reply.value().c_str(), stdout);
  return 0;
}

int serve(const HubArguments& arguments) {
  const auto idle = dataplane::parse_idle_policy(arguments.idle);
  if (!idle) return exit_status(Error{"--idle: " + idle.error().message});
  ignore_hangup();
  start_process_log();
  // The threads that DPDK starts inherit the mask, so the signals reach only this thread.
  const StopSignals signals;
  // DPDK takes only absolute paths for sockets.
  dataplane::SwitchConfig config = arguments.hub;
  std::error_code failure;
  config.directory = std::filesystem::absolute(config.directory, failure);
  if (failure) return exit_status(Error{"--dir: " + failure.message() + "; name a directory"});
  auto hub = dataplane::open_software_switch(config);
  if (!hub) return exit_status(hub.error());
  HubControl control(*hub.value());
  if (const Status status = control.listen(arguments.hub.directory); !status) {
    return exit_status(status.error());
  }
  for (const std::string& command : arguments.faults) {
    if (const auto done = run_hub_command(*hub.value(), command); !done) {
      return exit_status(done.error());
    }
  }
  dataplane::TscClock clock;
  HubRest rest(*hub.value());
  dataplane::CoreLoop loop({hub.value().get(), &control, &rest}, {.idle = idle.value()}, clock);
  if (!arguments.activity_directory.empty()) {
    auto activity = dataplane::map_activity(arguments.activity_directory);
    if (!activity) return exit_status(activity.error());
    loop.enable_idle_backoff(std::move(activity).value());
  }
  std::thread core;
  const Status started = dataplane::start_thread(core, "hub-switch", "for the hub", [&] {
    dataplane::register_dpdk_thread();
    loop.run();
  });
  if (!started) return exit_status(started.error());
  std::printf("ready\n");
  std::fflush(stdout);
  while (!signals.wait(-1)) {
  }
  loop.stop();
  core.join();
  return 0;
}

}  // namespace

void add_hub_command(CLI::App& app, int& status) {
  CLI::App* hub = app.add_subcommand(
      "hub",
      "Run a software switch that connects memif ports on this machine and can inject faults");
  auto arguments = std::make_shared<HubArguments>();
  dataplane::SwitchConfig& config = arguments->hub;
  config.eal.file_prefix = "annulus_hub";
  hub->add_option("--dir", config.directory, "Directory for the ports' sockets")->required();
  CLI::Option* ports = hub->add_option(
      "--ports", config.ports, "Number of ports; their sockets are 1.sock, 2.sock and so on");
  hub->add_option("--mtu", config.mtu, "Largest IPv4 packet, in bytes")->capture_default_str();
  hub->add_option("--seed", config.seed, "Random seed for fault injection")->capture_default_str();
  hub->add_option("--idle", arguments->idle, "What to do while idle: spin, yield or sleep")
      ->capture_default_str();
  hub->add_option("--doze-with", arguments->activity_directory,
                  "Sleep while the cluster with this 'runtime' directory does; its nodes need "
                  "idle = \"doze\"");
  hub->add_option("--fault", arguments->faults,
                  "A command to run at startup, such as 'loss 0.01'; may be repeated");
  hub->add_option("--tell", arguments->tell, "Send one command to the hub that is running in --dir")
      ->excludes(ports);
  hub->footer(kHubCommands);
  hub->callback([arguments, &status] {
    status = arguments->tell.empty() ? serve(*arguments) : tell(*arguments);
  });
}

}  // namespace annulus::tools
