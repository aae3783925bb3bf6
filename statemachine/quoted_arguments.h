// A format for commands whose arguments may have any bytes: `push "my queue" job`. Spaces separate
// the arguments. One that is empty, has a space or begins with a quote stands in double quotes, and
// its own quotes are doubled. SERVICE.CALL sends this if ServiceMaker::quotes_arguments is set.
#pragma once

#include <initializer_list>
#include <span>
#include <string>
#include <string_view>
#include <vector>

namespace annulus::statemachine {

std::string quote_arguments(std::span<const std::string_view> arguments);
inline std::string quote_arguments(std::initializer_list<std::string_view> arguments) {
  return quote_arguments(std::span(arguments.begin(), arguments.size()));
}

/// Reverses quote_arguments(). It accepts any bytes, and the end of the command closes a quote.
std::vector<std::string> unquote_arguments(std::string_view command);

}  // namespace annulus::statemachine
