// Lays out the lines and tables of `annulus top` and `annulus trace`.
#pragma once

#include <cstddef>
#include <string>
#include <vector>

namespace annulus::tools {

constexpr std::size_t kTopColumns = 80;

using Screen = std::vector<std::string>;

/// Adds a line, and continues it with an indent if it is too long.
void add_wrapped(Screen& screen, std::string text);
/// The first row is the heading, and the first `text_columns` are aligned to the left.
void add_table(Screen& screen, std::size_t text_columns, const std::vector<Screen>& rows);

}  // namespace annulus::tools
