#include "perf/bench/workloads/ratio_chart.h"

#include <algorithm>
#include <cmath>
#include <cstdio>
#include <sstream>

#include "perf/bench/html.h"

namespace annulus::bench {
namespace {

// These are in pixels. The columns of figures are aligned at their right edges.
constexpr int kChartWidth = 860;
constexpr int kChartMargin = 16;
constexpr int kBarsLeft = 300;
constexpr int kBarsRight = 630;
constexpr int kRatioColumn = 690;
constexpr std::array<int, 2> kRateColumns = {770, kChartWidth - kChartMargin};
constexpr int kRowsTop = 126;
constexpr int kRowHeight = 22;

// The chart has its own background, because a page's theme may differ from the browser's.
constexpr const char* kChartStyle = R"(<style>
text { font-family: Helvetica, Arial, sans-serif; font-size: 13px; fill: #1f2328 }
.bold { font-weight: bold } .right { text-anchor: end } .center { text-anchor: middle }
.background { fill: #ffffff } .stripe { fill: #808890; opacity: 0.1 }
.grid { fill: #808890; opacity: 0.35 } .ink { fill: #1f2328 }
.faster { fill: #4493e8 } .slower { fill: #dd8030 }
@media (prefers-color-scheme: dark) { .background { fill: #0d1117 } text, .ink { fill: #e6edf3 } }
</style>
)";

std::string with_decimals(double value, int decimals) {
  std::array<char, 32> text{};
  std::snprintf(text.data(), text.size(), "%.*f", decimals, value);
  return text.data();
}

/// The scale is logarithmic, so that half the speed has as long a bar as twice the speed.
class ChartCanvas {
 public:
  explicit ChartCanvas(const RatioChart& chart) {
    for (const RatioChart::Row& row : chart.rows) {
      while (std::exp2(exponent_min_) > row.ratio.least) --exponent_min_;
      while (std::exp2(exponent_max_) < row.ratio.most) ++exponent_max_;
    }
  }

  std::string elements() const { return out_.str(); }

  void box(const char* style, int left, int top, int width, int height) {
    out_ << "<rect class='" << style << "' x='" << left << "' y='" << top << "' width='" << width
         << "' height='" << height << "'/>\n";
  }

  void text(const char* style, int x, int middle, const std::string& content) {
    out_ << "<text class='" << style << "' x='" << x << "' y='" << middle + 5 << "'>"
         << html_text(content) << "</text>\n";
  }

  void axis(int bottom) {
    const int step = 1 + (exponent_max_ - exponent_min_) / 10;
    for (int exponent = exponent_min_ / step * step; exponent <= exponent_max_; exponent += step) {
      const int x = x_of(std::exp2(exponent));
      box(exponent == 0 ? "ink" : "grid", x, kRowsTop, 1, bottom - kRowsTop);
      text("center", x, kRowsTop - kRowHeight / 2,
           (exponent < 0 ? "1/" : "") + with_decimals(std::exp2(std::abs(exponent)), 0));
    }
    text("right", x_of(1) - 8, bottom + kRowHeight / 2, "← slower");
    text("", x_of(1) + 8, bottom + kRowHeight / 2, "faster →");
  }

  void bar(int middle, const Spread& ratio) {
    const int end = x_of(ratio.median);
    box(ratio.median < 1 ? "slower" : "faster", std::min(end, x_of(1)), middle - 7,
        std::abs(end - x_of(1)), 14);
    text("right bold", kRatioColumn, middle, with_decimals(ratio.median, 2));
    if (ratio.least == ratio.most) return;
    box("ink", x_of(ratio.least), middle, x_of(ratio.most) - x_of(ratio.least), 1);
    for (const double limit : {ratio.least, ratio.most}) box("ink", x_of(limit), middle - 3, 1, 7);
  }

 private:
  int x_of(double ratio) const {
    const double share = (std::log2(ratio) - exponent_min_) / (exponent_max_ - exponent_min_);
    return kBarsLeft + static_cast<int>(std::lround(share * (kBarsRight - kBarsLeft)));
  }

  int exponent_min_ = -1;
  int exponent_max_ = 1;
  std::ostringstream out_;
};

}  // namespace

double geometric_mean(const RatioChart& chart) {
  double sum = 0;
  for (const RatioChart::Row& row : chart.rows) sum += std::log(row.ratio.median);
  return std::exp(sum / static_cast<double>(chart.rows.size()));
}

std::string to_svg(const RatioChart& chart) {
  const int bottom = kRowsTop + kRowHeight * static_cast<int>(chart.rows.size() + 1);
  const int height = bottom + kRowHeight + kChartMargin / 2;
  ChartCanvas canvas(chart);
  canvas.box("background", 0, 0, kChartWidth, height);
  canvas.text("bold", kChartMargin, kRowHeight,
              "Throughput of " + chart.systems[0] + " relative to " + chart.systems[1]);
  canvas.text("", kChartMargin, 2 * kRowHeight, chart.notes[0]);
  canvas.text("", kChartMargin, 3 * kRowHeight, chart.notes[1]);
  canvas.axis(bottom);
  int middle = kRowsTop - kRowHeight / 2;
  canvas.text("right bold", kRatioColumn, middle, "ratio");
  canvas.text("right", kRateColumns[1], middle - kRowHeight, "1,000 commands/s");
  for (std::size_t i = 0; i < kRateColumns.size(); ++i) {
    const std::string& name = chart.systems[i];
    canvas.text("right bold", kRateColumns[i], middle, name.substr(0, name.find(' ')));
  }
  for (const RatioChart::Row& row : chart.rows) {
    middle += kRowHeight;
    if (middle / kRowHeight % 2 == 0)
      canvas.box("stripe", 0, middle - kRowHeight / 2, kChartWidth, kRowHeight);
    canvas.text("", kChartMargin, middle, row.label);
    canvas.bar(middle, row.ratio);
    for (std::size_t i = 0; i < kRateColumns.size(); ++i) {
      const double rate = row.per_second[i] / 1e3;
      const int decimals = rate < 10 ? 2 : rate < 100 ? 1 : 0;
      canvas.text("right", kRateColumns[i], middle, with_decimals(rate, decimals));
    }
  }
  const double mean = geometric_mean(chart);
  canvas.text("bold", kChartMargin, middle + kRowHeight, "Geometric mean");
  canvas.bar(middle + kRowHeight, {mean, mean, mean});
  std::ostringstream svg;
  svg << "<svg xmlns='http://www.w3.org/2000/svg' width='" << kChartWidth << "' height='" << height
      << "' viewBox='0 0 " << kChartWidth << " " << height << "'>\n"
      << kChartStyle << canvas.elements() << "</svg>\n";
  return svg.str();
}

}  // namespace annulus::bench
