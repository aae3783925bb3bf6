// For tests of services whose key classes have owners: executes a stream of commands as several
// workers would, on threads or interleaved at random. Answers and state are to be those of
// ServiceHarness, which executes one command after another.
#pragma once

#include <algorithm>
#include <cstdint>
#include <memory>
#include <random>
#include <span>
#include <string>
#include <thread>
#include <utility>
#include <vector>

#include "statemachine/owned_service.h"
#include "statemachine/service_harness.h"

namespace annulus::statemachine {

class OwnedHarness {
 public:
  enum class Mode : std::uint8_t {
    kInterleaved,  // on this thread: whose turn it is follows from the seed
    kThreads,      // one an owner
  };

  OwnedHarness(OwnedService& service, std::uint32_t owners, Mode mode, std::uint64_t seed)
      : service_(service), mode_(mode), random_(seed), owned_(owners), harnesses_(owners) {
    service.set_owners(owners);
  }

  /// Later commands are executed under this version of the service; see Replies::version().
  void set_version(std::uint16_t version) {
    for (ServiceHarness& harness : harnesses_) harness.set_version(version);
  }

  /// Commands that touch one owner's classes, and for which there is room, run beside others; each
  /// of the rest runs alone, once all before it are done.
  std::vector<Answer> run_all(const std::vector<std::string>& bodies) {
    return run_all(bodies, std::vector<std::uint32_t>(bodies.size(), 1));
  }
  /// The same with transactions: `sizes` says how many of the commands belong together each time.
  std::vector<Answer> run_all(const std::vector<std::string>& bodies,
                              const std::vector<std::uint32_t>& sizes) {
    std::vector<Answer> answers(bodies.size());
    const std::vector<Route> routes = routes_of(bodies);
    move_owners(routes);
    std::uint64_t room = service_.room();
    std::uint32_t next = 0;
    for (const std::uint32_t size : sizes) {
      const std::uint32_t first = next;
      next += size;
      const Route route = join(std::span{routes}.subspan(first, size));
      const std::uint32_t owner = owner_of(route.first_class);
      if (owner == owner_of(route.last_class) && route.growth <= room) {
        room -= route.growth;
        for (std::uint32_t i = first; i < next; ++i) owned_[owner].push_back(i);
        continue;
      }
      execute_owned(bodies, answers);
      for (std::uint32_t i = first; i < next; ++i) {
        answers[i] = harnesses_[0].run(service_, bodies[i]);
      }
      room = service_.room();
      alone_ += size;
    }
    execute_owned(bodies, answers);
    return answers;
  }
  /// Executes those of `bodies` that have an inverse, and then takes them back. Returns what is not
  /// as it was before, or "" if all is. The service must have room for the commands.
  std::string inverse_fault(const std::vector<std::string>& bodies) {
    const std::vector<ContentHash> hashes = kept_hashes();
    const std::uint64_t room = service_.room();
    const std::vector<Route> routes = routes_of(bodies);
    move_owners(routes);
    std::vector<std::pair<std::uint32_t, std::vector<std::byte>>> inverses;  // with their owners
    for (std::size_t i = 0; i < bodies.size(); ++i) {
      const std::uint32_t owner = owner_of(routes[i].first_class);
      std::vector<std::byte> inverse;
      if (service_.make_inverse(owner, {nullptr, std::as_bytes(std::span{bodies[i]})}, inverse)) {
        harnesses_[owner].run_owned(service_, owner, {bodies[i]});
        inverses.emplace_back(owner, std::move(inverse));
      } else if (!inverse.empty()) {
        return "make_inverse() declined command " + std::to_string(i + 1) + ", but appended bytes";
      }
    }
    inverted_ += inverses.size();
    for (; !inverses.empty(); inverses.pop_back()) {
      service_.apply_inverse(inverses.back().first, inverses.back().second);
    }
    if (kept_hashes() != hashes) return "the inverses did not restore the hashes";
    if (!hashes_agree(service_)) return "the inverses did not restore the segments";
    return service_.room() == room ? "" : "the inverses did not restore room()";
  }
  /// How many commands inverse_fault() has taken back.
  std::uint64_t inverted() const { return inverted_; }
  /// Commands that ran alone, ever.
  std::uint64_t alone() const { return alone_; }

