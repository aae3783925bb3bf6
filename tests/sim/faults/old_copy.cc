#include "tests/sim/faults/old_copy.h"

#include <algorithm>
#include <array>
#include <vector>

namespace annulus::sim {
namespace {

class OldCopyIncident {
 public:
  OldCopyIncident(Rng rng, std::uint64_t world_seed)
      : rng_(rng),
        bed_({.clients = 1, .log_blocks = pick(rng_, {1'024U, 16'384U}), .seed = world_seed}) {}

  std::string run() {
    if (!write(kLimit)) return "a new cluster does not serve";
    const bool is_long = rng_.chance(300'000);
    const auto copied =
        is_long ? coordinator() : static_cast<std::uint32_t>(rng_.below(kAcceptors));
    std::uint32_t lagging = (copied + (rng_.coin() ? 1 : 2)) % kAcceptors;
    if (is_long) propose_in_vain(copied);
    stop(copied);
    const std::shared_ptr<Platter> copy = bed_.platter(copied)->clone();
    if (is_long) {
      // Another Phase 1 would find the undecided values, so the new coordinator has to stay.
      if (!write(kLimit)) return "two acceptors do not elect a coordinator";
      lagging = kAcceptors - copied - coordinator();
    }
    const std::uint32_t newest = kAcceptors - copied - lagging;
    start(copied);
    if (rng_.coin() && !write(kLimit)) return "the cluster does not serve after a restart";
    stop(lagging);
    if (!write(kLimit)) return "two acceptors do not serve";
    const consensus::Ballot forgotten = bed_.acceptor(coordinator()).acceptor().promised();
    for (const std::uint32_t host : bed_.nodes()) {
      if (host != lagging) stop(host);
    }

    bed_.platter(copied) = copy;
    bed_.move_to_new_file(copied);
    if (rng_.chance(300'000)) bed_.move_to_new_file(lagging);
    if (is_long || rng_.chance(300'000)) bed_.move_to_new_file(newest);
    bed_.set_loss(pick(rng_, {0U, 0U, 20'000U}));
    for (const std::uint32_t host : bed_.nodes()) {
      if (host != newest) start(host);
    }
    write(rng_.between(1, 4'000) * kMillisecond);
    if (rng_.coin()) restart(copied);
    start(newest);
    const auto has_forgotten = [&] {
      const consensus::AcceptorNode& node = bed_.acceptor(copied);
      return !node.copy_check().waits() && node.acceptor().promised() < forgotten;
    };
    if (bed_.run_until(has_forgotten, rng_.between(0, 1'000) * kMillisecond)) {
      return "the copy votes, but has forgotten a promise";
    }
    if (rng_.coin()) restart(static_cast<std::uint32_t>(rng_.below(kAcceptors)));
    bed_.set_loss(0);
    return check_end(rng_.coin() ? newest : lagging);
  }

 private:
  static constexpr std::uint32_t kAcceptors = Testbed::kFirstReplica;
  static constexpr Nanos kLimit = 5 * kSecond;

  std::string check_end(std::uint32_t lost) {
    const auto all_vote = [this] {
      return bed_.acceptor(0).settled() && bed_.acceptor(1).settled() && bed_.acceptor(2).settled();
    };
    if (!has_all_writes()) return "an acknowledged write cannot be read";
    if (!bed_.run_until(all_vote, kLimit)) return "all acceptors run, but one does not vote";
    for (const std::uint32_t host : bed_.nodes()) {
      if (host < kAcceptors ? bed_.acceptor(host).failed()
                            : bed_.learner(host).checks().refused()) {
        return "the order has forked, and a node is refused";
      }
    }
    stop(lost);
    if (!write(kLimit)) return "the copy and one other acceptor do not serve";
    return has_all_writes() ? bed_.failure() : "an acknowledged write is lost with one acceptor";
  }

  /// Returns the running acceptor that has decided the last write.
  std::uint32_t coordinator() const {
    std::uint32_t found = 0;
    consensus::Ballot highest = consensus::kNoBallot;
    for (std::uint32_t host = 0; host < kAcceptors; ++host) {
      if (!is_running_[host]) continue;
      const consensus::Term& term = bed_.acceptor(host).coordinator().term();
      if (!term.active() || term.ballot < highest) continue;
      highest = term.ballot;
      found = host;
    }
    return found;
  }

  /// Lets the coordinator accept many values that no other acceptor hears of.
  void propose_in_vain(std::uint32_t host) {
    constexpr std::uint32_t kCommands = 400;
    bed_.restart_client(0);
    if (!bed_.run_until([this] { return bed_.client(0).ready(); }, kLimit)) return;
    for (std::uint32_t other = 0; other < kAcceptors; ++other) {
      if (other != host) bed_.cut(host, other);
    }
    bed_.start(0,
               {.value_bytes = 8, .keys = kCommands, .commands = kCommands, .per_second = 20'000});
    bed_.run_for(20 * kMillisecond);
    bed_.crash(host);
    bed_.mend_cuts();
  }

  void stop(std::uint32_t host) {
    bed_.stop_node(host);
    if (host < kAcceptors) is_running_[host] = false;
  }
  void start(std::uint32_t host) {
    bed_.start_node(host);
    if (host < kAcceptors) is_running_[host] = true;
  }
  void restart(std::uint32_t host) {
    stop(host);
    start(host);
  }

  /// Returns whether all keys were written. They go one at a time, so the first ones are those that
  /// were acknowledged.
  bool write(Nanos limit) {
    const std::uint32_t keys = pick(rng_, {1U, 8U, 100U});
    Load load{.keys = keys, .commands = keys, .outstanding_max = 1};
    load.commands = execute(load, limit);
    load.owner = bed_.client(0).owner();
    if (load.commands != 0) acknowledged_.push_back(load);
    return load.commands == keys;
  }

  bool has_all_writes() {
    return std::ranges::all_of(acknowledged_, [this](Load load) {
      load.reads = true;
      return execute(load, kLimit) == load.commands;
    });
  }

  /// Returns how many commands of a new client got the right reply.
  std::uint64_t execute(Load load, Nanos limit) {
    bed_.restart_client(0);
    LoadClient& client = bed_.client(0);
    if (!bed_.run_until([&] { return client.ready(); }, limit)) return 0;
    load.deadline = 2 * kLimit;
    bed_.start(0, load);
    bed_.run_until([&] { return client.done(); }, limit);
    return client.answered();
  }

  Rng rng_;
  Testbed bed_;
  std::array<bool, kAcceptors> is_running_{true, true, true};
  std::vector<Load> acknowledged_;
};

}  // namespace

std::string run_old_copy(Rng rng, std::uint64_t world_seed) {
  return OldCopyIncident(rng, world_seed).run();
}

}  // namespace annulus::sim
