// Curves as a picture, drawn by gnuplot.
#pragma once

#include <string>
#include <utility>
#include <vector>

#include "dataplane/result.h"

namespace annulus::bench {

struct Curve {
  std::string name;
  std::vector<std::pair<double, double>> points;
};

struct Panel {
  std::string title;
  std::string x_label;
  std::string y_label;
  std::vector<Curve> curves;  // at least one
};

/// Before anything is measured: whether plot() will have what it needs.
Status expect_plot(const std::string& path);
/// One panel below the other, as a png. Nothing if `path` is empty.
Status plot(const std::string& path, const std::vector<Panel>& panels);

}  // namespace annulus::bench
