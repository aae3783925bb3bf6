#include "tests/chaos/chaos_command.h"

#include <sys/random.h>

#include <CLI/CLI.hpp>
#include <cerrno>
#include <cstdlib>
#include <cstring>
#include <filesystem>
#include <memory>

#include "tests/chaos/run.h"
#include "tools/cli/command_line.h"
#include "tools/cli/commands.h"
#include "tools/cli/dev/dev.h"
#include "tools/cli/process/signals.h"

namespace annulus::chaos {
namespace {

struct Arguments {
  RunOptions run;
  std::string transport = "udp";
  std::string durability = "memory";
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
  options.disk = arguments.durability == "disk";
  options.medium = arguments.transport == "udp"     ? Medium::kUdp
                   : arguments.transport == "memif" ? Medium::kMemif
                                                    : Medium::kVeth;
  if (options.medium == Medium::kVeth && options.partitions > 1) {
    tools::print_error(
        "--partitions cannot be used with --transport veth, which has only two replicas");
    return 1;
  }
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

}  // namespace

void add_chaos_command(CLI::App& app, int& status) {
  auto arguments = std::make_shared<Arguments>();
  CLI::App* chaos = app.add_subcommand(
      "chaos", "Run a cluster under load and random faults, then verify every reply");
  chaos->add_option("--minutes", arguments->run.minutes, "Minutes of fault injection")
      ->check(CLI::Range(0.05, 10'000.0))
      ->capture_default_str();
  chaos
      ->add_option("--transport", arguments->transport,
                   "Transport between the processes; veth uses the network namespaces of "
                   "tests/cluster/netns.sh")
      ->check(CLI::IsMember({"udp", "memif", "veth"}))
      ->capture_default_str();
  chaos->add_option("--durability", arguments->durability, "Where the acceptors keep their votes")
      ->check(CLI::IsMember({"memory", "disk"}))
      ->capture_default_str();
  chaos
      ->add_option("--partitions", arguments->run.partitions,
                   "Number of partitions, each with two replicas; not available with veth")
      ->check(CLI::Range(1u, tools::kDevPartitionsMax))
      ->capture_default_str();
  chaos
      ->add_option(
          "--seed", arguments->run.seed,
          "Random seed for faults and commands (their timing still varies); 0 picks a new one")
      ->capture_default_str();
  chaos
      ->add_option("--rate", arguments->run.rate,
                   "Commands per second, half of them through the proxy")
      ->check(CLI::Range(10.0, 100'000.0))
      ->capture_default_str();
  chaos->add_option("--namespaces", arguments->run.namespaces,
                    "With veth: the prefix of the network namespaces' names");
  chaos->add_option("--json", arguments->json, "Also write the report to this file");
  chaos->add_flag("--keep", arguments->keep,
                  "Keep the directory (logs, faults, history) even if the run passes");
  chaos->footer(
      "Kills (-9), pauses and restarts nodes, one or more at a time, but never more than the\n"
      "cluster can tolerate. Over memif it also drops, delays, reorders and duplicates frames and\n"
      "cuts links; over veth it takes links down. With durability disk it also kills all nodes at\n"
      "once and, when run as root, fills one acceptor's disk.\n"
      "Meanwhile a native client and a Redis client write and read the same keys. At the end it\n"
      "removes all faults, reads every key through both clients, compares the replicas, and\n"
      "checks that the history is linearizable, with no acknowledged write lost and no command\n"
      "executed twice. If a check fails, it exits with 1 and keeps its directory.");
  chaos->callback([arguments, &status] { status = run(*arguments); });
}

}  // namespace annulus::chaos
