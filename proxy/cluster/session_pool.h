// The sessions at the cluster that the connections of one thread share. The pool opens them, and
// replaces those that the cluster has forgotten.
#pragma once

#include <cstdint>
#include <span>
#include <string_view>
#include <vector>

#include "proxy/state/thread_state.h"
#include "statemachine/client.h"
#include "statemachine/partition_map.h"

namespace annulus::proxy {

/// The proxy reads this key when any key will do. `annulus dev` reads it too when it starts, so a
/// loading replica is asked for one key class instead of two.
constexpr std::string_view kProbeKey = "annulus:ready";

class SessionPool {
 public:
  /// Each of these sessions sends one long command at a time, so that others need not wait for it.
  static constexpr std::uint32_t kLongSessions = 8;

  struct Group {
    statemachine::SessionHandle current() const { return handles[next]; }
    void advance() { next = next + 1 == handles.size() ? 0 : next + 1; }

    std::uint32_t count;
    std::uint32_t window;
    std::uint32_t reply_bytes;  // of each reply, which the cluster keeps in case it is lost
    std::vector<statemachine::SessionHandle> handles{};
    std::uint32_t next = 0;  // the one to try first
  };

  SessionPool(ThreadState& state, statemachine::Client& client) : state_(state), client_(client) {}

  void maintain(Nanos now);
  Group& group(bool is_long) { return is_long ? long_ : ordinary_; }
  std::uint32_t in_flight_max() const {
    return ordinary_.count * ordinary_.window + long_.count * long_.window;
  }
  /// Sends a command of the proxy's own to the key-value store. Returns false if no session takes
  /// it now.
  bool submit_own(std::uint32_t place, std::uint8_t flags, std::span<const std::byte> body,
                  std::uint64_t tag, Nanos now) {
    return submit_own(place, state_.options.services.kv, flags, body, tag, now);
  }
  bool submit_own(std::uint32_t place, std::uint8_t service, std::uint8_t flags,
                  std::span<const std::byte> body, std::uint64_t tag, Nanos now);

  /// The cluster has not taken a command in time, and has answered none since.
  bool is_cluster_silent() const { return is_cluster_silent_; }
  void set_cluster_silent(bool is_silent) { is_cluster_silent_ = is_silent; }

 private:
  void refill(Group& group, Nanos now);

  ThreadState& state_;
  statemachine::Client& client_;
  Group ordinary_{state_.options.sessions, state_.options.session_window, 64};
  Group long_{.count = kLongSessions, .window = 8, .reply_bytes = 16'384};
  bool is_cluster_silent_ = false;
};

}  // namespace annulus::proxy
