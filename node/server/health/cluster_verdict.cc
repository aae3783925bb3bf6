#include "node/server/health/cluster_verdict.h"

#include <algorithm>
#include <ctime>
#include <thread>

#include "node/assembly/server.h"
#include "node/config/partitions.h"
#include "node/config/program_name.h"
#include "node/server/health/group_summary.h"
#include "node/server/health/node_faults.h"
#include "node/server/health/stop_risks.h"
#include "node/server/members_answer.h"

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
/// consensus/acceptor/log_retention.h.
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

std::string standing(const json& node, const json& members, bool probed) {
  const json& told = node["told"];
  const bool member = node["member"];
  if (told.is_null()) return node["refusal"] == "" ? "silent" : "apart";
  if (node["kind"] == "acceptor") return acceptor_standing(told, members, member);
  if (node["kind"] == "proxy") return told["waits"] == "" ? "serves" : "waits";
  if (!member) return told.contains("position") ? "no member" : "waits to be admitted";
  if (!told.contains("position")) return "is being started";
  if (told["recovering"].get<bool>()) return "recovers";
  if (node["lag"] > kNear) return told.contains("falling_behind") ? "left behind" : "catches up";
  return probed && !node["executed_probe"].get<bool>() ? "stalled" : "executes";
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

/// "givers" or "takers" if the replica's group is merging, and otherwise null.
json part_in_merge(const json& members, const std::string& address) {
  const json merge = members.value("merge", json::object());
  for (const json& member : members["replicas"]) {
    for (const auto& [part, partitions] : merge.items()) {
      if (member["address"] == address && member["partitions"] == partitions) return part;
    }
  }
  return nullptr;
}

json make_nodes(const ClusterAnswers& answers, const json& members, std::uint64_t decided) {
  json nodes = json::array();
  for (const NodeAnswer& each : answers.nodes) {
    json node = {{"name", each.name},       {"kind", each.kind},
                 {"address", each.address}, {"id", member_id(members, each.address)},
                 {"told", each.told},       {"refusal", each.refusal}};
    node["member"] = !node["id"].is_null();
    node["executed_probe"] = each.executed_probe;
    node["lag"] = nullptr;
    if (each.told.contains("decided")) node["lag"] = decided - position(each.told);
    if (json part = part_in_merge(members, each.address); !part.is_null()) node["merge"] = part;
    const bool unknown = each.told.is_null() && !answers.network_reached;
    const bool probed = answers.probed && answers.network_reached && !node.contains("merge");
    node["standing"] = unknown ? "unknown" : standing(node, members, probed);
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

bool executes_now(const json& node) {
  return node["executed_probe"].get<bool>() &&
         (node["standing"] == "executes" || node["standing"] == "catches up" ||
          node["standing"] == "left behind");
}

std::string display_name(const json& node) {
  return node["name"] == "-" ? node["address"] : node["name"];
}

std::string silence(const json& node) {
  const std::string name = display_name(node);
  if (node["silent_seconds"].is_null()) return name + " is silent";
  const std::time_t since = std::time(nullptr) - node["silent_seconds"].get<std::time_t>();
  std::tm parts{};
  char text[24];
  std::strftime(text, sizeof text, "%FT%TZ", gmtime_r(&since, &parts));
  return name + " is silent since " + text;
}

/// For whom acceptors keep their logs: see consensus/acceptor/log_retention.h.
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

/// Why a node gave no status. Members can be removed only by a majority.
std::string absence(const json& node, bool majority) {
  const std::string name = display_name(node);
  if (node["standing"] == "unknown") {
    return name + " could not be asked from this machine; it may well be running";
  }
  if (node["refusal"] != "") return name + " " + node["refusal"].get<std::string>();
  // A process that has ended looks the same from here as one that the network does not reach.
  std::string text = silence(node) +
                     ": it has stopped or is cut off. If its process runs, check the network and "
                     "the firewall; if not, start it";
  if (majority && node["kind"] != "proxy") {
    text += ", or remove it with " + program_name() + " cluster remove " + name;
  }
  if (node["retired"].get<bool>()) {
    text += "; it will need the state of another replica, because the logs were trimmed without it";
  }
  return text;
}

/// What keeps a node that runs from doing its part in full; empty if nothing does.
std::string delay(const json& node, bool cluster_serves) {
  const json& told = node["told"];
  if (node.contains("merge")) return "";
  if (told["waits"] != "") return told["waits"];
  if (node["standing"] == "member, catching up") return "has not learned the latest membership yet";
  const bool replica = node["kind"] == "replica" && node["member"].get<bool>();
  if (!replica || !cluster_serves || node["executed_probe"].get<bool>()) return "";
  return "did not execute a test command within " + std::to_string(kProbeTimeout.count()) +
         " s; see its log, and " + program_name() + " top on its machine";
}

/// Two members may both reach the coordinator but not each other, which shows only when it stops.
void add_unheard_acceptors(const json& node, const json& nodes, json& problems) {
  const json silent = node["told"].value("silent", json::object());
  const json never_heard = node["told"].value("never_heard", json::array());
  for (const json& other : nodes) {
    if (other["standing"] != "member" && other["standing"] != "coordinates") continue;
    const json& address = other["address"];
    if (!silent.contains(address.get<std::string>()) &&
        std::find(never_heard.begin(), never_heard.end(), address) == never_heard.end()) {
      continue;
    }
    problems.push_back(display_name(node) + " does not hear " + display_name(other) +
                       ", which is running; check the network and the firewall between them");
  }
}

json problems_of(const json& node, const json& report, bool ordered) {
  json problems = json::array();
  const std::string name = display_name(node);
  const json& told = node["told"];
  if (told.is_null()) {
    const bool expected = node["member"].get<bool>() || node["kind"] == "proxy";
    if (expected || node["standing"] != "silent") {
      problems.push_back(absence(node, ordered && report["majority"].get<bool>()));
    }
    return problems;
  }
  if (const std::string text = delay(node, report["serves"]); !text.empty()) {
    problems.push_back(name + " " + text);
  }
  if (node["member"].get<bool>()) add_unheard_acceptors(node, report["nodes"], problems);
  for (const json& key : told.value("faults", json::array())) {
    problems.push_back(name + ": " + fault_sentence(key));
  }
  if (told.contains("large_packets_lost_to")) {
    problems.push_back(name + ": the path that drops large packets leads from " +
                       node["address"].get<std::string>() + " to " +
                       told["large_packets_lost_to"].get<std::string>());
  }
  if (told.contains("log") && told["log"]["full_percent"] >= kNearlyFullPercent &&
      !has_hung_disk(node)) {
    const std::string replicas = held_back_by(report["nodes"], told["floor"]);
    problems.push_back(
        name + ": its log is " + told["log"]["full_percent"].dump() + " % full" +
        (replicas.empty()
             ? ""
             : "; it cannot be trimmed until these replicas write a checkpoint: " + replicas));
  }
  return problems;
}

void add_warnings(json& report) {
  json warnings = json::array();
  for (const json& node : report["nodes"]) {
    if (!node["told"].contains("warnings")) continue;
    for (const json& key : node["told"]["warnings"]) {
      warnings.push_back(display_name(node) + ": " + fault_sentence(key));
    }
  }
  report["warnings"] = std::move(warnings);
}

void add_problems(json& report, bool ordered) {
  for (json& node : report["nodes"]) {
    node["problems"] = problems_of(node, report, ordered);
    for (const json& problem : node["problems"]) report["waits"].push_back(problem);
  }
  if (ordered && report["serves"].get<bool>() && report["coordinator"].is_null()) {
    report["waits"].push_back(
        "no acceptor reports being the coordinator; an election may be under way");
  }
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
      "no replica has a checkpoint that the logs continue from: restore the directory of a replica "
      "with an intact checkpoint at instance " +
      std::to_string(floor - 1) + " or later (" + program_name() +
      " inspect checkpoint), and start it again; or restore a backup of the cluster");
}

/// Of a divided state: what each replica holds, and where that is not what it should.
void add_partitions(json& report, std::uint32_t partitions) {
  using consensus::PartitionMask;
  std::uint64_t served = 0;
  const json merge = report["members"].value("merge", json());
  if (!merge.is_null()) {
    report["waits"].push_back(
        "the replicas of partitions " + partitions_text(merge["takers"]) +
        " are taking over partitions " + partitions_text(merge["givers"]) +
        "; that needs a running replica of these, and free disk space in both groups");
  }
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
                                  " once the other replicas of its group have saved their state");
      }
      if (!node["told"].contains("position") || node["standing"] == "recovers") continue;
      const PartitionMask held = node["told"].value("partitions", assigned);
      const bool takes = node.value("merge", "") == "takers";
      if (executes_now(node)) served |= takes ? raw(held) : raw(held) & raw(assigned);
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

/// Whether full logs keep the running acceptors from being a majority. The last free bytes of such
/// logs may still take a probe, which is tiny, while the commands of clients time out.
bool blocked_by_full_logs(const json& nodes, std::size_t acceptors) {
  const auto full =
      static_cast<std::size_t>(std::count_if(nodes.begin(), nodes.end(), [](const json& node) {
        const json& told = node["told"];
        return node["member"].get<bool>() && told.contains("log") &&
               told["log"].value("full", false) && !has_hung_disk(node);
      }));
  return full != 0 && 2 * acceptors_running(nodes) <= acceptors + 2 * full;
}

/// What to do if the missing acceptors cannot simply be started again.
std::string advice_without_majority(const ClusterConfig& cluster) {
  const std::string section = "see \"Losing a majority\" in the manual";
  if (cluster.durability == Durability::kMemory) {
    return "if a majority of the acceptors has ended, keep the replicas running and save their "
           "state with " +
           program_name() + " backup --without-quorum; " + section;
  }
  return "if the missing acceptors have lost their logs for good, continue from the others with " +
         program_name() + " cluster recover; " + section;
}

/// A single server, acceptor or replica is a choice. Several acceptors are meant to survive a
/// failure, so the cluster is degraded if they cannot.
void add_stop_risks(json& report, const ClusterConfig& cluster) {
  const bool wants_redundancy =
      servers_of(cluster).size() > 1 &&
      (cluster.count(NodeKind::kAcceptor) > 1 || report["members"]["acceptors"].size() > 1);
  report["stop_risks"] = json::array();
  for (const StopRisk& risk : stop_risks(cluster, report["nodes"])) {
    report["stop_risks"].push_back(risk.sentence);
    if (wants_redundancy && risk.cause == StopRisk::Cause::kTooFewAcceptors) {
      report["waits"].push_back(risk.sentence);
    }
  }
}

/// A proxy cannot serve if the cluster does not, whatever it says about itself.
void correct_proxies(json& nodes) {
  for (json& node : nodes) {
    if (node["standing"] == "serves") node["standing"] = "waits";
  }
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
  report["majority"] = !ordered || 2 * acceptors_running(nodes) > acceptors;
  report["logs_full"] = blocked_by_full_logs(nodes, acceptors);
  report["serves"] =
      !report["logs_full"].get<bool>() && std::any_of(nodes.begin(), nodes.end(), executes_now);
  report["waits"] = json::array();
  add_problems(report, ordered);
  add_warnings(report);
  add_disks(report);
  // An acceptor that refuses this machine's questions may be serving everybody else.
  const bool any_refuses = std::ranges::any_of(answers.nodes, [](const NodeAnswer& node) {
    return node.kind == "acceptor" && !node.refusal.empty();
  });
  // The acceptors that share a core with a slow command come back by themselves.
  report["slow_command"] = std::ranges::any_of(
      answers.nodes, [](const NodeAnswer& node) { return node.told.contains("slow_command"); });
  if (!report["majority"].get<bool>() && answers.network_reached && !any_refuses &&
      !report["slow_command"].get<bool>()) {
    report["advice"] = advice_without_majority(config.cluster);
  }
  const auto is_split = [](const json& each) {
    return each["partitions"] != raw(consensus::kAllPartitions);
  };
  if (partition_count(config.cluster) > 1 &&
      std::ranges::any_of(report["members"]["replicas"], is_split)) {
    add_partitions(report, partition_count(config.cluster));
  }
  if (answers.probed && !report["serves"].get<bool>()) correct_proxies(report["nodes"]);
  add_stop_risks(report, config.cluster);
  report.update(summarize_groups(config.cluster, report));
  report["healthy"] = report["serves"].get<bool>() && report["waits"].empty();
  return report;
}

json current_report(const Config& config) {
  const auto ask = [&config] {
    json made = make_report(config, ask_cluster(config, std::chrono::seconds(1), Probing::kOn));
    std::erase_if(made["nodes"].get_ref<json::array_t&>(), [](const json& node) {
      return node["standing"] == "silent" && node["kind"] != "proxy" && !node["member"].get<bool>();
    });
    return made;
  };
  json report = ask();
  // What nodes say about themselves is up to 200 ms old, so it may contradict the probe.
  const bool outdated = report["serves"].get<bool>() &&
                        config.cluster.mode != Mode::kClientServer &&
                        (report["coordinator"].is_null() || !report["majority"].get<bool>());
  if (!outdated) return report;
  std::this_thread::sleep_for(std::chrono::milliseconds(250));
  return ask();
}

int unhealthy_exit_status(const json& report) { return report["serves"].get<bool>() ? 4 : 5; }

bool has_hung_disk(const json& node) {
  if (!node["told"].contains("faults")) return false;
  const json& faults = node["told"]["faults"];
  return std::any_of(faults.begin(), faults.end(), [](const json& key) {
    return key == "order.log_stalled_seconds" || key == "cluster.disk_hangs";
  });
}

std::size_t acceptors_running(const json& nodes) {
  return count(nodes, "acceptor", {"member", "coordinates"});
}

std::size_t replicas_running(const json& nodes) {
  return count(nodes, "replica", {"executes", "catches up", "left behind", "stalled"});
}

}  // namespace annulus::tools
