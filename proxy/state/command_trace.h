// What the proxy remembers of a command until it is answered, for the statistics and the slow log.
// Every command pays for it, so it fills one cache line and keeps only the first argument.
#pragma once

#include <algorithm>
#include <cstdint>
#include <cstring>
#include <span>
#include <string_view>

#include "dataplane/clock.h"
#include "proxy/protocol/commands/command_table.h"

namespace annulus::proxy {

struct alignas(64) CommandTrace {
  static constexpr std::size_t kKeptBytesMax = 40;

  void begin(const CommandInfo& its_command, std::span<const std::string_view> arguments,
             Nanos now) {
    command = &its_command;
    began_at = now;
    argument_count = static_cast<std::uint32_t>(arguments.size());
    if (arguments.size() < 2) return;
    first_bytes = static_cast<std::uint32_t>(arguments[1].size());
    std::memcpy(first, arguments[1].data(), std::min(arguments[1].size(), kKeptBytesMax));
  }

  const CommandInfo* command = nullptr;  // null while no command is traced
  Nanos began_at = 0;
  std::uint32_t argument_count = 0;  // including the name
  std::uint32_t first_bytes = 0;     // the whole length of the first argument after the name
  char first[kKeptBytesMax];
};
static_assert(sizeof(CommandTrace) == 64);

}  // namespace annulus::proxy