 private:
  static constexpr std::uint32_t kRunMax = 50;

  std::vector<Route> routes_of(const std::vector<std::string>& bodies) const {
    std::vector<Command> commands(bodies.size());
    std::vector<Route> routes(bodies.size());
    for (std::size_t i = 0; i < bodies.size(); ++i) {
      commands[i] = {nullptr, std::as_bytes(std::span{bodies[i]})};
    }
    service_.route(commands, routes);
    return routes;
  }

  std::vector<ContentHash> kept_hashes() const {
    std::vector<ContentHash> hashes(service_.key_classes());
    service_.hashes(hashes);
    return hashes;
  }

  static Route join(std::span<const Route> routes) {
    Route all = routes[0];
    for (const Route& route : routes.subspan(1)) {
      all.first_class = std::min(all.first_class, route.first_class);
      all.last_class = std::max(all.last_class, route.last_class);
      all.growth += route.growth;
    }
    return all;
  }

  /// Each owner gets a stretch of classes, with about as many of the commands as others get.
  void move_owners(const std::vector<Route>& routes) {
    ends_.clear();
    for (std::size_t i = 1; i < owned_.size(); ++i) {
      ends_.push_back(routes[random_() % routes.size()].first_class);
    }
    std::sort(ends_.begin(), ends_.end());
  }
  std::uint32_t owner_of(std::uint32_t key_class) const {
    return static_cast<std::uint32_t>(std::upper_bound(ends_.begin(), ends_.end(), key_class) -
                                      ends_.begin());
  }

  /// What each owner was given, in order.
  void execute_owned(const std::vector<std::string>& bodies, std::vector<Answer>& answers) {
    const auto execute = [&](std::uint32_t owner, std::size_t first, std::size_t count) {
      const std::span indices = std::span{owned_[owner]}.subspan(first, count);
      std::vector<std::string> run;
      for (const std::uint32_t i : indices) run.push_back(bodies[i]);
      const std::vector<Answer> some = harnesses_[owner].run_owned(service_, owner, run);
      for (std::size_t i = 0; i < count; ++i) answers[indices[i]] = some[i];
    };
    const auto execute_all = [&](std::uint32_t owner) {
      const std::size_t all = owned_[owner].size();
      for (std::size_t next = 0; next < all; next += kRunMax) {
        execute(owner, next, std::min<std::size_t>(all - next, kRunMax));
      }
    };
    if (mode_ == Mode::kThreads) {
      std::vector<std::thread> threads;
      for (std::uint32_t owner = 0; owner < owned_.size(); ++owner) {
        if (!owned_[owner].empty()) threads.emplace_back(execute_all, owner);
      }
      for (std::thread& thread : threads) thread.join();
    } else {
      interleave(execute);
    }
    for (std::vector<std::uint32_t>& owned : owned_) owned.clear();
  }
  template <typename Execute>
  void interleave(Execute&& execute) {
    std::vector<std::size_t> next(owned_.size());
    std::vector<std::uint32_t> busy;
    for (std::uint32_t owner = 0; owner < owned_.size(); ++owner) {
      if (!owned_[owner].empty()) busy.push_back(owner);
    }
    while (!busy.empty()) {
      const std::size_t chosen = random_() % busy.size();
      const std::uint32_t owner = busy[chosen];
      const std::size_t left = owned_[owner].size() - next[owner];
      const std::size_t count = std::min<std::size_t>(left, 1 + random_() % kRunMax);
      execute(owner, next[owner], count);
      next[owner] += count;
      if (count == left) busy.erase(busy.begin() + static_cast<std::ptrdiff_t>(chosen));
    }
  }

  OwnedService& service_;
  const Mode mode_;
  std::mt19937_64 random_;
  std::vector<std::uint32_t> ends_;                // by owner but the last: the first class beyond
  std::vector<std::vector<std::uint32_t>> owned_;  // by owner: commands that it is to execute
  std::vector<ServiceHarness> harnesses_;          // by owner
  std::uint64_t alone_ = 0;
  std::uint64_t inverted_ = 0;
};

}  // namespace annulus::statemachine
