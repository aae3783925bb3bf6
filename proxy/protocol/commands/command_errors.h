// Redis's answers to a command that is not executed, for both the Redis port and the Sentinel port.
#pragma once

#include <string>
#include <string_view>

#include "proxy/protocol/commands/command_table.h"

namespace annulus::proxy {

constexpr std::string_view kAuthenticationRequired = "NOAUTH Authentication required.";

/// Returns whether a command's name is a line of an HTTP request. Any web page can make a browser
/// post to a port, with commands as the lines of the body.
bool is_http(std::string_view name);

std::string unknown_command_error(redis::Arguments arguments);
std::string unknown_subcommand_error(std::string_view container, std::string_view subcommand);
std::string arity_error(std::string_view command);
std::string subscriber_mode_error(std::string_view command);

std::string upper_case(std::string_view text);
std::string lower_case(std::string_view text);
bool has_space_or_null(std::string_view text);

}  // namespace annulus::proxy
