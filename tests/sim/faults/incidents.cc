#include "tests/sim/faults/incidents.h"

#include <algorithm>
#include <map>
#include <set>
#include <vector>

#include "services/kv/kv_codec.h"
#include "tests/sim/cluster/testbed.h"
#include "tests/sim/faults/damaged_roots.h"
#include "tests/sim/faults/old_copy.h"

namespace annulus::sim {
namespace {

using Hosts = std::vector<std::uint32_t>;

/// Several times what the checks need, whose slowest timer is HistoryCheck::kAcceptorWaits.
constexpr Nanos kIncidentLimit = 3 * kSecond;

bool contains(const Hosts& hosts, std::uint32_t host) {
  return std::ranges::find(hosts, host) != hosts.end();
}

/// A new client writes keys of its own. Returns whether each write got the right reply.
bool write_keys(Testbed& bed, std::uint32_t keys) {
  bed.restart_client(0);
  LoadClient& client = bed.client(0);
  if (!bed.run_until([&] { return client.ready(); }, kIncidentLimit)) return false;
  bed.start(0, {.keys = keys, .commands = keys, .outstanding_max = 8});
  bed.run_until([&] { return client.done(); }, kIncidentLimit);
  return client.answered() == keys;
}

/// Some nodes go back to a backup. The others return with what they had later, either before or
/// after the restored ones have ordered new commands in place of the lost ones.
class RestoreIncident {
 public:
  RestoreIncident(Rng rng, std::uint64_t world_seed)
      : rng_(rng),
        trims_(rng_.coin()),
        bed_({.clients = 1,
              .replicas = pick(rng_, {2U, 3U}),
              .log_blocks = trims_ ? 1'024U : 16'384U,
              .seed = world_seed}) {}

  std::string run() {
    const auto lost_keys = static_cast<std::uint32_t>(rng_.between(50, 900));
    if (!write_keys(bed_, static_cast<std::uint32_t>(rng_.between(1, 900)))) return "no backup";
    const std::uint32_t origin = oldest_origin();
    stop_all();
    std::map<std::uint32_t, std::shared_ptr<Platter>> backup;
    for (const std::uint32_t host : bed_.nodes()) backup[host] = bed_.platter(host)->clone();
    for (const std::uint32_t host : bed_.nodes()) bed_.start_node(host);
    if (!write_keys(bed_, lost_keys)) return "the cluster does not serve after a plain restart";
    if (oldest_origin() != origin) return "the acceptors lost the hash of the order in a restart";
    stop_all();

    choose_newer();
    for (const std::uint32_t host : bed_.nodes()) {
      if (contains(newer_, host)) continue;
      bed_.platter(host) = backup[host];
      bed_.start_node(host);
    }
    // Without a replica that was restored, nobody is left to answer.
    const auto is_newer = [&](std::uint32_t host) { return contains(newer_, host); };
    const bool serves = !std::ranges::all_of(bed_.replicas(), is_newer);
    const std::uint32_t new_keys = pick(rng_, {0U, 8U, lost_keys + 200, lost_keys + 200});
    if (serves && new_keys != 0 && !write_keys(bed_, new_keys)) return "the backup does not serve";
    // While a restored acceptor is down, one with the newer log must not complete a majority.
    const bool forked = serves && new_keys != 0 && !nothing_lost_;
    // That can be told only while its log reaches back to the end of theirs.
    const bool rolling =
        forked && !trims_ && newer_.front() < Testbed::kFirstReplica && rng_.coin();
    const std::uint32_t down = (newer_.front() + 1) % Testbed::kFirstReplica;
    if (rolling) bed_.stop_node(down);
    for (const std::uint32_t host : newer_) bed_.start_node(host);
    if (rolling) {
      bed_.run_for(2 * consensus::HistoryCheck::kAcceptorWaits);
      bed_.start_node(down);
    }
    if (serves && !write_keys(bed_, 64)) return "a client got no reply or a wrong one";
    bed_.run_until([&] { return settled(); }, kIncidentLimit);
    return verdict();
  }

 private:
  void stop_all() {
    bed_.run_for(rng_.between(1, 150) * kMillisecond);
    for (const std::uint32_t host : bed_.nodes()) bed_.stop_node(host);
  }

  /// A fork can be told only by hashes that were started before it.
  std::uint32_t oldest_origin() {
    std::set<std::uint32_t> origins;
    for (std::uint32_t host = 0; host < Testbed::kFirstReplica; ++host) {
      const consensus::OrderHistory& history =
          bed_.acceptor(host).admission().history().check().history();
      origins.insert(consensus::origin_of(history.mark().hash));
    }
    return *origins.begin();
  }

