// Blocking system calls on files, with what some file systems need beyond a single call.
#pragma once

#include <cerrno>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <span>
#include <string>

namespace annulus::recovery {

/// Network and user-space file systems return these errors although nothing is wrong with the disk.
constexpr bool is_transient_error(std::int64_t error) { return error == EINTR || error == EAGAIN; }

/// Repeats a system call while it fails with a transient error, for about ten seconds at most.
/// Returns its last result, and leaves its errno.
std::int64_t retry_transient(const std::function<std::int64_t()>& call);

/// These return false and set errno if they fail.
bool write_fully(int file, std::span<const std::byte> bytes, std::uint64_t offset);
/// Use these only for directories and with O_DIRECT. Linux reports a failure to write cached pages
/// only once, so a second sync would pass them off as durable.
bool fsync_retrying(int file);
bool fdatasync_retrying(int file);

/// A number that a file keeps when it is renamed and when its machine restarts, and that a copy of
/// it does not have. It is 0 if the file cannot be opened.
std::uint64_t file_identity(const std::string& path);

/// Whether the file is on btrfs and takes new space whenever it is overwritten.
bool is_copy_on_write(int file);
/// Turns that off if it can. The file must be empty.
void disable_copy_on_write(int file);

}  // namespace annulus::recovery
