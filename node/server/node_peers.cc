#include "node/server/node_peers.h"

#include <algorithm>
#include <cstdio>
#include <sstream>

#include "node/assembly/member_addresses.h"
#include "node/config/initial_members.h"
#include "node/server/process/exit_status.h"
#include "node/server/status/status_json.h"

namespace annulus::tools {
namespace {

using consensus::Discord;
using consensus::Heard;

constexpr std::chrono::minutes kNewsAgainAfter{10};
/// Strangers can provoke suspicions at will, so the log gets a line a minute for each of a few.
constexpr std::chrono::minutes kSuspicionLasts{1};
constexpr std::size_t kUnlistedSuspectsMax = 32;
/// Nodes greet each other every second.
constexpr std::chrono::seconds kSilentAfter{3};
/// Whoever looks at its peers so late did not run itself.
constexpr std::chrono::seconds kAbsentAfter{1};

std::string seconds_text(std::chrono::steady_clock::duration time) {
  return std::to_string(std::chrono::duration_cast<std::chrono::seconds>(time).count()) + " s";
}

bool decides_partition(const std::string& key) {
  return key.ends_with(" partitions") || key.ends_with(" partitions_begin");
}

bool decides_results(const std::string& key) {
  return key.starts_with("[[services]]") || key == "[limits] sessions" ||
         key == "[limits] session_memory_mb" || key == "[cluster] hash_tags";
}

/// The lines of shared_settings() whose keys are `wanted`.
std::string settings_where(std::string_view settings, bool (*wanted)(const std::string& key)) {
  std::istringstream lines{without_memory(settings)};
  std::string found;
  for (std::string line; std::getline(lines, line);) {
    if (wanted(line.substr(0, line.find(" = ")))) found += line;
  }
  return found;
}

/// The address that shared_settings() list for the initial member with this id; empty if they list
/// none.
std::string initial_address(std::string_view settings, consensus::NodeId id) {
  const std::string key = " " + std::to_string(raw(id)) + " at ";
  const std::size_t found = settings.find(key, settings.find("\n[[acceptors]] ="));
  if (found == std::string_view::npos) return "";
  const std::string_view rest = settings.substr(found + key.size());
  return std::string(rest.substr(0, rest.find_first_of(", \n")));
}

}  // namespace

Peers::Peers(const Config& config, const NodeConfig& node, consensus::VersionHandshake& handshake)
    : config_(config),
      node_(node),
      handshake_(handshake),
      ours_(shared_settings(config.cluster)),
      votes_(node.kind == NodeKind::kAcceptor && !node.joins) {
  // Until it hears who the members are.
  acceptors_ = check_initial_members(config.cluster)
                   ? count_initial_members(config.cluster, NodeKind::kAcceptor)
                   : config.cluster.count(NodeKind::kAcceptor);
}

/// "acceptor2 at 10.0.0.2:4000"
std::string Peers::name_of(const consensus::Endpoint& endpoint) const {
  for (const NodeConfig& each : config_.cluster.nodes) {
    if (each.address == endpoint) return each.name + " at " + dataplane::to_string(endpoint);
  }
  return "a process at " + dataplane::to_string(endpoint) + ", which " + config_.path +
         " does not list,";
}

/// Says so if the peer is a member that runs at another address than this node expects.
std::string Peers::misplacement(const Heard& heard) const {
  if (!heard.role || std::ranges::count(heard.members, heard.from) != 0) return "";
  return name_of(heard.from) + " speaks as member " + std::to_string(raw(heard.node)) + ", which " +
         node_.name + " expects at another address. " + kHowAddressesChange;
}

/// This is no refusal: the acceptor may have admitted this node after it had read its file.
void Peers::check_own_address(const Heard& heard) {
  if (told_own_address_ || heard.role != consensus::JoinKind::kAcceptor) return;
  if (node_.joins || node_.kind == NodeKind::kProxy) return;
  const std::string expected = initial_address(heard.text(), config_.cluster.find(node_.name)->id);
  const std::string own = dataplane::to_string(node_.address);
  if (expected.empty() || expected == own) return;
  told_own_address_ = true;
  std::fprintf(stderr, "warning: %s runs at %s, but the file of %s lists it at %s. %s\n",
               node_.name.c_str(), own.c_str(), name_of(heard.from).c_str(), expected.c_str(),
               kHowAddressesChange);
}

/// Why the two cannot work together, and what mends it.
std::string Peers::refusal(const Heard& heard) const {
  const std::string what = name_of(heard.from) + " ";
  switch (heard.discord) {
    case Discord::kNone:
      return misplacement(heard);
    case Discord::kSettings: {
      // Only acceptors compare their fingerprints.
      const bool compares_memory = !heard.memory_may_differ && node_.kind == NodeKind::kAcceptor &&
                                   heard.role == consensus::JoinKind::kAcceptor;
      const std::string apart =
          compares_memory ? settings_apart(ours_, heard.text(), !heard.members_known)
                          : settings_apart(without_memory(ours_), without_memory(heard.text()),
                                           !heard.members_known);
      const std::string misplaced = misplacement(heard);
      if (apart.empty()) return misplaced;
      return what + "and " + node_.name +
             " have different settings, so they ignore each other's promises: " + apart +
             ". Make these settings equal in the files of all nodes, and restart the node that was "
             "wrong" +
             (misplaced.empty() ? "" : std::string(". ") + kHowAddressesChange);
    }
    case Discord::kWireVersion:
      return what + to_string(heard, config_.cluster.id) +
             ": they ignore each other's messages. Run the same release on all nodes and clients";
    case Discord::kFounding:
      return what + to_string(heard, config_.cluster.id) +
             ": they ignore each other's messages. Check that all servers have their disks "
             "mounted, and see \"Another founding\" in the manual";
    case Discord::kCluster:
    case Discord::kRing:
      break;
    default:
      return what + to_string(heard, config_.cluster.id) +
             ", so these packets are dropped. To fix this, " + secret_remedy(heard.discord);
  }
  return what + to_string(heard, config_.cluster.id) +
         ": they ignore each other's messages. If they belong to one cluster, set the same 'id' in "
         "[cluster] in both files; if not, give each cluster its own addresses and 'group'";
}

void Peers::suspect(const Heard& heard, Clock::time_point now) {
  const bool is_new = !suspicions_.contains(heard.from);
  if (is_new && !listed(heard.from) && suspicions_.size() >= kUnlistedSuspectsMax) return;
  Suspicion& suspicion = suspicions_[heard.from];
  suspicion.refusal = refusal(heard);
  suspicion.heard = now;
  if (!is_new && now - suspicion.printed < kSuspicionLasts) return;
  suspicion.printed = now;
  print_error(node_.name + ": " + suspicion.refusal);
}

void Peers::hear() {
  const Clock::time_point now = Clock::now();
  std::erase_if(suspicions_,
                [&](const auto& each) { return now - each.second.heard > kSuspicionLasts; });
  for (Heard heard; handshake_.next(heard);) {
    if (heard.unverified) {
      suspect(heard, now);
      continue;
    }
    remember_ |= heard.remembers;
    confirmed_member_ |= heard.same_members && heard.role == consensus::JoinKind::kAcceptor &&
                         std::ranges::count(heard.members, node_.address) != 0;
    Peer& peer = peers_[heard.from];
    peer.heard = now;
    peer.answered |= heard.answer;
    peer.role = heard.role;
    const auto differs_in = [&](bool (*wanted)(const std::string&)) {
      return heard.discord == Discord::kSettings &&
             settings_where(heard.text(), wanted) != settings_where(ours_, wanted);
    };
    peer.divides_otherwise = differs_in(decides_partition);
    peer.executes_otherwise = differs_in(decides_results);
    if (heard.acceptors != 0) {
      acceptors_ = heard.acceptors;
      if (std::exchange(members_, heard.members) != heard.members) members_since_ = now;
      votes_ = heard.votes;
      memory_may_differ_ = heard.memory_may_differ;
    }
    check_own_address(heard);
    const std::string before = std::exchange(peer.refusal, refusal(heard));
    if (peer.refusal == before) continue;
    if (!peer.refusal.empty()) {
      print_error(node_.name + ": " + peer.refusal);
    } else {
      std::printf("%s: %s agrees with it now\n", node_.name.c_str(), name_of(heard.from).c_str());
      std::fflush(stdout);
    }
  }
  watch(now);
  // One that went on after a while says the same again, which is no news.
  std::erase_if(peers_, [&](const auto& each) {
    return now - each.second.heard > kNewsAgainAfter && !listed(each.first);
  });
}

Status Peers::expect_same_settings() const {
  const auto most_acceptors = [this](bool Peer::*differs) {
    return 2 * std::ranges::count_if(peers_,
                                     [differs](const auto& each) {
                                       return each.second.role == consensus::JoinKind::kAcceptor &&
                                              each.second.*differs;
                                     }) >
           acceptors_;
  };
  if (node_.kind == NodeKind::kAcceptor) return {};
  if (!most_acceptors(&Peer::divides_otherwise)) {
    if (node_.kind != NodeKind::kReplica || !most_acceptors(&Peer::executes_otherwise)) return {};
    return Error{node_.name + " has stopped: with " + config_.path +
                 " it would get other results than the rest of the cluster. Give it the acceptors' "
                 "[[services]], 'hash_tags', 'sessions' and 'session_memory_mb'; the difference is "
                 "logged above"};
  }
  return Error{
      node_.name + " has stopped: " + config_.path +
      " partitions the state differently from the cluster. Give it the acceptors' 'partitions' in "
      "[cluster] and 'partitions_begin' in [[services]]; the difference is logged above"};
}

void Peers::say(const std::string& text) const {
  std::printf("%s: %s\n", node_.name.c_str(), text.c_str());
  std::fflush(stdout);
}

bool Peers::listed(const consensus::Endpoint& endpoint) const {
  const auto& nodes = config_.cluster.nodes;
  return std::any_of(nodes.begin(), nodes.end(),
                     [&](const NodeConfig& each) { return each.address == endpoint; });
}

/// Whether it is an acceptor or a replica that is not a member, so that its silence is no fault.
bool Peers::has_left(const consensus::Endpoint& endpoint, const Peer& peer) const {
  const auto& nodes = config_.cluster.nodes;
  const auto node = std::ranges::find(nodes, endpoint, &NodeConfig::address);
  const bool needs_place = peer.role || (node != nodes.end() && node->kind != NodeKind::kProxy);
  return needs_place && acceptors_ != 0 && std::ranges::count(members_, endpoint) == 0;
}

void Peers::watch(Clock::time_point now) {
  std::erase_if(peers_, [&](const auto& each) {
    return now - each.second.heard > kSilentAfter && has_left(each.first, each.second);
  });
  const Clock::duration away = now - std::exchange(watched_, now);
  for (auto& [place, peer] : peers_) {
    if (place == node_.address) continue;  // An acceptor greets itself while it waits to join.
    if (away > kAbsentAfter) peer.heard = std::min(now, peer.heard + away);
    const bool silent = now - peer.heard > kSilentAfter;
    if (silent == peer.silent || (!peer.role && !listed(place))) continue;
    peer.silent = silent;
    if (silent) {
      peer.silent_since = peer.heard;
      say(name_of(place) + " is silent");
    } else {
      say(name_of(place) + " is heard again, after " + seconds_text(now - peer.silent_since));
    }
  }
  const std::string heard =
      std::to_string(acceptors_heard()) + " of " + std::to_string(acceptors_) + " acceptors";
  // The others may serve without a node that they ignore, so it must not declare them lost.
  const char* const ignored = "it is ignored by other nodes, for the reason logged above, and ";
  // A new member's first greeting as such may take a second.
  if (!members_since_ || (!majority() && now - *members_since_ < kSilentAfter)) return;
  watch(majority_, majority(), now,
        is_ignored_by(consensus::JoinKind::kAcceptor)
            ? ignored + ("can work with only " + heard)
            : "the majority is lost: it hears " + heard +
                  ", and nothing can be decided until more of them run",
        "there is a majority again, of " + heard);
  // Replicas greet only acceptors.
  if (node_.kind != NodeKind::kAcceptor) return;
  watch(replica_, heard_as(consensus::JoinKind::kReplica) != 0, now,
        is_ignored_by(consensus::JoinKind::kReplica)
            ? ignored + std::string("can work with no replica")
            : "the last replica is lost: no command is executed or answered until one runs",
        "there is a replica again");
}

void Peers::watch(Need& need, bool met, Clock::time_point now, const std::string& lost,
                  const std::string& found) {
  if (std::exchange(need.met, met) == met) return;
  if (!met) {
    need.lost = now - kSilentAfter;
    say(lost);
  } else if (need.lost != Clock::time_point{}) {
    say(found + ", after " + seconds_text(now - need.lost));
  }
}

std::uint32_t Peers::heard_as(consensus::JoinKind role) const {
  return static_cast<std::uint32_t>(
      std::count_if(peers_.begin(), peers_.end(), [role](const auto& each) {
        const Peer& peer = each.second;
        return peer.role == role && !peer.silent && peer.refusal.empty();
      }));
}

bool Peers::is_ignored_by(consensus::JoinKind role) const {
  return std::ranges::any_of(peers_, [role](const auto& each) {
    return each.second.role == role && !each.second.silent && !each.second.refusal.empty();
  });
}

std::uint32_t Peers::acceptors_heard() const {
  return heard_as(consensus::JoinKind::kAcceptor) + (votes_ ? 1 : 0);
}

std::optional<bool> Peers::hears(const consensus::Endpoint& endpoint) const {
  const auto found = peers_.find(endpoint);
  if (found == peers_.end()) return {};
  return !found->second.silent && found->second.refusal.empty();
}

std::map<std::string, std::uint64_t> Peers::silent() const {
  std::map<std::string, std::uint64_t> all;
  for (const auto& [place, peer] : peers_) {
    if (!peer.silent) continue;
    const auto since = std::chrono::duration_cast<std::chrono::seconds>(Clock::now() - peer.heard);
    all[dataplane::to_string(place)] = static_cast<std::uint64_t>(since.count());
  }
  return all;
}

std::vector<std::string> Peers::never_heard() const {
  std::vector<std::string> all;
  for (std::size_t i = 0; i < std::min<std::size_t>(acceptors_, members_.size()); ++i) {
    const consensus::Endpoint& acceptor = members_[i];
    if (acceptor.port == 0 || acceptor == node_.address || peers_.contains(acceptor)) continue;
    all.push_back(dataplane::to_string(acceptor));
  }
  return all;
}

bool Peers::present(const Peer& peer) const {
  return Clock::now() - peer.heard <
         std::chrono::nanoseconds(consensus::VersionHandshake::kForgottenAfter);
}

std::size_t Peers::count(bool refusing) const {
  return static_cast<std::size_t>(std::count_if(
      peers_.begin(), peers_.end(),
      [refusing](const auto& each) { return each.second.refusal.empty() != refusing; }));
}

std::uint32_t Peers::answered(bool acceptors) const {
  std::uint32_t answers = 0;
  for (const NodeConfig& each : config_.cluster.nodes) {
    const auto peer = peers_.find(each.address);
    const bool counts = acceptors ? each.kind == NodeKind::kAcceptor && !each.joins
                                  : each.kind != NodeKind::kProxy && !each.joins;
    answers += counts && peer != peers_.end() && peer->second.answered;
  }
  return answers;
}

std::string Peers::operator()(const std::string&) const {
  std::vector<RefusedPeer> all;
  const auto add = [&](const consensus::Endpoint& endpoint, const std::string& refusal) {
    const auto& nodes = config_.cluster.nodes;
    const auto node = std::ranges::find(nodes, endpoint, &NodeConfig::address);
    all.push_back({node == nodes.end() ? "" : node->name, dataplane::to_string(endpoint), refusal});
  };
  for (const auto& [place, peer] : peers_) {
    if (!peer.refusal.empty() && present(peer)) add(place, peer.refusal);
  }
  for (const auto& [place, suspicion] : suspicions_) {
    // A stranger must not be able to make a working peer look refused.
    const auto peer = peers_.find(place);
    const bool works = peer != peers_.end() && Clock::now() - peer->second.heard < kSilentAfter;
    if (!works && Clock::now() - suspicion.heard < kSilentAfter) add(place, suspicion.refusal);
  }
  return write_status(all);
}

}  // namespace annulus::tools
