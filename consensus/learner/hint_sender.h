// The replica's side of hints (hint_messages.h): it keeps the listeners, tells the workers what
// these want, and sends each of them the topics that were raised. The network stage owns it.
#pragma once

#include <array>
#include <cstdint>
#include <vector>

#include "consensus/effects.h"
#include "consensus/learner/hint_board.h"
#include "dataplane/counters.h"

namespace annulus::consensus {

enum class HintCounter : std::uint8_t {
  kListeners,  // now
  kListenersRefused,
  kTopicsSent,
  kCount,
};

class HintSender {
 public:
  static constexpr std::uint32_t kListenersMax = 256;

  explicit HintSender(HintBoard& board);

  void on_listen(const Endpoint& from, const Listen& listen, Nanos now);
  bool has_listeners() const { return !listeners_.empty(); }
  /// Sends what the workers have raised. Returns false if `effects` had no room for all of it.
  bool send(Effects& effects);
  /// Forgets silent listeners. Returns when to be called again.
  Nanos tick(Nanos now);

  const dataplane::Counters<HintCounter>& counters() const { return counters_; }

 private:
  struct Listener {
    Endpoint endpoint;
    std::uint64_t epoch = 0;
    Nanos heard_at = 0;
    std::uint32_t sequence = 0;
    std::uint32_t unsent_count = 0;
    TopicFilter filter;
    std::array<u64le, Hints::kTopicsMax> unsent{};
  };

  void add(Listener& listener, std::uint64_t topic);
  bool flush(Effects& effects);
  void publish_filters();

  HintBoard& board_;
  std::vector<Listener> listeners_;
  std::uint32_t most_unsent_ = 0;  // of any listener
  Nanos check_leases_at_ = kNever;
  dataplane::Counters<HintCounter> counters_;
};

}  // namespace annulus::consensus
