// What a replica that recovers has still to do, in the words of its log, the status and `top`.
#pragma once

#include <cstdint>
#include <string>

namespace annulus::tools {

/// `figure(stage, name)` is a counter of the replica.
template <typename Figure>
std::string recovery_text(const Figure& figure) {
  const auto of = [&](const char* name) {
    return static_cast<std::uint64_t>(figure("worker", name));
  };
  const bool fetches = figure("order", "recovering") != 0 && of("old_commands") == 0;
  std::string text = fetches ? "fetches " : "reads back ";
  text += std::to_string(of("classes_missing")) + " key classes (" +
          std::to_string(of("bytes_missing") >> 20) + " MiB)";
  if (of("old_commands") != 0) text += " and " + std::to_string(of("old_commands")) + " commands";
  return text + ", " + std::to_string(of("commands_waiting")) + " commands wait";
}

}  // namespace annulus::tools
