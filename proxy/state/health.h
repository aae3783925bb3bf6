// Whether a proxy should be given clients, and if not, why.
#pragma once

#include <cstdint>
#include <string_view>

namespace annulus::proxy {

/// A proxy has the latest of these values that any of its threads has.
enum class Health : std::uint8_t {
  kReady,
  kStarting,
  kStalled,
  kCutOff,
  kStopping,
};

/// Returns the state's name in INFO.
constexpr std::string_view name_of(Health health) {
  constexpr std::string_view kNames[] = {"ready", "starting", "stalled", "cut_off", "stopping"};
  return kNames[static_cast<std::size_t>(health)];
}

/// Returns what follows "the proxy" in a message.
constexpr std::string_view explain(Health health) {
  constexpr std::string_view kTexts[] = {
      "is ready",
      "has had no answer from the cluster yet",
      "cannot get commands ordered: the coordinator does not propose them; see whether a "
      "disk hangs or a log has no space, as `annulus cluster status` tells",
      "cannot get commands ordered: the coordinator or a majority of the acceptors does not "
      "answer; see that they run, and that the proxy reaches them",
      "is stopping; connect to another one",
  };
  return kTexts[static_cast<std::size_t>(health)];
}

}  // namespace annulus::proxy
