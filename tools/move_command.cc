#include "tools/move_command.h"

#include <CLI/CLI.hpp>
#include <charconv>
#include <cstdio>
#include <nlohmann/json.hpp>
#include <optional>

#include "node/partitions.h"
#include "node/program_name.h"
#include "tools/cluster_answers.h"
#include "tools/cluster_report.h"
#include "tools/config_command.h"
#include "tools/member_changes.h"

namespace annulus::tools {
namespace {

using consensus::PartitionMask;
using nlohmann::json;

struct MoveArguments {
  std::string file;
  std::string partitions;
  std::vector<std::string> to;
  double seconds = 600;
  bool json = false;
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
    return Error{"'" + text +
                 "' are no partitions of this cluster: name one, or FIRST-LAST, from 0 to " +
                 std::to_string(count - 1)};
  }
  return PartitionMask{raw(consensus::first_partitions(last - first + 1)) << first};
}

class Move {
 public:
  Move(const MoveArguments& arguments, const Config& config)
      : arguments_(arguments), config_(config), patience_(arguments.seconds) {}

  /// Returns the exit status.
  int run() {
    if (const Status possible = read_arguments(); !possible) return refuse(possible.error());
    do {
      if (const std::optional<int> status = step()) return *status;
    } while (patience_.wait());
    print_error("the move is not done yet: " + told_ + ". The same command goes on with it");
    return kNotDone;
  }

 private:
  static int refuse(const Error& why) {
    print_error(why.message);
    return 1;
  }

  Status read_arguments() {
    if (config_.cluster.partitions == 1) {
      return Error{
          config_.path +
          ": its state is one partition, which cannot be divided. A cluster that is to grow is "
          "created with partitions = N in [cluster], all on the same replicas at first"};
    }
    const auto moved = parse_partitions(arguments_.partitions, config_.cluster.partitions);
    if (!moved) return moved.error();
    moved_ = *moved;
    for (const std::string& name : arguments_.to) {
      const auto node = find_member(config_, name);
      if (!node) return node.error();
      if ((*node)->kind != NodeKind::kReplica)
        return Error{name + " is an acceptor; partitions move to replicas"};
      if (takes(dataplane::to_string((*node)->address)))
        return Error{"--to names " + name + " twice"};
      takers_.push_back(**node);
      takers_.back().partitions = moved_;
    }
    return takers_.empty() ? Error{"--to names no replica"} : Status();
  }

  bool takes(const json& address) const {
    return std::ranges::any_of(takers_, [&](const NodeConfig& each) {
      return address == dataplane::to_string(each.address);
    });
  }

  /// Before anything is changed for it.
  Status expect_possible(PartitionMask group) const {
    const std::string held = partitions_text(group);
    const bool any_stays = std::ranges::any_of(members_["replicas"], [&](const json& each) {
      return each["partitions"] == raw(group) && !takes(each["address"]);
    });
    if (group == moved_ && any_stays) {
      return Error{"partitions " + held +
                   " are all that their replicas hold. To have others hold them instead, use " +
                   program_name() + " cluster add, and then remove"};
    }
    if (group != moved_ && !is_run(PartitionMask{raw(group) & ~raw(moved_)})) {
      return Error{"replicas hold partitions that follow on each other: of " + held +
                   ", move the first ones or the last ones"};
    }
    if (group != moved_ && !any_stays) {
      return Error{"no replica would be left for the rest of partitions " + held +
                   "; name fewer with --to"};
    }
    for (const NodeConfig& node : config_.cluster.nodes) {
      if (node.kind != NodeKind::kReplica) continue;
      const json* const member = member_at(node, members_);
      const bool of_group = member != nullptr && (*member)["partitions"] == raw(group);
      if (!of_group && !takes(dataplane::to_string(node.address))) continue;
      if (member != nullptr && !of_group) {
        return Error{node.name + " holds partitions " + partitions_text((*member)["partitions"]) +
                     ", and cannot take others; name new replicas, or some of those that hold " +
                     held};
      }
      if (config_.cluster.durability == Durability::kDisk && node.directory.empty()) {
        return Error{config_.path + ": " + node.name +
                     " has no 'directory', and partitions move only once they are on disk; give it "
                     "one, and start it again"};
      }
    }
    return {};
  }