  /// Chooses the nodes that keep their files.
  void choose_newer() {
    const auto acceptor = static_cast<std::uint32_t>(rng_.below(Testbed::kFirstReplica));
    const Hosts replicas = bed_.replicas();
    const std::uint32_t replica = replicas[rng_.below(replicas.size())];
    switch (rng_.below(6)) {
      case 0:
        newer_ = replicas;
        break;
      case 1:
        newer_ = {acceptor};
        break;
      case 2:
        newer_ = {acceptor, replica};
        break;
      case 3:  // One acceptor alone goes back. The majority has lost nothing.
        newer_ = bed_.nodes();
        std::erase(newer_, acceptor);
        nothing_lost_ = true;
        break;
      default:
        newer_ = {replica};
    }
  }

  bool refused(std::uint32_t host) {
    return host < Testbed::kFirstReplica ? bed_.acceptor(host).failed()
                                         : bed_.learner(host).checks().refused();
  }

  /// Every node that still runs has been confirmed, and they all have got equally far.
  bool settled() {
    std::set<consensus::Instance> places;
    for (const std::uint32_t host : bed_.nodes()) {
      if (refused(host)) continue;
      const bool votes = host < Testbed::kFirstReplica;
      const consensus::HistoryCheck& check = votes
                                                 ? bed_.acceptor(host).admission().history().check()
                                                 : bed_.learner(host).checks().history_check();
      if (!check.confirmed() || (!votes && !bed_.holds_state(host))) return false;
      places.insert(check.history().mark().below);
    }
    return places.size() == 1;
  }

  /// How the decided values that two acceptors hold relate to each other.
  enum class Logs : std::uint8_t {
    kSame,
    kForked,  // They differ from some instance on.
    kMixed,   // They share a value after that: one has taken it from the other's branch.
  };

  Logs compare_logs(std::uint32_t one, std::uint32_t other) {
    const consensus::Acceptor& a = bed_.acceptor(one).acceptor();
    const consensus::Acceptor& b = bed_.acceptor(other).acceptor();
    Logs logs = Logs::kSame;
    for (consensus::Instance i = consensus::kFirstInstance; i < a.window().chosen_below(); ++i) {
      const consensus::InstanceWindow::Accepted x = a.window().accepted(i);
      const consensus::InstanceWindow::Accepted y = b.window().accepted(i);
      if (!x.chosen || !y.chosen) continue;
      if (*x.value != *y.value) logs = Logs::kForked;
      if (logs == Logs::kForked && *x.value == *y.value && !x.value->noop()) return Logs::kMixed;
    }
    return logs;
  }

  std::string verdict() {
    if (!settled()) return "a node was neither refused nor has it caught up";
    bed_.run_for(2 * consensus::HistoryCheck::kAskEvery);
    std::set<std::uint64_t> states;
    for (const std::uint32_t host : bed_.nodes()) {
      if (refused(host) && (nothing_lost_ || !contains(newer_, host))) {
        return "host " + std::to_string(host) + " was refused, but shares the majority's history";
      }
      if (host >= Testbed::kFirstReplica && !refused(host)) states.insert(bed_.state_hash(host));
      for (std::uint32_t other = 0; host < Testbed::kFirstReplica && other < host; ++other) {
        const Logs logs = compare_logs(host, other);
        if (logs == Logs::kMixed) return "an acceptor has taken values of the other branch";
        if (logs == Logs::kForked && !refused(host) && !refused(other)) {
          return "two acceptors have forked";
        }
      }
    }
    return states.size() > 1 ? "replicas answer from different states" : bed_.failure();
  }

