#include "perf/bench/experiments/papers_page.h"

#include <algorithm>
#include <array>
#include <cmath>
#include <cstdio>

#include "perf/bench/html.h"

namespace annulus::bench {
namespace {

using PaperCells = std::array<std::string, 5>;

std::string paper_number(double number) {
  std::array<char, 32> text{};
  const int decimals = std::abs(number) >= 100 ? 0 : std::abs(number) >= 10 ? 1 : 2;
  std::snprintf(text.data(), text.size(), "%.*f", decimals, number);
  return text.data();
}

/// The first one has the headings.
std::vector<PaperCells> paper_cells(const std::vector<PaperSection>& sections) {
  std::vector<PaperCells> lines{{"result", "paper", "ours", "spread", "how"}};
  for (const PaperSection& section : sections) {
    for (const auto& [what, paper, ours, is_emulated] : section.rows) {
      lines.push_back({what, paper, paper_number(ours.median),
                       paper_number(ours.least) + " to " + paper_number(ours.most),
                       is_emulated ? "emulated" : "measured"});
    }
  }
  return lines;
}

}  // namespace

std::string papers_table(const std::vector<PaperSection>& sections) {
  const std::vector<PaperCells> lines = paper_cells(sections);
  std::array<std::size_t, std::tuple_size_v<PaperCells>> widths{};
  for (const PaperCells& cells : lines) {
    for (std::size_t i = 0; i < cells.size(); ++i) widths[i] = std::max(widths[i], cells[i].size());
  }
  std::string text;
  for (const PaperCells& cells : lines) {
    for (std::size_t i = 0; i + 1 < cells.size(); ++i) {
      text.append(cells[i]).append(widths[i] - cells[i].size() + 2, ' ');
    }
    text.append(cells.back()) += '\n';
  }
  return text;
}

std::string papers_page(const std::vector<PaperSection>& sections, const std::string& machine) {
  std::vector<HtmlRow> rows;
  for (const PaperCells& cells : paper_cells(sections))
    rows.emplace_back(cells.begin(), cells.end());
  std::string html = html_element("p", machine) + html_table(rows);
  for (const PaperSection& section : sections) {
    html += html_element("h2", section.title) + html_element("p", section.conditions) + "\n";
    // The XML declaration before it does not belong into a page.
    if (const std::size_t svg = section.svg.find("<svg"); svg != std::string::npos) {
      html.append(section.svg, svg);
    }
  }
  return html_page("Annulus and its two papers", html);
}

}  // namespace annulus::bench
