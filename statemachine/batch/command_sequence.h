// What CommandHeader::sequence means depends on the kind of command. The engine reads it through
// these accessors, so that a read is never taken for the write that has the same number.
#pragma once

#include <cstdint>

#include "dataplane/result.h"
#include "statemachine/batch.h"

namespace annulus::statemachine {

inline bool is_read(const CommandHeader& header) { return (header.flags & kReadOnly) != 0; }

constexpr unsigned kGrantShift = 48;
/// See enforced_settings.h. It is 0 unless a proxy sends the command for one of its clients.
inline std::uint16_t grant_of(const CommandHeader& header) {
  return static_cast<std::uint16_t>(header.sequence >> kGrantShift);
}
inline std::uint64_t without_grant(const CommandHeader& header) {
  return header.sequence & ((std::uint64_t{1} << kGrantShift) - 1);
}
inline std::uint64_t with_grant(std::uint64_t sequence, std::uint16_t grant) {
  return sequence | std::uint64_t{grant} << kGrantShift;
}

/// Identifies one write. The writes of a session are numbered from 1.
struct WriteName {
  std::uint64_t session = 0;
  std::uint64_t sequence = 0;
  bool operator==(const WriteName&) const = default;
};
/// The header is that of a write, or of a system command that refers to one, such as its piece.
inline WriteName write_name(const CommandHeader& write) {
  DCHECK(!is_read(write));
  return {write.session, without_grant(write)};
}

/// Where a read stands among the writes of its session. It does not identify the read: many reads
/// can have the same position.
struct ReadPosition {
  std::uint64_t session = 0;
  std::uint64_t next_write = 0;  // the sequence of the write that follows the read
};
inline ReadPosition read_position(const CommandHeader& read) {
  DCHECK(is_read(read));
  return {read.session, without_grant(read)};
}

/// A read without a session carries its client's time. This returns 0 for every other command.
inline std::uint64_t reader_time(const CommandHeader* header) {
  const bool has_time = header != nullptr && header->flags == kReadOnly && header->session == 0;
  return has_time ? without_grant(*header) : 0;
}

/// The number by which a client tells its SystemCommand::kOpenSession requests apart.
inline std::uint64_t open_request_number(const CommandHeader& request) { return request.sequence; }

}  // namespace annulus::statemachine
