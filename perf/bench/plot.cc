#include "perf/bench/plot.h"

#include <CLI/CLI.hpp>
#include <algorithm>
#include <cstdio>

#include "perf/bench/harness/child.h"
#include "tools/cli/command_line.h"

namespace annulus::bench {
namespace {

std::string gnuplot_string(const std::string& text) {
  std::string quoted = "'";
  for (const char each : text) quoted.append(each == '\'' ? 2 : 1, each);
  return quoted + "'";
}

std::string script_of(const Panel& panel) {
  std::string script = "set title " + gnuplot_string(panel.title) + "\nset xlabel " +
                       gnuplot_string(panel.x_label) + "\nset ylabel " +
                       gnuplot_string(panel.y_label) + "\nplot [0:][0:]";
  for (const Curve& curve : panel.curves) {
    script += " '-' with linespoints lw 2 ps 0.5 title " + gnuplot_string(curve.name) + ",";
  }
  script.back() = '\n';
  for (const Curve& curve : panel.curves) {
    for (const auto& [x, y] : curve.points) {
      script += std::to_string(x) + " " + std::to_string(y) + "\n";
    }
    script += "e\n";
  }
  return script;
}

}  // namespace

Status expect_plot(const std::string& path) {
  if (path.empty()) return {};
  if (Status found = require_program("gnuplot", "gnuplot-nox"); !found) return found;
  return tools::expect_writable(path, "--plot");
}

Status plot(const std::string& path, const std::vector<Panel>& panels) {
  if (path.empty() || panels.empty()) return {};
  std::FILE* gnuplot = popen("gnuplot", "w");
  if (gnuplot == nullptr) return Error{"cannot start gnuplot; install gnuplot-nox"};
  std::fprintf(gnuplot,
               "set terminal %s size 900,%zu\nset output %s\nset grid\nset key outside\n"
               "set multiplot layout %zu,1\n",
               path.ends_with(".svg") ? "svg background 'white'" : "pngcairo", 360 * panels.size(),
               gnuplot_string(path).c_str(), panels.size());
  for (const Panel& panel : panels) std::fputs(script_of(panel).c_str(), gnuplot);
  std::fputs("unset multiplot\n", gnuplot);
  if (pclose(gnuplot) != 0) return Error{path + ": gnuplot failed; is gnuplot-nox installed?"};
  return {};
}

void add_point(std::vector<Panel>& panels, const Panel& where, const std::string& curve, double x,
               double y) {
  auto panel = std::ranges::find(panels, where.title, &Panel::title);
  if (panel == panels.end()) panel = panels.insert(panel, where);
  auto its = std::ranges::find(panel->curves, curve, &Curve::name);
  if (its == panel->curves.end()) its = panel->curves.insert(its, Curve{curve});
  its->points.emplace_back(x, y);
}

Experiment with_plot(Experiment experiment, std::shared_ptr<const std::vector<Panel>> panels) {
  const auto path = std::make_shared<std::string>();
  experiment.add_options = [path, others = experiment.add_options](CLI::App& app) {
    others(app);
    app.add_option("--plot", *path, "Plot the results to this PNG or SVG file");
  };
  experiment.run = [path, panels, run = experiment.run](Report& report) {
    Status done = expect_plot(*path);
    if (done) done = run(report);
    return done ? plot(*path, *panels) : done;
  };
  return experiment;
}

}  // namespace annulus::bench
