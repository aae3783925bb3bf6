#include "perf/bench/experiments/papers_page.h"

#include <algorithm>
#include <array>
#include <cmath>
#include <cstdio>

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

std::string html_element(const std::string& name, const std::string& text) {
  std::string html = "<" + name + ">";
  for (const char each : text) {
    html += each == '<' ? "&lt;" : each == '&' ? "&amp;" : std::string(1, each);
  }
  return html + "</" + name + ">";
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
  std::string html = R"(<!doctype html>
<html lang="en"><meta charset="utf-8"><meta name="viewport" content="width=device-width">
<title>Annulus and its two papers</title>
<style>
body { font: 16px/1.5 sans-serif; max-width: 60em; margin: 2em auto; padding: 0 1em }
table { border-collapse: collapse } svg { max-width: 100%; height: auto }
td, th { text-align: left; padding: .2em 1em .2em 0; border-bottom: 1px solid #ccc }
</style>
<h1>Annulus and its two papers</h1>
)";
  html += html_element("p", machine) + "\n<table>\n";
  for (const char* kind = "th"; const PaperCells& cells : paper_cells(sections)) {
    html += "<tr>";
    for (const std::string& cell : cells) html += html_element(kind, cell);
    html += "</tr>\n";
    kind = "td";
  }
  html += "</table>\n";
  for (const PaperSection& section : sections) {
    html += html_element("h2", section.title) + html_element("p", section.conditions) + "\n";
    // The XML declaration before it does not belong into a page.
    if (const std::size_t svg = section.svg.find("<svg"); svg != std::string::npos) {
      html.append(section.svg, svg);
    }
  }
  return html + "</html>\n";
}

}  // namespace annulus::bench
