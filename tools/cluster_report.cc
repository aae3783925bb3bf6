#include "tools/cluster_report.h"

#include <algorithm>
#include <cstdio>
#include <ctime>
#include <map>

#include "node/partitions.h"
#include "tools/command_line.h"
#include "tools/members_answer.h"
#include "tools/node_faults.h"

namespace annulus::tools {
namespace {

using nlohmann::json;

/// A replica that is fed all the time is always a little behind.
constexpr std::uint64_t kNear = 1'024;
constexpr unsigned kNearlyFullPercent = 87;

/// The member's id at the address; null if none stands there.
json member_id(const json& members, const std::string& address) {
  for (const char* kind : {"acceptors", "replicas"}) {
    for (const json& member : members[kind]) {
      if (member["address"] == address) return member["id"];
    }
  }
  return nullptr;
}

/// Whether no log is kept for a replica, as it was gone while logs were full: see
/// consensus/floor.h.
bool retired(const json& members, const std::string& address, const json& told) {
  for (const json& member : members["replicas"]) {
    if (member["address"] != address || member.value("retired", std::uint64_t{0}) == 0) continue;
    if (told.contains("checkpoint")) return told["checkpoint"]["instance"] < member["retired"];
    // One that does not tell has come back if all like it were retired after it: the last never is.
    const json& all = members["replicas"];
    return std::any_of(all.begin(), all.end(), [&member](const json& other) {
      return other["partitions"] == member["partitions"] &&
             other.value("retired", std::uint64_t{0}) < member["retired"].get<std::uint64_t>();
    });
  }
  return false;
}

std::string acceptor_standing(const json& told, const json& members, bool member) {
  if (told.value("majority_lost", false)) return told["standing"].get<std::string>();
  if (!member || told["standing"] != "member") {
    return told["standing"] == "joining" ? "waits to be admitted" : "no member";
  }
  const bool current = told["settled"].get<bool>() && told["epoch"] == members["epoch"];
  if (!current) return "member, catching up";
  return told["coordinates"].get<bool>() ? "coordinates" : "member";
}

std::string standing(const json& node, const json& members) {
  const json& told = node["told"];
  const bool member = node["member"];
  if (told.is_null()) return node["refusal"] == "" ? "silent" : "apart";
  if (node["kind"] == "acceptor") return acceptor_standing(told, members, member);
  if (node["kind"] == "proxy") return told["waits"] == "" ? "serves" : "waits";
  if (!member) return told.contains("position") ? "no member" : "waits to be admitted";
  if (!told.contains("position")) return "is being started";
  if (told["recovering"].get<bool>()) return "recovers";
  return node["lag"] > kNear ? "catches up" : "executes";
}

/// How long ago whoever heard it last did so; null if nobody that answers ever has.
json silent_seconds(const ClusterAnswers& answers, const std::string& address) {
  json least;
  for (const NodeAnswer& each : answers.nodes) {
    if (!each.told.contains("silent") || !each.told["silent"].contains(address)) continue;
    const json& seconds = each.told["silent"][address];
    if (least.is_null() || seconds < least) least = seconds;
  }
  return least;
}

std::uint64_t position(const json& told) {
  return told.value("position", told.value("decided", std::uint64_t{0}));
}

json make_nodes(const ClusterAnswers& answers, const json& members, std::uint64_t decided) {
  json nodes = json::array();
  for (const NodeAnswer& each : answers.nodes) {
    json node = {{"name", each.name},       {"kind", each.kind},
                 {"address", each.address}, {"id", member_id(members, each.address)},
                 {"told", each.told},       {"refusal", each.refusal}};
    node["member"] = !node["id"].is_null();
    node["lag"] = nullptr;
    if (each.told.contains("decided")) node["lag"] = decided - position(each.told);
    const bool unknown = each.told.is_null() && !answers.network_reached;
    node["standing"] = unknown ? "unknown" : standing(node, members);
    node["retired"] = retired(members, each.address, each.told);
    node["silent_seconds"] =
        each.told.is_null() ? silent_seconds(answers, each.address) : json(nullptr);
    nodes.push_back(std::move(node));
  }
  return nodes;
}

std::size_t count(const json& nodes, const std::string& kind,
                  std::initializer_list<const char*> standings) {
  return static_cast<std::size_t>(std::count_if(nodes.begin(), nodes.end(), [&](const json& node) {
    return node["kind"] == kind && node["member"].get<bool>() &&
           std::find(standings.begin(), standings.end(), node["standing"]) != standings.end();
  }));
}
std::size_t acceptors_run(const json& nodes) {
  return count(nodes, "acceptor", {"member", "coordinates"});
}
std::size_t replicas_run(const json& nodes) {
  return count(nodes, "replica", {"executes", "catches up"});
}

std::string silence(const json& node) {
  const std::string name = node["name"] == "-" ? node["address"] : node["name"];
  if (node["silent_seconds"].is_null()) return name + " is silent";
  const std::time_t since = std::time(nullptr) - node["silent_seconds"].get<std::time_t>();
  std::tm parts{};
  char text[24];
  std::strftime(text, sizeof text, "%FT%TZ", gmtime_r(&since, &parts));
  return name + " is silent since " + text;
}

/// For whom acceptors keep their logs: see consensus/floor.h.
std::string held_back_by(const json& nodes, std::uint64_t floor) {
  std::string names;
  for (const json& node : nodes) {
    const bool counts = node["member"].get<bool>() && !node["retired"].get<bool>();
    if (node["kind"] != "replica" || !counts) continue;
    const json& told = node["told"];
    const bool holds = told.contains("checkpoint") && told["checkpoint"]["instance"] >= floor;
    if (!holds) names += (names.empty() ? "" : ", ") + node["name"].get<std::string>();
  }
  return names;
}

/// Members can be removed only by a majority.
json make_waits(const json& nodes, bool majority) {
  json waits = json::array();
  for (const json& node : nodes) {
    const std::string name = node["name"];
    const json& told = node["told"];
    const bool proxy = node["kind"] == "proxy";
    if (node["standing"] == "unknown") {
      waits.push_back(name + " could not be asked from this machine; it may well be running");
    } else if (told.is_null() && node["refusal"] != "") {
      waits.push_back(name + " " + node["refusal"].get<std::string>());
    } else if (told.is_null() && (node["member"].get<bool>() || proxy)) {
      waits.push_back(
          silence(node) + ": start it again" +
          (proxy || !majority
               ? ""
               : ", or take it out with " + program_name() + " cluster remove " + name) +
          (node["retired"].get<bool>() ? "; it will need the state of another replica, for the "
                                         "logs have gone on without it"
                                       : ""));
    } else if (!told.is_null() && told["waits"] != "") {
      waits.push_back(name + " " + told["waits"].get<std::string>());
    }
    if (told.contains("faults")) {
      for (const json& key : told["faults"]) waits.push_back(name + ": " + fault_sentence(key));
    }
    if (!told.contains("log") || told["log"]["full_percent"] < kNearlyFullPercent) continue;
    waits.push_back(name + ": its log is " + told["log"]["full_percent"].dump() +
                    " % full; it is kept for replicas that have not written their state since: " +
                    held_back_by(nodes, told["floor"]));
  }
  return waits;
}

/// Reports a state that no disk has any more.
void add_disks(json& report) {
  const std::uint64_t floor = report.value("floor", std::uint64_t{0});
  std::size_t without = 0;
  for (const json& node : report["nodes"]) {
    if (node["kind"] != "replica" || !node["member"].get<bool>()) continue;
    const json& told = node["told"];
    without += told.contains("gets_nothing") ? 1 : 0;
  }
  if (floor <= 1 || without != report["members"]["replicas"].size()) return;
  report["waits"].push_back(
      "no replica has a state from which the logs go on: put back the directory of one with a "
      "whole checkpoint to instance " +
      std::to_string(floor - 1) + " or later (" + program_name() +
      " inspect checkpoint), and start it again; or restore a backup of the cluster");
}

/// Of a divided state: what each replica holds, and where that is not what it should.
void add_partitions(json& report, std::uint32_t partitions) {
  using consensus::PartitionMask;
  std::uint64_t served = 0;
  for (json& node : report["nodes"]) {
    for (const json& member : report["members"]["replicas"]) {
      if (member["address"] != node["address"]) continue;
      const std::string name = node["name"];
      const PartitionMask assigned = member["partitions"];
      node["partitions"] = partitions_text(assigned);
      report["partitions"][partitions_text(assigned)].push_back(name);
      if (member["keeps"] != 0) {
        report["waits"].push_back(name + " is to keep partitions " +
                                  partitions_text(member["keeps"]) +
                                  ", once all like it have the state safe");
      }
      if (node["standing"] != "executes" && node["standing"] != "catches up") continue;
      const PartitionMask held = node["told"].value("partitions", assigned);
      served |= raw(held) & raw(assigned);
      if (contains(held, assigned)) continue;
      report["waits"].push_back(
          name + " has a state of partitions " + partitions_text(held) + ", not of " +
          partitions_text(assigned) +
          ": give [[replicas]] the 'partitions' that the cluster was created with");
    }
  }
  const auto first = static_cast<std::uint32_t>(std::countr_one(served));
  if (first >= partitions) return;
  report["serves"] = false;
  report["partition_missing"] = first;
}

std::string size_text(const json& bytes) {
  char text[32];
  std::snprintf(text, sizeof text, "%.1f MiB", bytes.get<double>() / (1 << 20));
  return text;
}

std::string disk_text(const json& told) {
  if (told.contains("log")) {
    return "log " + told["log"]["full_percent"].dump() + " % full, " +
           size_text(told["log"]["free_bytes"]) + " free";
  }
  const std::string reads = told.contains("reads_back") ? told["reads_back"] : "";
  if (!told.contains("checkpoint")) return reads;
  return reads + (reads.empty() ? "" : "; ") + "checkpoint of " +
         size_text(told["checkpoint"]["bytes"]) + ", " + told["checkpoint"]["age_seconds"].dump() +
         " s old, to instance " + told["checkpoint"]["instance"].dump();
}

void print_summary(const json& report) {
  const json& nodes = report["nodes"];
  const std::size_t acceptors = report["members"]["acceptors"].size();
  const std::size_t replicas = report["members"]["replicas"].size();
  const std::string run = std::to_string(acceptors_run(nodes)) + " of " +
                          std::to_string(acceptors) + " acceptors and " +
                          std::to_string(replicas_run(nodes)) + " of " + std::to_string(replicas) +
                          " replicas run";
  if (report["serves"].get<bool>()) {
    std::printf("serves: %s%s, and %s instances are decided\n",
                report["coordinator"].is_null()
                    ? ""
                    : (report["coordinator"].get<std::string>() + " coordinates, ").c_str(),
                run.c_str(), report["decided"].dump().c_str());
    return;
  }
  if (!report["network_reached"].get<bool>()) {
    std::printf("unknown: this machine does not reach the cluster's network; here, %s\n",
                run.c_str());
    return;
  }
  std::string lacks = !report["majority"].get<bool>() ? "there is no majority of acceptors"
                      : replicas_run(nodes) == 0      ? "there is no replica"
                                                      : "no acceptor coordinates";
  if (report["majority"].get<bool>() && report.contains("partition_missing")) {
    lacks = "there is no replica for partition " + report["partition_missing"].dump();
  }
  std::printf("does not serve: %s; %s\n", lacks.c_str(), run.c_str());
}

}  // namespace

json make_report(const Config& config, const ClusterAnswers& answers) {
  const json members =
      answers.members.is_null() ? to_json(ring_configuration(config.cluster)) : answers.members;
  std::uint64_t decided = 0;
  for (const NodeAnswer& each : answers.nodes) {
    if (each.told.contains("decided")) {
      decided = std::max({decided, each.told["decided"].get<std::uint64_t>(), position(each.told)});
    }
  }
  json report = {{"members", members},
                 {"by_node", answers.by_node},
                 {"refusals", answers.refusals},
                 {"decided", decided},
                 {"network_reached", answers.network_reached},
                 {"coordinator", nullptr}};
  report["nodes"] = make_nodes(answers, members, decided);
  const json& nodes = report["nodes"];
  for (const json& node : nodes) {
    if (node["standing"] == "coordinates") report["coordinator"] = node["name"];
    // Those of other machines say less of the members, but the same of themselves.
    const json& told = node["told"];
    if (node["kind"] != "acceptor" || told.is_null()) continue;
    if (node["standing"] == "coordinates" && told.contains("log")) {
      const std::string names = held_back_by(nodes, told["floor"]);
      report["floor"] = told["floor"];
      report["floor_held_by"] = names.empty() ? "nobody" : names;
    }
    json& own = report["by_node"][node["name"].get<std::string>()];
    for (const char* key : {"epoch", "settled", "standing", "majority_lost"}) {
      if (!own.contains(key)) own[key] = told[key];
    }
  }
  const std::size_t acceptors = members["acceptors"].size();
  const bool ordered = config.cluster.mode != Mode::kClientServer;
  report["majority"] = !ordered || 2 * acceptors_run(nodes) > acceptors;
  report["serves"] = report["majority"].get<bool>() && replicas_run(nodes) != 0 &&
                     (!ordered || !report["coordinator"].is_null());
  report["waits"] = make_waits(nodes, ordered && report["majority"].get<bool>());
  add_disks(report);
  if (config.cluster.partitions > 1) add_partitions(report, config.cluster.partitions);
  report["healthy"] = report["serves"].get<bool>() && report["waits"].empty();
  return report;
}

void print_groups(const json& groups) {
  std::multimap<int, std::string> lines;  // by the first partition
  for (const auto& [partitions, names] : groups.items()) {
    std::string line = "partitions " + partitions + ":";
    for (const json& name : names) line += " " + name.get<std::string>();
    if (names.size() == 1) line += " alone; add another, or they are not served while it is down";
    lines.emplace(std::stoi(partitions), line);
  }
  for (const auto& each : lines) std::printf("%s\n", each.second.c_str());
}

void print_report(const json& report) {
  print_summary(report);
  std::printf("configuration %u, in force from instance %llu\n",
              report["members"]["epoch"].get<unsigned>(),
              report["members"]["from"].get<unsigned long long>());
  std::printf("%-9s %-16s %-8s %-22s %-20s %12s %8s  %s\n", "kind", "name", "id", "address",
              "standing", "instance", "lag", "on disk");
  const auto text = [](const json& value) { return value.is_null() ? "-" : value.dump(); };
  for (const json& node : report["nodes"]) {
    const json& told = node["told"];
    std::printf("%-9s %-16s %-8s %-22s %-20s %12s %8s  %s\n",
                node["kind"].get<std::string>().c_str(), node["name"].get<std::string>().c_str(),
                text(node["id"]).c_str(), node["address"].get<std::string>().c_str(),
                node["standing"].get<std::string>().c_str(),
                told.contains("decided") ? std::to_string(position(told)).c_str() : "-",
                text(node["lag"]).c_str(), disk_text(told).c_str());
  }
  if (report.contains("floor")) {
    std::printf("logs are kept from instance %s on, for %s\n", report["floor"].dump().c_str(),
                report["floor_held_by"].get<std::string>().c_str());
  }
  if (report.contains("partitions")) print_groups(report["partitions"]);
  for (const json& wait : report["waits"]) std::printf("%s\n", wait.get<std::string>().c_str());
  for (const auto& [name, answer] : report["by_node"].items()) {
    if (!answer.value("majority_lost", false)) continue;
    std::printf(
        "%s: %s: so many acceptors have lost their votes that nothing can be decided any "
        "more; see its log\n",
        name.c_str(), answer["standing"].get<std::string>().c_str());
  }
  for (const auto& [name, refused] : report["refusals"].items()) {
    for (const json& each : refused) {
      std::printf("%s: %s\n", name.c_str(), each["refusal"].get<std::string>().c_str());
    }
  }
}

}  // namespace annulus::tools
