// The third form of MessageType::kBeacon. A proxy sends it to each peer that it does not hear, so
// that Sentinels whose file does not list the sender learn of it. Like a LongBeacon it needs no
// feature level, because a proxy that does not know it drops it.
#pragma once

#include <algorithm>
#include <array>
#include <string_view>

#include "dataplane/wire_int.h"

namespace annulus::consensus {

/// proxy::AnnouncedProxy explains the fields.
struct Introduction {
  std::string_view host_text() const { return {host.begin(), std::ranges::find(host, '\0')}; }
  /// The host goes into lines of text that are separated by spaces.
  bool is_valid() const {
    const std::string_view text = host_text();
    return redis_port != 0 && sentinel_port != 0 && !text.empty() &&
           std::ranges::all_of(text, [](char c) { return c > ' ' && c <= '~'; }) &&
           std::ranges::count(host, '\0') == std::ssize(host) - std::ssize(text);
  }

  u16le redis_port;
  u16le sentinel_port;
  u32le probe_address;
  u16le acceptor_port;
  std::array<char, 254> host;  // It is padded with zeros.
};
static_assert(sizeof(Introduction) == 264);

}  // namespace annulus::consensus
