#include "proxy/protocol/commands/command_errors.h"

#include <algorithm>

namespace annulus::proxy {
namespace {

/// Redis shows an argument as a C string.
std::string shown(std::string_view argument, std::size_t bytes_max = 128) {
  return std::string(argument.substr(0, std::min(argument.find('\0'), bytes_max)));
}

}  // namespace

bool is_http(std::string_view name) {
  return equals_ignoring_case(name, "POST") || equals_ignoring_case(name, "Host:");
}

std::string unknown_command_error(redis::Arguments arguments) {
  std::string list;
  for (std::size_t i = 1; i < arguments.size() && list.size() < 128; ++i) {
    list += "'" + shown(arguments[i], 128 - list.size()) + "' ";
  }
  return "ERR unknown command '" + shown(arguments[0]) + "', with args beginning with: " + list;
}

std::string unknown_subcommand_error(std::string_view container, std::string_view subcommand) {
  return "ERR unknown subcommand '" + shown(subcommand) + "'. Try " + upper_case(container) +
         " HELP.";
}

std::string arity_error(std::string_view command) {
  return "ERR wrong number of arguments for '" + std::string(command) + "' command";
}

std::string subscriber_mode_error(std::string_view command) {
  return "ERR Can't execute '" + std::string(command) +
         "': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this "
         "context";
}

std::string upper_case(std::string_view text) {
  std::string result(text);
  for (char& c : result) c = c >= 'a' && c <= 'z' ? static_cast<char>(c - 32) : c;
  return result;
}

std::string lower_case(std::string_view text) {
  std::string result(text);
  for (char& c : result) c = c >= 'A' && c <= 'Z' ? static_cast<char>(c + 32) : c;
  return result;
}

bool has_space_or_null(std::string_view text) {
  return text.find_first_of(std::string_view(" \t\n\v\f\r\0", 7)) != std::string_view::npos;
}

}  // namespace annulus::proxy
