// `annulus inspect`: what lies in the files of a node, alive or dead, with every checksum verified.
#include <CLI/CLI.hpp>
#include <cstdio>
#include <filesystem>
#include <nlohmann/json.hpp>

#include "recovery/log/log_scan.h"
#include "recovery/uring_disk.h"
#include "tools/cli/commands.h"
#include "tools/cli/inspect/inspect_checkpoint.h"

namespace annulus::tools {
namespace {

using consensus::Instance;
using recovery::BlockState;
using recovery::LogIdentity;
using recovery::LogScan;

struct InspectArguments {
  std::string path;
  bool json = false;
};

nlohmann::json describe(const std::string& path, const LogIdentity& identity, const LogScan& scan) {
  nlohmann::json damage = nlohmann::json::array();
  for (const recovery::DamagedBlocks& lost : scan.damage) {
    damage.push_back(
        {{"from", lost.from}, {"below", lost.below}, {"state", to_string(lost.state)}});
  }
  nlohmann::json missing = nlohmann::json::array();
  for (const Instance instance : scan.recovered.missing) missing.push_back(raw(instance));
  const bool superblocks =
      scan.superblocks[0] == BlockState::kValid && scan.superblocks[1] == BlockState::kValid;
  return {{"path", path},
          {"intact", scan.damage.empty() && superblocks},
          {"cluster", identity.cluster},
          {"node", raw(identity.node)},
          {"epoch", scan.superblock.header.epoch.get()},
          {"superblocks", {to_string(scan.superblocks[0]), to_string(scan.superblocks[1])}},
          {"promised_round", round_of(scan.recovered.promised)},
          {"promised_to", raw(coordinator_of(scan.recovered.promised))},
          {"blocks", scan.superblock.blocks.get()},
          {"blocks_used", scan.tail - scan.begin.block},
          {"blocks_durable_at_least", scan.superblock.covered - scan.begin.block},
          {"trimmed_below", raw(scan.recovered.trimmed_below)},
          {"records", scan.records},
          {"records_cut", scan.cut_records},
          {"value_bytes", scan.value_bytes},
          {"chosen_below", raw(scan.recovered.chosen_below)},
          {"accepted_below", raw(scan.accepted_below)},
          {"undecided", scan.recovered.accepted.size()},
          {"unknown", {raw(scan.recovered.unknown.from), raw(scan.recovered.unknown.below)}},
          {"missing", std::move(missing)},
          {"damage", std::move(damage)}};
}

void print(const nlohmann::json& log) {
  const auto number = [&](const char* key) { return log[key].get<unsigned long long>(); };
  std::printf("%s: acceptor %llu of cluster %016llx, epoch %llu\n",
              log["path"].get<std::string>().c_str(), number("node"), number("cluster"),
              number("epoch"));
  std::printf("  promised   round %llu of node %llu; superblocks %s, %s\n",
              number("promised_round"), number("promised_to"),
              log["superblocks"][0].get<std::string>().c_str(),
              log["superblocks"][1].get<std::string>().c_str());
  std::printf("  blocks     %llu of %llu used, each of %u bytes\n", number("blocks_used"),
              number("blocks"), recovery::kBlockBytes);
  std::printf("  records    %llu, with %llu bytes of values; %llu incomplete at the end\n",
              number("records"), number("value_bytes"), number("records_cut"));
  std::printf(
      "  instances  from %llu, below %llu; known to be decided below %llu, and %llu undecided\n",
      number("trimmed_below"), number("accepted_below"), number("chosen_below"),
      number("undecided"));
  for (const auto& lost : log["damage"]) {
    std::printf("  damaged    blocks %llu to %llu: %s\n", lost["from"].get<unsigned long long>(),
                lost["below"].get<unsigned long long>() - 1,
                lost["state"].get<std::string>().c_str());
  }
  if (!log["missing"].empty()) {
    std::printf("  missing    %zu decided instances, starting at %llu; other acceptors have them\n",
                log["missing"].size(), log["missing"][0].get<unsigned long long>());
  }
  if (log["unknown"][1] != 0) {
    std::printf("  unknown    votes for instances %llu to %llu\n",
                log["unknown"][0].get<unsigned long long>(),
                log["unknown"][1].get<unsigned long long>() - 1);
  }
  std::printf("%s\n", log["intact"].get<bool>() ? "intact" : "DAMAGED");
}

Result<nlohmann::json> inspect_log(const std::string& path) {
  const std::string file = std::filesystem::is_directory(path) ? path + "/acceptor.log" : path;
  auto disk = recovery::UringDisk::open_to_read(file);
  if (!disk) return disk.error();
  const auto identity = recovery::read_identity(**disk);
  if (!identity) return identity.error();
  const auto scan = recovery::scan_log(**disk, *identity);
  if (!scan) return scan.error();
  return describe(file, *identity, **scan);
}

/// A kind of file that can be looked at.
struct Kind {
  const char* name;
  const char* description;
  const char* path;
  Result<nlohmann::json> (*inspect)(const std::string& path);
  void (*print)(const nlohmann::json& found);
  const char* sound;  // the field that says so
};
constexpr Kind kKinds[] = {
    {"log", "Verify an acceptor's log, even while the acceptor runs; exit 1 if it is damaged",
     "The log file, or the directory that holds it", inspect_log, print, "intact"},
    {"checkpoint", "Verify a replica's checkpoint; exit 1 if the replica cannot start from it",
     "The checkpoint file, or the directory that holds it", inspect_checkpoint, print_checkpoint,
     "usable"},
};

int run(const Kind& kind, const InspectArguments& arguments) {
  const auto found = kind.inspect(arguments.path);
  if (!found) {
    if (arguments.json) {
      const nlohmann::json failed = {{"path", arguments.path}, {"error", found.error().message}};
      std::printf("%s\n", failed.dump(2).c_str());
    }
    print_error(found.error().message);
    return 1;
  }
  if (arguments.json) {
    std::printf("%s\n", found->dump(2).c_str());
  } else {
    kind.print(*found);
  }
  return (*found)[kind.sound].get<bool>() ? 0 : 1;
}

}  // namespace

void add_inspect_command(CLI::App& app, int& status) {
  CLI::App* inspect =
      app.add_subcommand("inspect", "Read a node's files and verify every checksum");
  inspect->require_subcommand(1);
  for (const Kind& kind : kKinds) {
    auto arguments = std::make_shared<InspectArguments>();
    CLI::App* command = inspect->add_subcommand(kind.name, kind.description);
    command->add_option("path", arguments->path, kind.path)->required();
    command->add_flag("--json", arguments->json, "Print the report as one JSON object");
    command->callback([arguments, &kind, &status] { status = run(kind, *arguments); });
  }
}

}  // namespace annulus::tools
