#include "perf/bench/live/load_summary.h"

#include <gtest/gtest.h>

namespace annulus::bench {
namespace {

ObservedStep step_at(std::uint64_t offered, std::uint64_t answered) {
  return {{.offered_per_second = offered,
           .commands = answered,
           .seconds = 1,
           .sent_seconds = static_cast<double>(answered) / static_cast<double>(offered),
           .latency = {100, 1'000, 2'000, 3'000},
           .generator_busy = 0.3}};
}

ServerReport server_at_limit(const std::string& name, double busy, const std::string& cause) {
  return {"cluster",
          name,
          name + ".worker",
          busy,
          {{tools::Finding::Level::kLimit, cause, "The limit is " + name + ".", "Add CPUs."}}};
}

bool mentions(const std::string& text, const std::string& part) {
  return text.find(part) != std::string::npos;
}

TEST(LoadStep, KeepsUpUnlessItLagsOrCommandsFail) {
  EXPECT_TRUE(step_at(1'000, 960).load.kept_up());
  EXPECT_FALSE(step_at(1'000, 940).load.kept_up());
  ObservedStep late_replies = step_at(1'000, 1'000);
  late_replies.load.seconds = 1.1;
  EXPECT_FALSE(late_replies.load.kept_up());
  ObservedStep failing = step_at(1'000, 1'000);
  failing.load.failed = 3;
  EXPECT_FALSE(failing.load.kept_up());
  EXPECT_TRUE(mentions(step_table_row(failing), "3 failed"));
}

TEST(LoadConclusion, NamesWhatTheBusiestServerReportsAtTheHighestRate) {
  std::vector steps = {step_at(1'000, 1'000), step_at(2'000, 1'600), step_at(1'500, 1'500),
                       step_at(1'750, 1'600)};
  steps[1].servers = {server_at_limit("a", 0.5, "disk"), server_at_limit("b", 0.9, "stage")};
  const LoadConclusion conclusion = conclude_load(steps, "--more");
  EXPECT_EQ(conclusion.best, &steps[2]);
  EXPECT_EQ(conclusion.limit, "stage");
  EXPECT_EQ(conclusion.text,
            "The cluster kept up with 1,500 commands/s, at a median latency of 100 us and a p99 of "
            "1.0 ms.\nIt fell behind at 2,000 commands/s. The servers reported:\n"
            "  b: The limit is b.\n    Add CPUs.\n  a: The limit is a.\n");
  EXPECT_TRUE(mentions(step_table_row(steps[1]), "b.worker 90 %"));
}

TEST(LoadConclusion, ASaturatedGeneratorIsTheLimitWhateverTheServersSay) {
  std::vector steps = {step_at(2'000, 1'000)};
  steps[0].load.generator_busy = 0.95;
  steps[0].servers = {server_at_limit("a", 0.9, "stage")};
  const LoadConclusion conclusion = conclude_load(steps, "--more");
  EXPECT_EQ(conclusion.best, nullptr);
  EXPECT_EQ(conclusion.limit, "generator");
  EXPECT_TRUE(mentions(conclusion.text, "The load generator was the limit: it was busy 95 %"));
  EXPECT_TRUE(mentions(conclusion.text, "a: The limit is a."));
}

TEST(LoadConclusion, AdvisesOnBothWaysToChooseRates) {
  EXPECT_TRUE(mentions(conclude_load({step_at(2'000, 1'000)}, "").text, "--rate or --rates"));
}

TEST(LoadConclusion, BlamesNoStageWithoutEvidence) {
  std::vector steps = {step_at(2'000, 1'000)};
  EXPECT_EQ(conclude_load(steps, "--more").limit, "unknown");
  steps[0].servers = {{"cluster", "idle"}};
  EXPECT_EQ(conclude_load(steps, "--more").limit, "in_flight");
  EXPECT_TRUE(mentions(conclude_load(steps, "--more").text, "raise --more."));
  steps.push_back(step_at(2'000, 2'000));
  EXPECT_EQ(conclude_load(steps, "--more").limit, "not_reached");
}

TEST(LatencyChart, HasALogarithmicBarForEachStepInTheOrderOfThroughput) {
  std::vector steps = {step_at(4'000, 3'000), step_at(1'000, 1'000)};
  steps[0].load.latency = {1'000, 1'000};
  EXPECT_EQ(latency_chart(steps),
            "commands/s  latency: # up to the median, - up to p99\n"
            "     1,000  #------------------------------\n"
            "     3,000  ############################### (fell behind)\n"
            "            |100 us                       |1 ms                         |10 ms\n");
}

}  // namespace
}  // namespace annulus::bench
