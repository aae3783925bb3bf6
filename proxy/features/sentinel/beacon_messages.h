// The forms of MessageType::kBeacon, which differ in size.
#pragma once

#include <algorithm>
#include <array>
#include <string_view>

#include "consensus/wire/messages.h"

namespace annulus::proxy {

/// With this form, the Sentinel ports agree on a master.
struct Beacon {
  u64le epoch;   // It rises with each change of the master.
  u32le master;  // the id of a proxy
  std::uint8_t is_ready;
  std::uint8_t is_full;       // The sender can take no further client.
  std::uint8_t hears_master;  // The master itself has told the sender that it is ready.
};
static_assert(sizeof(Beacon) == 15);

/// Makes the sender known to Sentinels whose file lacks it. AnnouncedProxy explains the fields.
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

inline bool is_valid_beacon(const dataplane::Frame& frame) {
  const std::size_t bytes = frame.message.size();
  if (bytes == sizeof(Introduction)) return consensus::message<Introduction>(frame).is_valid();
  if (bytes != sizeof(Beacon)) return false;
  const auto& m = consensus::message<Beacon>(frame);
  return (m.is_ready | m.is_full | m.hears_master) <= 1;
}

}  // namespace annulus::proxy