  Rng rng_;
  const bool trims_;  // The logs are so short that replicas write checkpoints.
  Testbed bed_;
  Hosts newer_;
  bool nothing_lost_ = false;
};

/// Executes a write that was never ordered, as a service that is not deterministic would.
void execute_stray_write(statemachine::Service& service) {
  const std::string key = "stray";
  const statemachine::kv::KvRequest request{.op = statemachine::kv::KvOp::kPut,
                                            .key = std::as_bytes(std::span(key))};
  std::vector<std::byte> body(statemachine::kv::body_bytes(request));
  statemachine::kv::encode(request, body);
  std::vector<std::byte> memory(1'024);
  std::array<statemachine::Replies::Entry, 1> entries{};
  statemachine::Replies replies(memory, entries, 512);
  const statemachine::Command command{nullptr, body};
  service.execute({&command, 1}, replies);
  CHECK(entries[0].status == statemachine::CommandStatus::kOk);
}

/// Flips a bit of a stored value, as faulty memory would.
void flip_bit(statemachine::SegmentStore& store, std::span<const std::byte> value) {
  for (std::uint32_t i = 0; i < store.id_end(); ++i) {
    const statemachine::SegmentId id{i};
    if (!store.live(id)) continue;
    const std::span<std::byte> bytes(store.at(id), store.segment_bytes());
    const auto found = std::search(bytes.begin(), bytes.end(), value.begin(), value.end());
    if (found == bytes.end()) continue;
    *found ^= std::byte{1};
    return;
  }
  CHECK(false);
}

/// A replica may answer beside one that differs only if both have had its hash at that instance.
std::string check_dispute(Testbed& bed, std::uint32_t victim) {
  if (!bed.learner(victim).checks().disputed()) return "a replica that differs is not in dispute";
  std::map<std::uint32_t, std::uint64_t> replies;
  for (const std::uint32_t host : bed.replicas()) {
    if (bed.learner(host).checks().disputed())
      replies[host] = bed.counter(host, "node", "replies_sent");
  }
  write_keys(bed, 1);
  for (const auto& [host, before] : replies) {
    if (bed.counter(host, "node", "replies_sent") != before) {
      return "replicas that differ still answer";
    }
  }
  return bed.failure();
}

std::string run_divergence(Rng rng, std::uint64_t world_seed) {
  Testbed bed({.clients = 1,
               .replicas = pick(rng, {2U, 3U, 3U}),
               .log_blocks = pick(rng, {0U, 8'192U}),
               .audit_period = kMillisecond,
               .seed = world_seed});
  if (!write_keys(bed, 100)) return "the cluster does not serve";
  bed.run_for(10 * kMillisecond);
  const Hosts replicas = bed.replicas();
  const std::uint32_t victim = replicas[rng.below(replicas.size())];
  const bool flipped = rng.coin();
  if (flipped) {
    flip_bit(bed.service(victim).segments(), bed.client(0).value_of(rng.below(100)));
  } else {
    execute_stray_write(bed.service(victim));
  }
  // Two replicas that each match their own hash cannot outvote each other, so both stop answering.
  const bool must_stop = flipped || replicas.size() > 2;
  // It must be found under load as well as at rest.
  if (rng.coin() && !write_keys(bed, 500) && must_stop) {
    return "a client got no reply or a wrong one";
  }
  bed.run_for(100 * kMillisecond);
  for (const std::uint32_t host : replicas) {
    if (bed.learner(host).checks().diverged() != (host == victim && must_stop)) {
      return host == victim ? "a replica with a wrong state goes on, or stops without a majority"
                            : "a sound replica has stopped";
    }
    if (!flipped && bed.counter(host, "comparison", "differing") == 0) {
      return "a replica does not report the difference";
    }
  }
  if (!must_stop) return check_dispute(bed, victim);
  const std::uint64_t replies = bed.counter(victim, "node", "replies_sent");
  if (!write_keys(bed, 100)) return "the other replicas do not serve";
  if (bed.counter(victim, "node", "replies_sent") != replies) {
    return "a replica that has stopped still answers";
  }
  return bed.failure();
}

/// The logs continue from the two newest checkpoints, so one of these keeps each class.
std::string run_damage(Rng rng, std::uint64_t world_seed) {
  const std::uint32_t replicas = pick(rng, {2U, 3U, 3U});
  DamagedRoots cluster(
      replicas, pick<const char*>(rng, {"ranges", "ranges", "ondemand", "speedy", "classic"}),
      world_seed);
  const Hosts& hosts = cluster.by_age();
  const std::uint32_t damaged_ppm = pick(rng, {500'000U, 1'000'000U});
  for (std::uint32_t unit = 1; unit < cluster.root(hosts[0]).units.size(); ++unit) {
    const std::uint32_t intact = hosts[rng.below(2)];
    if (!rng.chance(damaged_ppm)) continue;
    for (const std::uint32_t host : hosts) {
      if (host != intact) cluster.damage(host, unit);
    }
  }
  cluster.cut_power();
  for (std::uint64_t crashes = rng.below(3); crashes != 0; --crashes) {
    cluster.bed().run_for(rng.between(1, 1'500) * kMillisecond);
    cluster.bed().restart_replica(hosts[rng.below(hosts.size())]);
  }
  if (std::string wrong = cluster.await_repair(15 * kSecond); !wrong.empty()) return wrong;
  return write_keys(cluster.bed(), 64) ? "" : "the cluster does not serve";
}

}  // namespace

std::string run_incident(std::uint64_t seed, std::uint64_t schedule) {
  const Incident incident = incident_of(seed);
  if (incident == Incident::kNone) return "";
  const Rng rng(Rng(seed).next() ^ 0x1c1de);
  const std::uint64_t world_seed = seed ^ schedule << 32;
  const auto named = [](const char* name, const std::string& wrong) {
    return wrong.empty() ? "" : name + wrong;
  };
  if (incident == Incident::kDamage) return named("damage: ", run_damage(rng, world_seed));
  if (incident == Incident::kOldCopy) return named("old copy: ", run_old_copy(rng, world_seed));
  if (incident == Incident::kDivergence)
    return named("divergence: ", run_divergence(rng, world_seed));
  return named("restore: ", RestoreIncident(rng, world_seed).run());
}

}  // namespace annulus::sim
