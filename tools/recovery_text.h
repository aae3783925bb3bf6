// What a replica that recovers has still to do, in the words of its log, the status and `top`.
#pragma once

#include <cstdint>
#include <string>

namespace annulus::tools {

/// `figure(stage, name)` is a counter of the replica. `seconds_left` is 0 if that is not known.
template <typename Figure>
std::string recovery_text(const Figure& figure, std::uint64_t seconds_left) {
  const auto of = [&](const char* name) {
    return static_cast<std::uint64_t>(figure("worker", name));
  };
  const bool fetches = figure("state_receiver", "installed") != 0;
  std::string text = fetches ? "fetches " : "reads back ";
  text += std::to_string(of("classes_missing")) + " key classes (" +
          std::to_string(of("bytes_missing") >> 20) + " MiB)";
  if (of("old_commands") != 0) text += " and " + std::to_string(of("old_commands")) + " commands";
  text += ", " + std::to_string(of("commands_waiting")) + " commands wait";
  return seconds_left == 0 ? text : text + ", about " + std::to_string(seconds_left) + " s left";
}

}  // namespace annulus::tools
