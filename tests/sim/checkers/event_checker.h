// Executes the decided writes on the model, and compares the keyspace events that it expects with
// those in a HubLog. The model does not choose what is evicted, so this class learns the victims
// from the events, checks that each was allowed, and notes them for the check of linearizability.
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <vector>

#include "services/kv/eviction/eviction_protocol.h"
#include "tests/sim/checkers/hub_log.h"

namespace annulus::sim {

class EventChecker {
 public:
  using Counts = std::map<std::string, std::uint64_t>;

  /// All arguments outlive it. It adds to `counts` by the names of rare_paths.h.
  EventChecker(const Replay& replay, const HubLog& log, Failure& failure, Counts& counts);

  /// Returns the replay's order, with the evicted keys.
  std::vector<Placed> run();

 private:
  /// What the events have said about a key so far.
  struct KeyState {
    bool exists = false;
    bool owes_expired = false;   // It has expired, which no event has said yet.
    bool owes_hexpired = false;  // Some of its fields have expired since its last event.
    bool is_emptied = false;     // It has expired because all of its fields have.
    std::string last_event;
    Nanos set_at = 0;  // If it has a value that no key had before, that write was invoked then.
  };

  void check_write(const Operation& write, Placed& place);
  void check_tick(const Operation& tick, const Placed& place);
  void expect(const Event& event, const Operation& write);
  bool take_expiry();
  void take_overdraft(const Operation& write, Placed& place);
  void take_victims(const Operation& eviction, Placed& place);
  void evict(const std::string& key, const Operation& write, Placed& place);
  Nanos surveyed_at(const Operation& eviction, Bytes victims) const;
  /// The next message of the current instance. Its key is empty if there is none.
  Event next() const;
  bool is_next_in_keyevent_channel() const;

  const Replay& replay_;
  const HubLog& log_;
  Failure& failure_;
  Counts& counts_;
  Model model_;
  Events expected_;  // of the current write
  bool is_native_write_ = false;
  statemachine::kv::EvictionRule rule_;
  std::map<std::string, KeyState> keys_;
  /// What the events of the current instance show of the sweep of each key class, in removals.
  std::map<std::uint32_t, std::uint32_t> swept_;
  std::size_t next_ = 0;
  std::size_t end_ = 0;  // of the messages of the current instance
};

}  // namespace annulus::sim
