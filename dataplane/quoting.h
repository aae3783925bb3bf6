// Makes text that somebody else has chosen safe to print: as a word of a command that a person
// pastes into a shell, or as part of a line in a log or on a terminal.
#pragma once

#include <cstddef>
#include <string>
#include <string_view>

namespace annulus {

/// Returns one word from which a POSIX shell gets `text` back. It has quotes only if it needs them.
std::string shell_word(std::string_view text);
/// Returns shell_word() of a path that no program takes for an option, nor rsync for a host.
std::string shell_path(std::string_view path);

/// Returns text that stays on one line and cannot control a terminal. It writes control characters
/// and bytes that are not valid UTF-8 as \xNN, so a second call changes nothing. If `text` has more
/// than `bytes_max` bytes, "..." replaces the rest.
std::string log_text(std::string_view text, std::size_t bytes_max = std::string_view::npos);

}  // namespace annulus
