#include "tests/chaos/chaos_command.h"

#include <sys/random.h>
#include <unistd.h>

#include <CLI/CLI.hpp>
#include <cerrno>
#include <cstdlib>
#include <cstring>
#include <filesystem>
#include <memory>

#include "node/server/process/signals.h"
#include "tests/chaos/run.h"
#include "tools/cli/command_line.h"
#include "tools/cli/commands.h"
#include "tools/cli/dev/dev.h"

namespace annulus::chaos {
namespace {

struct Arguments {
  RunOptions run;
  std::string json;
  bool keep = false;
};

/// Below $TMPDIR, or /tmp.
Result<std::string> make_directory() {
  const char* parent = std::getenv("TMPDIR");
  std::string path =
      std::string(parent != nullptr && *parent != 0 ? parent : "/tmp") + "/annulus-chaos-XXXXXX";
  if (mkdtemp(path.data()) != nullptr) return path;
  return Error{path + ": cannot create the directory (" + std::strerror(errno) +
               "); set TMPDIR to a directory that this user may write to"};
}

int run(Arguments arguments) {
  // Before DPDK starts threads, which must inherit the mask.
  const tools::StopSignals signals;
  RunOptions& options = arguments.run;
  if (options.transport == "veth" && options.namespaces.empty()) {
    tools::print_error(
        "--transport veth needs --namespaces; run it in the sixth namespace of "
        "tests/cluster/netns.sh --kernel 6 6 1500");
    return 1;
  }
  if (options.disables_revocations && options.transport != "udp") {
    tools::print_error("--disable-revocations needs --transport udp");
    return 1;
  }
  if (options.program.empty() && options.transport == "veth") {
    // This path cannot be resolved once the run has left the mount namespace of `ip netns exec`.
    options.program = std::filesystem::read_symlink("/proc/self/exe");
  }
  if (!options.program.empty()) {
    options.program = std::filesystem::absolute(options.program);
    if (access(options.program.c_str(), X_OK) != 0) {
      tools::print_error(options.program + ": cannot be executed; name an annulus with --program");
      return 1;
    }
  }
  unsetenv("ANNULUS_PASSWORD");  // Logging in to a paused server would block the load.
  while (options.seed == 0) {
    std::uint32_t seed = 0;  // few digits, as it will be typed again
    CHECK(getrandom(&seed, sizeof seed, 0) == sizeof seed);
    options.seed = seed;
  }
  if (Status writable = tools::expect_writable(arguments.json, "--json"); !writable) {
    tools::print_error(writable.error().message);
    return 1;
  }
  auto directory = make_directory();
  if (!directory) {
    tools::print_error(directory.error().message);
    return 1;
  }
  options.directory = directory.value();
  auto report = run_chaos(options, signals);
  bool keep = true;
  bool written = true;
  if (report) {
    print_report(options, report.value());
    keep = arguments.keep || (report.value().failed() && !report.value().interrupted);
    if (keep) keep_evidence(options, report.value());
    if (!arguments.json.empty()) {
      const Status wrote = write_report(options, report.value(), arguments.json);
      if (!wrote) tools::print_error(wrote.error().message);
      written = wrote.ok();
    }
  } else {
    const bool interrupted = signals.wait(0);
    keep = !interrupted && !std::filesystem::is_empty(options.directory);
    tools::print_error(report.error().message + (keep ? "; logs are in " + options.directory : ""));
  }
  std::error_code failure;
  if (!keep) std::filesystem::remove_all(options.directory, failure);
  return report && !report.value().failed() && written ? 0 : 1;
}

void add_planted_defects(CLI::App& chaos, RunOptions& options) {
  chaos.add_option("--drop-invalidations", options.drop_period,
                   "Test the check of caches: drop one in so many invalidations");
  chaos.add_flag("--disable-revocations", options.disables_revocations,
                 "Test the check of users: the replicas never refuse one who has lost its rights");
}

}  // namespace

void add_chaos_command(CLI::App& app, int& status) {
  auto arguments = std::make_shared<Arguments>();
#ifdef ANNULUS_WITHOUT_DPDK
  arguments->run.transport = "udp";
#endif
  CLI::App* chaos = app.add_subcommand(
      "chaos", "Run a cluster under load and random faults, then verify every reply");
  chaos->add_option("--minutes", arguments->run.minutes, "Minutes of fault injection")
      ->check(CLI::Range(0.05, 10'000.0))
      ->capture_default_str();
  chaos
      ->add_option("--transport", arguments->run.transport,
                   "Transport between the processes; veth uses the network namespaces of "
                   "tests/cluster/netns.sh")
      ->check(CLI::IsMember({"udp", "memif", "veth"}))
      ->capture_default_str();
  chaos
      ->add_option("--durability", arguments->run.durability,
                   "Where the acceptors keep their votes")
      ->check(CLI::IsMember({"memory", "disk"}))
      ->capture_default_str();
  chaos
      ->add_option("--partitions", arguments->run.partitions,
                   "Number of partitions; by default the seed chooses it")
      ->check(CLI::Range(1u, tools::kDevPartitionsMax));
  chaos
      ->add_option("--groups", arguments->run.groups,
                   "Split the cluster into so many groups during the faults, and merge them again")
      ->check(CLI::Range(1U, 4U))
      ->excludes("--partitions");
  chaos
      ->add_option(
          "--seed", arguments->run.seed,
          "Random seed for settings, faults and commands (timing still varies); 0 picks a new one")
      ->capture_default_str();
  chaos->add_option("--rate", arguments->run.rate, "Commands, transactions and scripts per second")
      ->check(CLI::Range(10.0, 100'000.0))
      ->capture_default_str();
  chaos->add_flag("--everything", arguments->run.everything,
                  "Use all at once: several workers, speculation, events, eviction, expiring "
                  "fields, entities and wrong clocks");
  std::vector<std::string> names;
  for (const FaultType& type : fault_types()) names.emplace_back(type.name);
  chaos
      ->add_option("--faults", arguments->run.faults,
                   "Inject only these faults, each at least once")
      ->delimiter(',')
      ->check(CLI::IsMember(names));
  chaos
      ->add_option("--timeout", arguments->run.timeout_seconds,
                   "Seconds within which the cluster must serve again")
      ->check(CLI::Range(1, 3'600))
      ->capture_default_str();
  chaos
      ->add_option("--program", arguments->run.program,
                   "Run the servers with this executable, such as another release")
      ->check(CLI::ExistingFile);
  chaos->add_option("--namespaces", arguments->run.namespaces,
                    "With veth: the prefix of the network namespaces' names");
  add_planted_defects(*chaos, arguments->run);
  chaos->add_option("--json", arguments->json, "Also write the report to this file");
  chaos->add_flag("--keep", arguments->keep,
                  "Keep the directory (logs, faults, history) even if the run passes");
  chaos->footer(
      "Runs three servers with a secret, and sends pipelines, transactions and scripts to all\n"
      "their Redis ports. Meanwhile it kills and pauses servers, cuts links and damages files.\n"
      "As root it also makes disks slow or full. It checks the return to service after\n"
      "each fault, strict serializability, each connection's order, timers of entities,\n"
      "gateways that die, and restores from a backup. If a check fails, it exits with 1 and\n"
      "keeps its directory.");
  chaos->callback([arguments, &status] { status = run(*arguments); });
}

}  // namespace annulus::chaos
