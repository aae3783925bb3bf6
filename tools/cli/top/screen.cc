#include "tools/cli/top/screen.h"

#include <algorithm>
#include <numeric>

namespace annulus::tools {

void add_wrapped(Screen& screen, std::string text) {
  const std::string indent = "  ";
  while (text.size() > kTopColumns) {
    const std::size_t space = text.rfind(' ', kTopColumns);
    const bool has_space = space != std::string::npos && space > indent.size();
    screen.push_back(text.substr(0, has_space ? space : kTopColumns));
    text = indent + text.substr(has_space ? space + 1 : kTopColumns);
  }
  screen.push_back(std::move(text));
}

void add_table(Screen& screen, std::size_t text_columns, const std::vector<Screen>& rows) {
  if (rows.size() == 1) return;
  std::vector<std::size_t> widths(rows.front().size());
  for (const Screen& row : rows) {
    for (std::size_t i = 0; i < row.size(); ++i) widths[i] = std::max(widths[i], row[i].size());
  }
  // The longest names lose their middle, since they mostly differ at their ends.
  while (std::accumulate(widths.begin(), widths.end(), 2 * widths.size() - 2) > kTopColumns) {
    --*std::ranges::max_element(widths);
  }
  screen.emplace_back();
  for (const Screen& row : rows) {
    std::string text;
    for (std::size_t i = 0; i < row.size(); ++i) {
      std::string cell = row[i];
      if (cell.size() > widths[i]) cell.replace(widths[i] / 2, cell.size() - widths[i] + 1, "~");
      cell.insert(i < text_columns ? cell.size() : 0, widths[i] - cell.size(), ' ');
      text += (i == 0 ? "" : "  ") + cell;
    }
    screen.push_back(text.substr(0, text.find_last_not_of(' ') + 1));
  }
}

}  // namespace annulus::tools
