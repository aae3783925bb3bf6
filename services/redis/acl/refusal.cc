#include "services/redis/acl/refusal.h"

namespace annulus::statemachine::kv::redis::acl {
namespace {

/// The head of a note has the mark, the reason, and the length of the object.
constexpr std::size_t kNoteHeadBytes = 3;
constexpr std::size_t kNotedBytesMax = 255;

}  // namespace

std::string error_of(const Refusal& refusal, bool is_in_script) {
  const std::string begin = is_in_script ? "ERR The user executing the script can't "
                                         : "NOPERM this user has no permissions to ";
  switch (refusal.reason) {
    case Refusal::Reason::kCommand:
      return begin + (is_in_script ? "run this command or subcommand"
                                   : "run the '" + std::string(refusal.object) + "' command");
    case Refusal::Reason::kKey:
      return begin + (is_in_script
                          ? "access at least one of the keys mentioned in the command arguments"
                          : "access one of the keys used as arguments");
    case Refusal::Reason::kChannel:
      return begin + (is_in_script ? "publish to the channel mentioned in the command"
                                   : "access one of the channels used as arguments");
    case Refusal::Reason::kTooCostly:
      return "ERR the command has too many or too long keys or channels to compare them with all "
             "patterns of this user; name fewer at a time, or give the user fewer patterns";
    default:
      return std::string(refusal.reason == Refusal::Reason::kSortBy ? "ERR BY" : "ERR GET") +
             " option of SORT denied due to insufficient ACL permissions.";
  }
}

std::string encode_note(const Refusal& refusal) {
  const std::string_view object = refusal.object.substr(0, kNotedBytesMax);
  return std::string{kNoteMark, static_cast<char>(refusal.reason), static_cast<char>(object.size())}
      .append(object);
}

std::optional<Refusal> take_note(std::string_view& reply) {
  if (reply.size() < kNoteHeadBytes || reply[0] != kNoteMark) return std::nullopt;
  const Refusal refusal{static_cast<Refusal::Reason>(reply[1]),
                        reply.substr(kNoteHeadBytes, static_cast<std::uint8_t>(reply[2]))};
  reply.remove_prefix(kNoteHeadBytes + refusal.object.size());
  return refusal;
}

}  // namespace annulus::statemachine::kv::redis::acl
