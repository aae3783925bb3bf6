#include "perf/bench/live/latency_curve.h"

#include <algorithm>
#include <array>
#include <cmath>
#include <sstream>

#include "node/server/health/units.h"
#include "perf/bench/result_text.h"

namespace annulus::bench {
namespace {

// These are the edges of the plotted area, in pixels.
constexpr int kCurveLeft = 80;
constexpr int kCurveRight = 820;
constexpr int kCurveTop = 40;
constexpr int kCurveBottom = 380;

struct CurveQuantile {
  const char* name;
  const char* color;
  double LatencyFigures::*microseconds;
};
constexpr std::array kCurveQuantiles{CurveQuantile{"median", "#0072b2", &LatencyFigures::p50_us},
                                     CurveQuantile{"p99", "#e69f00", &LatencyFigures::p99_us},
                                     CurveQuantile{"p99.9", "#b2182b", &LatencyFigures::p999_us}};

/// A logarithmic axis that begins and ends at powers of ten. Values below 1 count as 1.
class DecadeAxis {
 public:
  DecadeAxis(const Spread& values, int first_pixel, int last_pixel)
      : first_(static_cast<int>(std::floor(decades(values.least)))),
        last_(std::max(static_cast<int>(std::ceil(decades(values.most))), first_ + 1)),
        first_pixel_(first_pixel),
        last_pixel_(last_pixel) {}

  long pixel(double value) const {
    const double share = (decades(value) - first_) / (last_ - first_);
    return std::lround(first_pixel_ + share * (last_pixel_ - first_pixel_));
  }
  /// A short axis has ticks at 2 and 5 times each power of ten too.
  std::vector<double> ticks() const {
    std::vector<double> values;
    for (int decade = first_; decade <= last_; ++decade) {
      const double power = std::pow(10, decade);
      values.push_back(power);
      if (decade != last_ && last_ - first_ <= 3)
        values.append_range(std::array{2 * power, 5 * power});
    }
    return values;
  }

 private:
  static double decades(double value) { return std::log10(std::max(value, 1.0)); }

  int first_;
  int last_;
  int first_pixel_;
  int last_pixel_;
};

void add_curve_label(std::ostream& svg, long x, long y, const char* anchor, const std::string& text,
                     const char* color = "#222") {
  svg << "<text x='" << x << "' y='" << y << "' text-anchor='" << anchor << "' fill='" << color
      << "'>" << text << "</text>\n";
}

void add_curve_grid(std::ostream& svg, const DecadeAxis& rates, const DecadeAxis& latencies) {
  for (const double rate : rates.ticks()) {
    const long x = rates.pixel(rate);
    svg << "<path stroke='#ddd' d='M" << x << " " << kCurveTop << "V" << kCurveBottom << "'/>";
    add_curve_label(svg, x, kCurveBottom + 20, "middle", grouped_text(rate));
  }
  for (const double microseconds : latencies.ticks()) {
    const long y = latencies.pixel(microseconds);
    svg << "<path stroke='#ddd' d='M" << kCurveLeft << " " << y << "H" << kCurveRight << "'/>";
    add_curve_label(svg, kCurveLeft - 8, y + 5, "end", tools::duration_text(1e3 * microseconds));
  }
  add_curve_label(svg, (kCurveLeft + kCurveRight) / 2, kCurveBottom + 45, "middle",
                  "commands a second that were offered");
}

}  // namespace

std::string latency_curve(std::vector<LoadStep> steps) {
  std::ranges::stable_sort(steps, {}, &LoadStep::offered_per_second);
  const auto rate = [](const LoadStep& step) {
    return static_cast<double>(step.offered_per_second);
  };
  std::vector<double> microseconds;
  for (const LoadStep& step : steps) {
    microseconds.append_range(std::array{step.latency.p50_us, step.latency.p999_us});
  }
  const DecadeAxis rates(spread_of(steps, rate), kCurveLeft, kCurveRight);
  const DecadeAxis latencies(spread_of(microseconds), kCurveBottom, kCurveTop);
  std::ostringstream svg;
  svg << "<svg viewBox='0 0 " << kCurveRight + 50 << " " << kCurveBottom + 55
      << "' font-size='14' role='img' aria-label='Latency against the rate'>\n";
  add_curve_grid(svg, rates, latencies);
  for (int legend = kCurveLeft; const auto& [name, color, figure] : kCurveQuantiles) {
    add_curve_label(svg, legend, kCurveTop - 16, "start", std::string("● ") + name, color);
    legend += 100;
    std::ostringstream line;
    for (const LoadStep& step : steps) {
      const long x = rates.pixel(rate(step));
      const long y = latencies.pixel(step.latency.*figure);
      if (step.kept_up()) line << x << "," << y << " ";
      svg << "<circle r='4' cx='" << x << "' cy='" << y << "' stroke='" << color << "' fill='"
          << (step.kept_up() ? color : "none") << "'/>\n";
    }
    svg << "<polyline fill='none' stroke-width='2' stroke='" << color << "' points='" << line.str()
        << "'/>\n";
  }
  if (!std::ranges::all_of(steps, &LoadStep::kept_up)) {
    add_curve_label(svg, kCurveRight, kCurveTop - 16, "end", "○ fell behind");
  }
  return svg.str() + "</svg>\n";
}

}  // namespace annulus::bench
