#include "statemachine/quoted_arguments.h"

namespace annulus::statemachine {

std::string quote_arguments(std::span<const std::string_view> arguments) {
  std::string command;
  for (const std::string_view argument : arguments) {
    if (!command.empty()) command += ' ';
    if (!argument.empty() && argument[0] != '"' && argument.find(' ') == std::string_view::npos) {
      command += argument;
      continue;
    }
    command += '"';
    for (const char each : argument) {
      if (each == '"') command += '"';
      command += each;
    }
    command += '"';
  }
  return command;
}

/// Recovery executes old commands again, so the result for given bytes must never change.
std::vector<std::string> unquote_arguments(std::string_view command) {
  const auto skip = [&command](char wanted) {
    const bool is_next = command.starts_with(wanted);
    if (is_next) command.remove_prefix(1);
    return is_next;
  };
  const auto take_until = [&](char end) {
    const std::string_view taken = command.substr(0, command.find(end));
    command.remove_prefix(taken.size());
    skip(end);
    return taken;
  };
  std::vector<std::string> arguments;
  while (!command.empty()) {
    if (skip('"')) {
      std::string& argument = arguments.emplace_back(take_until('"'));
      while (skip('"')) argument.append(1, '"').append(take_until('"'));
    } else if (!skip(' ')) {
      arguments.emplace_back(take_until(' '));
    }
  }
  return arguments;
}

}  // namespace annulus::statemachine
