// What `annulus bench papers` shows: one table, as text and in a page that also has the plots.
#pragma once

#include <string>
#include <vector>

#include "perf/bench/report.h"

namespace annulus::bench {

/// One result of a paper beside ours.
struct PaperRow {
  std::string what;
  std::string paper;  // It says so if the paper gives no number.
  Spread ours;        // the range of the rounds, or a confidence interval
  bool is_emulated = false;
};

struct PaperSection {
  std::string title;
  std::string conditions;
  std::vector<PaperRow> rows = {};
  std::string svg = {};
};

std::string papers_table(const std::vector<PaperSection>& sections);
/// Returns a page that refers to no other file.
std::string papers_page(const std::vector<PaperSection>& sections, const std::string& machine);

}  // namespace annulus::bench
