// `annulus cluster move`: moves the partitions that the operator names to the replicas that the
// operator names. `cluster split` and `cluster merge` choose both by themselves.
#include <CLI/CLI.hpp>
#include <charconv>
#include <cstdio>

#include "consensus/membership/partitions.h"
#include "node/config/partitions.h"
#include "node/server/health/second_site.h"
#include "node/server/status/status_json.h"
#include "tools/cli/cluster/cluster_report_text.h"
#include "tools/cli/cluster/combined_keys.h"
#include "tools/cli/cluster/partition_move.h"
#include "tools/cli/cluster/server_groups.h"
#include "tools/cli/cluster/tag_commands.h"
#include "tools/cli/command_line.h"
#include "tools/cli/commands.h"

namespace annulus::tools {
namespace {

using consensus::PartitionMask;

struct MoveArguments {
  std::string file;
  std::string partitions;
  std::vector<std::string> to;
  double seconds = 600;
  bool json = false;
  bool ignores_standbys = false;
};

/// "2", or "2-3".
Result<PartitionMask> parse_partitions(const std::string& text, std::uint32_t count) {
  const char* const end = text.data() + text.size();
  std::uint32_t first = 0;
  std::from_chars_result read = std::from_chars(text.data(), end, first);
  std::uint32_t last = first;
  if (read.ec == std::errc{} && read.ptr != end && *read.ptr == '-') {
    read = std::from_chars(read.ptr + 1, end, last);
  }
  if (read.ec != std::errc{} || read.ptr != end || first > last || last >= count) {
    return Error{
        "'" + text +
        "' is not a partition of this cluster; give one number or a range FIRST-LAST, from 0 to " +
        std::to_string(count - 1)};
  }
  return PartitionMask{raw(consensus::first_partitions(last - first + 1)) << first};
}

Result<std::vector<NodeConfig>> find_takers(const Config& config,
                                            const std::vector<std::string>& names) {
  std::vector<NodeConfig> takers;
  for (const std::string& name : names) {
    const auto node = find_replica(config, name);
    if (!node) return node.error();
    if (std::ranges::count(takers, (*node)->name, &NodeConfig::name) != 0)
      return Error{"--to names " + name + " twice"};
    takers.push_back(**node);
  }
  if (takers.empty()) return Error{"--to names no replica"};
  return takers;
}

/// A merge draws no border, and neither does a move that has been done already.
bool draws_border(PartitionMask moved, const ListedReplica* taker) {
  return taker == nullptr || (taker->partitions != moved && contains(taker->partitions, moved));
}

void warn_of_combined_keys(const Config& config) {
  const auto rules = list_tag_rules(config);
  const auto found = find_combined_keys(config, rules ? *rules : std::vector<TagRule>());
  if (!found) {
    std::fprintf(stderr, "warning: %s\n", found.error().message.c_str());
  } else if (!found->is_safe()) {
    std::fprintf(stderr,
                 "warning: commands may fail with CROSSSLOT after this move, until their keys have "
                 "the same {tag} or you merge the groups again.\n%s",
                 combined_keys_text(*found).c_str());
  }
}

int move_partitions(const MoveArguments& arguments, const Config& config) {
  if (const Status divisible = expect_divisible(config); !divisible) return exit_status(divisible);
  const auto moved = parse_partitions(arguments.partitions, partition_count(config.cluster));
  if (!moved) return exit_status(moved.error());
  const auto takers = find_takers(config, arguments.to);
  if (!takers) return exit_status(takers.error());
  const auto members = members_now(config);
  if (!members) return exit_status(members.error());
  const ListedReplica* const taker = replica_at(takers->front(), *members);
  const bool splits = draws_border(*moved, taker);
  const bool merges = taker != nullptr && !intersects(taker->partitions, *moved);
  if ((splits || merges) && expect_no_move(*members)) {
    const Status follows =
        expect_second_site(config, "the move", arguments.ignores_standbys,
                           after_move(*moved, merges ? taker->partitions : PartitionMask{}));
    if (!follows) return exit_status(follows);
  }
  if (splits) warn_of_combined_keys(config);
  PartitionMove move(config, *moved, *takers, Patience(arguments.seconds));
  if (arguments.json) move.hide_progress();
  if (const int status = move.run()) return status;
  if (merges && !arguments.ignores_standbys) await_merged_standbys(config, arguments.seconds);
  if (arguments.json) {
    std::printf("{\"members\":%s}\n", write_status(move.members()).c_str());
  } else {
    std::printf("done\n");
    print_groups(move.report());
  }
  return 0;
}

}  // namespace

void add_move_command(CLI::App& cluster, int& status) {
  auto arguments = std::make_shared<MoveArguments>();
  CLI::App* move = cluster.add_subcommand(
      "move", "Move partitions to new replicas, or merge two groups of replicas");
  move->add_option("partitions", arguments->partitions, "One partition (3) or a range (2-3)")
      ->required();
  move->add_option(
          "--to", arguments->to,
          "The servers or replicas that take the partitions: new ones that run with joins = true, "
          "some that hold them now, or all that hold the neighbouring partitions. List at "
          "least two for fault tolerance")
      ->delimiter(',')
      ->required();
  add_config_option(*move, arguments->file);
  move->add_option("--seconds", arguments->seconds, "Seconds to wait for the move to finish")
      ->capture_default_str();
  add_ignore_standbys_flag(*move, arguments->ignores_standbys);
  move->add_flag("--json", arguments->json, "Print JSON");
  move->callback([arguments, &status] {
    const Result<Config> config = load_config(arguments->file, ServiceNames::kAny);
    status = config ? move_partitions(*arguments, *config) : exit_status(config.error());
  });
}

}  // namespace annulus::tools