  /// Does what is next, by how the cluster stands. The exit status, if nothing is.
  std::optional<int> step() {
    auto members = members_now(config_);
    if (!members) return told_.empty() ? refuse(members.error()) : tell(members.error().message);
    members_ = std::move(members).value();
    const auto group = group_for(config_, takers_.front(), members_);
    if (!group) return refuse(group.error());
    if (const Status possible = expect_possible(*group); !possible) return refuse(possible.error());
    const json report = make_report(config_, ask_cluster(config_));
    for (const json& refused : report["refusals"]) {
      for (const json& each : refused) {
        if (each["name"] != "") return tell("waits: " + each["refusal"].get<std::string>());
      }
    }
    // Each change of replicas would call it off.
    if (another_moves(*group))
      return tell("waits for another move; see " + program_name() + " cluster status");
    const json& nodes = report["nodes"];
    for (const json& node : nodes) {
      if (!takes(node["address"]) || node["member"].get<bool>()) continue;
      if (node["standing"] == "waits to be admitted") continue;
      return tell("waits for " + node["name"].get<std::string>() + " to run, with joins = true");
    }
    consensus::Change change{.operation = new_operation(), .kind = consensus::JoinKind::kReplica};
    bool begun = true;
    for (const NodeConfig& taker : takers_) {
      const json* const member = member_at(taker, members_);
      if (member == nullptr) return admit(taker, *group, change.operation);
      change.takers |= 1u << (*member)["index"].get<std::uint32_t>();
      begun = begun && (*member)["keeps"] == raw(moved_);
    }
    if (const std::string waits = awaited(nodes, *group); !waits.empty()) return tell(waits);
    if (*group == moved_) return done(report["partitions"]);
    tell(config_.cluster.durability == Durability::kDisk
             ? "all have the state, and write it to their disks"
             : "all have the state");
    if (begun) return {};
    change.verb = consensus::ChangeVerb::kMove;
    change.partitions = moved_;
    return ask(change);
  }

  bool another_moves(PartitionMask group) const {
    return std::ranges::any_of(members_["replicas"], [&](const json& each) {
      const std::uint64_t wanted = takes(each["address"]) ? raw(moved_) : raw(group) & ~raw(moved_);
      return each["keeps"] != 0 && each["keeps"] != wanted;
    });
  }

  /// Whoever of the group does not execute just what that holds; empty: nobody.
  static std::string awaited(const json& nodes, PartitionMask group) {
    for (const json& node : nodes) {
      if (node.value("partitions", "") != partitions_text(group)) continue;
      const std::string waits = "waits for " + node["name"].get<std::string>();
      if (node["standing"] != "executes")
        return waits + " (" + node["standing"].get<std::string>() + ")";
      if (node["told"].value("partitions", PartitionMask{}) != group)
        return waits + " to let go of other partitions";
    }
    return "";
  }

  std::optional<int> admit(const NodeConfig& taker, PartitionMask group, std::uint64_t operation) {
    tell("admits " + taker.name + ", which copies partitions " + partitions_text(group));
    return ask({.operation = operation,
                .verb = consensus::ChangeVerb::kAdd,
                .kind = consensus::JoinKind::kReplica,
                .comes = {.endpoint = taker.address},
                .partitions = group});
  }

  std::optional<int> ask(const consensus::Change& change) {
    const int status = carry_out(config_, change, patience_, members_);
    return status == 0 ? std::nullopt : std::optional(status);
  }

  std::optional<int> tell(const std::string& text) {
    if (text != told_ && !arguments_.json) std::printf("%s\n", text.c_str());
    std::fflush(stdout);
    told_ = text;
    return {};
  }

  int done(const json& groups) {
    if (arguments_.json) std::printf("%s\n", json{{"members", members_}}.dump().c_str());
    tell("done");
    if (!arguments_.json) print_groups(groups);
    return 0;
  }

  const MoveArguments& arguments_;
  const Config& config_;
  const Patience patience_;
  PartitionMask moved_{};
  std::vector<NodeConfig> takers_;
  json members_;
  std::string told_;  // last
};

}  // namespace

void add_move_command(CLI::App& cluster, int& status) {
  auto arguments = std::make_shared<MoveArguments>();
  CLI::App* move = cluster.add_subcommand(
      "move", "Have replicas take partitions over from others, while the cluster serves");
  move->add_option("partitions", arguments->partitions, "One, as 3, or several, as 2-3")
      ->required();
  move->add_option("--to", arguments->to,
                   "Replicas that run with joins = true, or some that hold these partitions now; "
                   "better two than one")
      ->delimiter(',')
      ->required();
  move->add_option("--config", arguments->file, "Configuration file")->required();
  move->add_option("--seconds", arguments->seconds, "How long to wait for it")
      ->capture_default_str();
  move->add_flag("--json", arguments->json, "Print JSON");
  move->callback([arguments, &status] {
    const Result<Config> config = load_config(arguments->file, ServiceNames::kAny);
    if (!config) print_error(config.error().message);
    status = config ? Move(*arguments, *config).run() : 1;
  });
}

}  // namespace annulus::tools
