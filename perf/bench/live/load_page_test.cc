#include "perf/bench/live/load_page.h"

#include <gtest/gtest.h>

#include "perf/bench/live/latency_curve.h"

namespace annulus::bench {
namespace {

/// Both the step and its only server have `text` wherever a cluster chooses a text.
ObservedStep paged_step(std::uint64_t offered, bool keeps_up, const std::string& text) {
  const tools::BatchTrace batch{.client = text, .replica = text, .total_ns = 7'000'000};
  return {{.offered_per_second = offered,
           .commands = offered,
           .seconds = 1,
           .sent_seconds = keeps_up ? 1 : 0.5,
           .latency = {100, 1'000, 10'000, 20'000}},
          {{.process = text,
            .busiest_stage = text,
            .stages = {{text, "worker", 3, 0.5}, {text, "learner", 3, 0.25}},
            .network = tools::NetworkLoad{"DPDK on " + text, 1'500, 100'000}}},
          {{.process = text, .slowest = {batch}}}};
}

void expect_parts(const std::string& html, std::initializer_list<const char*> parts) {
  for (const char* const part : parts) EXPECT_TRUE(html.contains(part)) << part << "\n" << html;
}

TEST(LoadPage, ShowsTheServersAtTheFastestStepThatKeptUp) {
  const std::string html =
      to_html({.outcome = "It went well.",
               .conditions = {{"client", "native"}},
               .steps = {paged_step(1'000, true, "s1"), paged_step(4'000, false, "s1"),
                         paged_step(2'000, true, "s1")},
               .servers = {"s1"},
               .local_servers = {"s1"},
               .findings = {{"kernel", doctor::Health::kGood}, {"disk", doctor::Health::kBad}}});
  expect_parts(html, {"It went well.", "<td>client</td><td>native</td>", "<td>10.0 ms</td>",
                      "<details open><summary>2,000 commands/s", "7.0 ms", "this at 2,000 commands",
                      "<td>s1</td><td>3</td><td>s1.worker 50 %, s1.learner 25 %</td>",
                      "<td>DPDK on s1</td><td>1500</td><td>100,000</td>", "it has checked s1."});
  EXPECT_LT(html.find("<td>disk"), html.find("<td>kernel"));
  EXPECT_FALSE(html.contains("No answer came") || html.contains("each other server"));
}

TEST(LoadPage, ShowsTheLastStepOnlyIfNoneKeptUp) {
  expect_parts(to_html({.steps = {paged_step(1'000, true, "s1"), paged_step(2'000, false, "s1")}}),
               {"this at 1,000 commands"});
  expect_parts(to_html({.steps = {paged_step(2'000, false, "s1"), paged_step(500, false, "s1")}}),
               {"this at 500 commands"});
}

TEST(LoadPage, EscapesEveryTextOfTheCluster) {
  const std::string text = "<b>&\x1b\xff";
  const std::string html = to_html({.outcome = text,
                                    .conditions = {{text, text}},
                                    .steps = {paged_step(1'000, true, text)},
                                    .servers = {text, text + "2"},
                                    .local_servers = {text},
                                    .findings = {{text, doctor::Health::kBad, text, text, text}}});
  expect_parts(html, {"&lt;b>&amp;\\x1b\\xff"});
  EXPECT_FALSE(html.contains("<b>") || html.contains('\x1b') || html.contains('\xff'));
}

TEST(LoadPage, NamesAServerThatWasSilentInAnyStep) {
  ObservedStep unanswered = paged_step(4'000, false, "s1");
  unanswered.servers.clear();
  const std::string html =
      to_html({.steps = {paged_step(1'000, true, "s1"), unanswered}, .servers = {"s1"}});
  EXPECT_LT(html.find("No answer came from s1."), html.find("<h2>"));
}

TEST(LoadPage, NamesServersThatWereSilentAtDifferentTimes) {
  std::vector steps = {paged_step(1'000, true, "s1"), paged_step(2'000, true, "s2")};
  for (ObservedStep& step : steps) step.servers.push_back({.process = "s3"});
  std::string html = to_html({.steps = steps, .servers = {"s1", "s2", "s3"}});
  EXPECT_LT(html.find("No answer came from s1, s2."), html.find("<h2>"));
  html = to_html({.servers = {"s1", "s2"}, .at_end = steps[0].servers});
  EXPECT_LT(html.find("No answer came from s2."), html.find("<h2>"));
}

TEST(LoadPage, ListsEachProblemOfTheServersOnce) {
  using enum tools::Finding::Level;
  std::vector steps = {paged_step(1'000, true, "s1"), paged_step(2'000, true, "s1")};
  steps[0].servers[0].findings = {{kLimit, "stage", "It is busy."}};
  EXPECT_FALSE(to_html({.steps = steps}).contains("Problems"));
  for (ObservedStep& step : steps) {
    step.servers[0].findings = {{kProblem, "silent", "<s3> does not answer.", "Start it."}};
  }
  const ServerReport last{.process = "s2", .findings = {{kOutage, "majority", "It is lost."}}};
  const std::string html = to_html({.steps = steps, .at_end = std::vector{last}});
  expect_parts(html,
               {"<td>1,000 commands/s</td><td>s1</td><td>&lt;s3> does not answer.</td><td>Sta",
                "<td>the end</td><td>s2</td><td>It is lost.</td>"});
  EXPECT_EQ(html.find("does not answer"), html.rfind("does not answer"));
}

TEST(LoadPage, ShowsEachFigureOfACardInItsColumn) {
  ObservedStep step = paged_step(1'000, true, "s1");
  step.servers[0].network = {"port", 1'500, 0, {1'000, 250'000}, {2'000, 500'000}, 3, 4};
  expect_parts(to_html({.steps = {step}}),
               {"<th>packets/s in (Mbit/s)</th><th>packets/s out (Mbit/s)</th><th>errors/s</th>",
                "<td>unknown</td><td>1,000 (2.0)</td><td>2,000 (4.0)</td><td>3</td><td>4</td>"});
}

TEST(LoadPage, WarnsOfTracesThatReachBackBeforeTheirStep) {
  const std::vector steps = {paged_step(1'000, true, "s1")};
  EXPECT_FALSE(to_html({.steps = steps, .trace_seconds = 1}).contains("from before it"));
  EXPECT_TRUE(to_html({.steps = steps, .trace_seconds = 2}).contains("from before it"));
}

TEST(LoadPage, SaysWhatTheCoreMapAndTheDoctorCannotKnow) {
  expect_parts(to_html({.steps = {paged_step(1'000, true, "s1")}, .servers = {"s1"}}),
               {"the kernel may move", "that needs --config"});
}

TEST(LoadPage, SaysWhichPartsAreMissing) {
  expect_parts(to_html({}), {"No step was completed.", "There are no traces",
                             "This is unknown, because no step", "no card and no disk"});
  expect_parts(to_html({.steps = {{.load = {.offered_per_second = 1, .seconds = 1}}}}),
               {"No server has sent its traces.", "no server's counters were read"});
}

TEST(LatencyCurve, JoinsTheStepsThatKeptUpOnLogarithmicAxes) {
  const std::string svg =
      latency_curve({paged_step(100'000, false, "").load, paged_step(10'000, true, "").load,
                     paged_step(1'000, true, "").load});
  expect_parts(svg, {"points='80,380 450,380 '", "points='80,210 450,210 '",
                     "points='80,40 450,40 '", "cx='820' cy='40' stroke='#b2182b' fill='none'"});
}

TEST(LatencyCurve, DrawsASingleStepWithoutAnswers) {
  expect_parts(latency_curve({{.offered_per_second = 1'000, .seconds = 1}}), {"cx='80' cy='380'"});
}

}  // namespace
}  // namespace annulus::bench
