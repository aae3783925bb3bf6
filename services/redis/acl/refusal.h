// Why a user may not run a command. A replica reports a script's first refusal to the proxy, for
// ACL LOG, in a note before the script's reply.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

namespace annulus::statemachine::kv::redis::acl {

struct Refusal {
  /// If several selectors refuse a command, the highest reason is reported. The numbers are sent.
  enum class Reason : std::uint8_t { kCommand, kKey, kChannel, kSortBy, kSortGet, kTooCostly };

  Reason reason{};
  std::string_view object;  // the name of the command, the key or the channel
};

/// Returns the error for a command that a client has sent, or that its script has called.
std::string error_of(const Refusal& refusal, bool is_in_script);

/// No reply begins with this byte.
constexpr char kNoteMark = '!';
std::string encode_note(const Refusal& refusal);
/// Takes the note off the front of a reply, if it has one. The result refers to the reply.
std::optional<Refusal> take_note(std::string_view& reply);

}  // namespace annulus::statemachine::kv::redis::acl
