// Curves as a picture, drawn by gnuplot.
#pragma once

#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "dataplane/result.h"
#include "perf/bench/experiment.h"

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
/// One panel below the other, as a PNG, or as an SVG if `path` ends so. It draws nothing if either
/// argument is empty.
Status plot(const std::string& path, const std::vector<Panel>& panels);

/// Adds a point to the curve of that name, in the panel with the title of `where`; both begin with
/// their first.
void add_point(std::vector<Panel>& panels, const Panel& where, const std::string& curve, double x,
               double y);
/// The same experiment with `--plot`, which draws what its run has put into `panels`.
Experiment with_plot(Experiment experiment, std::shared_ptr<const std::vector<Panel>> panels);

}  // namespace annulus::bench
