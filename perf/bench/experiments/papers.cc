// `annulus bench papers`: what DSN'11 and ICDCS'17 report, beside our results. It runs the other
// experiments with small states, each in a process of its own, and reads their JSON.
#include <CLI/CLI.hpp>
#include <algorithm>
#include <array>
#include <cstdio>
#include <filesystem>
#include <fstream>
#include <memory>
#include <nlohmann/json.hpp>
#include <sstream>

#include "dataplane/clock.h"
#include "dataplane/dpdk/dpdk.h"
#include "perf/bench/experiment.h"
#include "perf/bench/experiments/papers_page.h"
#include "perf/bench/harness/child.h"
#include "perf/bench/plot.h"
#include "tools/cli/command_line.h"

namespace annulus::bench {
namespace {

using Records = std::vector<nlohmann::json>;

/// Runs the experiments of one section.
class PaperRuns {
 public:
  PaperRuns(const std::string& directory, std::uint32_t rounds, Report& report)
      : report_(report),
        json_(directory + "/results.json"),
        svg_(directory + "/plot.svg"),
        rounds_(rounds) {}

  std::uint32_t rounds() const { return rounds_; }
  /// Returns the results of `annulus bench WORDS`.
  annulus::Result<Records> run(const std::string& words, std::vector<std::string> more = {}) const {
    constexpr int kSecondsMax = 1'800;
    std::vector<std::string> command{"annulus", "bench"};
    std::istringstream text(words);
    for (std::string word; text >> word;) command.push_back(word);
    more.insert(more.end(), {"--json", json_});
    command.insert(command.end(), more.begin(), more.end());
    std::remove(json_.c_str());
    if (const auto output = Child(command).finish(kSecondsMax); !output) return output.error();
    Records records;
    std::ifstream file(json_);
    for (std::string line; std::getline(file, line);) {
      records.push_back(nlohmann::json::parse(line, nullptr, false));
      if (Status kept = report_.append(records.back()); !kept) return kept.error();
    }
    if (records.empty()) return Error{"`annulus bench " + words + "` has given no result"};
    return records;
  }
  /// Runs an experiment that has rounds and a plot of its own.
  annulus::Result<Records> run_with_plot(const std::string& words) const {
    return run(words, {"--rounds", std::to_string(rounds_), "--plot", svg_});
  }
  Status draw(const Panel& panel) const { return plot(svg_, {panel}); }
  std::string take_plot() const {
    std::ostringstream text;
    text << std::ifstream(svg_).rdbuf();
    std::remove(svg_.c_str());
    return text.str();
  }

 private:
  Report& report_;
  const std::string json_;
  const std::string svg_;
  const std::uint32_t rounds_;
};

/// Adds the row of the record whose label has this text. `ends` name the bounds of the figure.
Status add_paper_row(PaperSection& section, PaperRow row, const Records& records,
                     const std::string& label, const std::string& figure,
                     const std::array<const char*, 2>& ends = {"_least", "_most"}) {
  for (const nlohmann::json& record : records) {
    if (record.value("label", "").find(label) == std::string::npos) continue;
    const nlohmann::json& extra = record["extra"];
    row.ours = {extra[figure + ends[0]], extra[figure], extra[figure + ends[1]]};
    section.rows.push_back(std::move(row));
    return {};
  }
  return Error{"there is no result for '" + label + "'; run it again on an idle machine"};
}

/// Runs `words` with each variant in turn. Returns the number at `pointer`, by variant and round.
annulus::Result<std::vector<std::vector<double>>> alternate_variants(
    const PaperRuns& runs, const std::string& words, const std::vector<std::string>& variants,
    const char* pointer = "/commands_per_second") {
  std::vector<std::vector<double>> figures(variants.size());
  for (std::uint32_t round = 0; round < runs.rounds(); ++round) {
    for (std::size_t i = 0; i < variants.size(); ++i) {
      const auto records = runs.run(words + " " + variants[i]);
      if (!records) return records.error();
      figures[i].push_back(records->front()[nlohmann::json::json_pointer(pointer)]);
    }
  }
  return figures;
}

Status compare_with_one_server(const PaperRuns& runs, PaperSection& section) {
  Panel panel{"DSN'11, Figure 2, left",
              "clients",
              "median response time, us",
              {{"one server", {}}, {"replicated", {}}}};
  for (const int clients : {1, 4, 16, 32}) {
    const auto times = alternate_variants(
        runs,
        "workload --service btree --update 0 --scan 100 --keys 100000 --replicas 1 --window 1 "
        "--seconds 0.5 --warmup 0.2 --clients " +
            std::to_string(clients),
        {"--mode client-server", "--mode smr"}, "/latency_us/p50");
    if (!times) return times.error();
    for (std::size_t i = 0; i < times->size(); ++i) {
      panel.curves[i].points.emplace_back(clients, spread_of((*times)[i]).median);
    }
    if (clients != 1) continue;
    section.rows.push_back({"Response time with replication, relative to one server", "higher",
                            spread_of_ratios((*times)[1], (*times)[0])});
  }
  return runs.draw(panel);
}

Status read_on_more_replicas(const PaperRuns& runs, PaperSection& section) {
  Panel panel{"DSN'11, Figure 2, right", "replicas", "ranges a second", {}};
  for (const std::string reads : {"ordered", "index"}) {
    const auto rates = alternate_variants(
        runs,
        "emulate --load ranges-within --cores 4 --keys 20000 --rounds 1 --warmup 0.04 "
        "--seconds 0.03 --reads " +
            reads,
        {"--replicas 4 --clients 10", "--replicas 8 --clients 20"});
    if (!rates) return rates.error();
    const std::string name = reads == "index" ? "reads by index" : "ordered reads";
    panel.curves.push_back(
        {name, {{4, spread_of((*rates)[0]).median}, {8, spread_of((*rates)[1]).median}}});
    section.rows.push_back({"Eight replicas relative to four, " + name,
                            reads == "index" ? "not tried" : "no gain",
                            spread_of_ratios((*rates)[1], (*rates)[0]), true});
  }
  return runs.draw(panel);
}

Status speculate_on_ranges(const PaperRuns& runs, PaperSection& section) {
  const auto records =
      runs.run_with_plot("speculation --part emulated,disk --commands ranges --seconds 0.35");
  if (!records) return records.error();
  for (const bool is_emulated : {true, false}) {
    const std::string part = is_emulated ? "emulated" : "logs on disk";
    const PaperRow row{"Speculation shortens responses, percent", "up to 16.2", {}, is_emulated};
    Status added = add_paper_row(section, row, *records, part + ", 7 in a batch",
                                 "response_time_cut_percent", {"_low", "_high"});
    if (!added) return added;
  }
  return {};
}

Status divide_into_groups(const PaperRuns& runs, PaperSection& section) {
  const auto records =
      runs.run_with_plot("partitions --load ranges-within,inserts,scripts --groups 2,4");
  if (!records) return records.error();
  constexpr std::array<std::array<const char*, 3>, 3> kRows{{
      {"Four groups relative to one, ranges, each client asking one group", "near 4, at best",
       "within a group, 4 groups"},
      {"Four groups relative to one, inserts and deletes", "near 4, at best", "deletes, 4 groups"},
      {"Four groups relative to one, scripts", "not tried", "commands, 4 groups"},
  }};
  for (const auto& [what, paper, label] : kRows) {
    Status added = add_paper_row(section, {what, paper, {}, true}, *records, label,
                                 "throughput_to_one_partition");
    if (!added) return added;
  }
  const PaperRow rate{"B-tree commands a second on four groups", "750000", {}, true};
  return add_paper_row(section, rate, *records, "deletes, 4 groups", "per_second");
}

Status write_checkpoints(const PaperRuns& runs, PaperSection& section) {
  const auto rates = alternate_variants(
      runs,
      "emulate --load updates-1k --cores 8 --clients 3 --keys 120000 --rounds 1 --seconds 0.3",
      {"--state-disk none", "--state-disk own", "--state-disk shared"});
  if (!rates) return rates.error();
  Panel panel{"The cost of checkpoints", "round", "updates a second", {}};
  for (std::size_t i = 0;
       const std::string name : {"none", "on a second disk", "on the log's disk"}) {
    Curve& curve = panel.curves.emplace_back(Curve{name, {}});
    for (const double rate : (*rates)[i]) curve.points.emplace_back(curve.points.size() + 1, rate);
    if (i != 0) {
      section.rows.push_back({"Throughput with checkpoints " + name + ", relative to none", "lower",
                              spread_of_ratios((*rates)[i], (*rates)[0]), true});
    }
    ++i;
  }
  return runs.draw(panel);
}

/// The paper's times are those of its Table II without dependent commands.
Status restart_in_each_mode(const PaperRuns& runs, PaperSection& section) {
  const auto records = runs.run_with_plot(
      "recovery --part replica --state-mb 256 --old-batches 10000 --log-mb 256 --dependent 0");
  if (!records) return records.error();
  constexpr std::array<std::array<const char*, 2>, 4> kModes{
      {{"classic", "33410"}, {"speedy", "10430"}, {"ondemand", "4400"}, {"ranges", "not tried"}}};
  for (const auto& [mode, paper] : kModes) {
    const PaperRow row{std::string("First new command after a restart, ms, ") + mode, paper, {}};
    Status added =
        add_paper_row(section, row, *records, std::string(", ") + mode + ", ", "first_ms");
    if (!added) return added;
  }
  return {};
}

struct PaperPart {
  const char* name;
  const char* title;
  const char* conditions;
  Status (*run)(const PaperRuns&, PaperSection&);
};
constexpr std::array kPaperParts{
    PaperPart{
        "replication", "One server against replication (DSN'11)",
        "Ordered ranges of 1,000 among 100,000 keys, with all nodes in one process and in memory.",
        compare_with_one_server},
    PaperPart{"reads", "Reads on more replicas (DSN'11)",
              "Ranges of 1,000 among 20,000 keys, on emulated servers of four cores.",
              read_on_more_replicas},
    PaperPart{
        "speculation", "Speculation (DSN'11)",
        "Batches of seven ordered ranges of 1,000, emulated with a round trip of 100 us, and "
        "measured in one process with logs on disk. The spread is a 95 % confidence interval.",
        speculate_on_ranges},
    PaperPart{"partitions", "Partitions (DSN'11)",
              "100,000 keys, and three emulated servers of four cores in each group.",
              divide_into_groups},
    PaperPart{"checkpoints", "The cost of checkpoints (ICDCS'17)",
              "Updates of 1 KiB on 123 MB, on three emulated servers of eight cores.",
              write_checkpoints},
    PaperPart{"recovery", "Recovery (ICDCS'17, Table II)",
              "A checkpoint of 256 MB and 10,000 old batches, which is half of the paper's, with "
              "each node in a process. The last mode is the default of Annulus.",
              restart_in_each_mode},
};

struct PapersOptions {
  std::vector<std::string> parts;  // All of them run if it is empty.
  std::uint32_t rounds = 2;
  std::string page = "papers.html";
};

Status record_paper_rows(const PaperSection& section, Report& report) {
  for (const PaperRow& row : section.rows) {
    Result result{.experiment = "papers",
                  .label = row.what,
                  .config = {{"paper", row.paper},
                             {"how", row.is_emulated ? "emulated" : "measured"},
                             {"conditions", section.conditions}},
                  .has_latency = false};
    note(result, "ours", row.ours);
    if (Status kept = report.record(result); !kept) return kept;
  }
  return {};
}

Status run_papers(const PapersOptions& options, Report& report) {
  if (Status found = require_program("gnuplot", "gnuplot-nox"); !found) return found;
  if (!dataplane::built_with_dpdk() && options.parts.empty()) {
    return Error{"this program was built without DPDK; install libdpdk-dev, and build it again"};
  }
  if (Status able = tools::expect_writable(options.page, "--page"); !able) return able;
  const ScratchDirectory scratch;
  if (scratch.path().empty()) return Error{"cannot create a directory in $TMPDIR or /tmp"};
  const PaperRuns runs(scratch.path(), options.rounds, report);
  std::vector<PaperPart> parts(kPaperParts.begin(), kPaperParts.end());
  std::erase_if(parts, [&](const PaperPart& part) {
    return !options.parts.empty() && std::ranges::count(options.parts, part.name) == 0;
  });
  std::printf("The states are smaller than in the papers, so that this takes minutes.\n");
  std::vector<PaperSection> sections;
  dataplane::TscClock clock;
  const Nanos began = clock.now();
  for (const PaperPart& part : parts) {
    PaperSection& section = sections.emplace_back(PaperSection{part.title, part.conditions});
    std::printf("\n[%zu of %zu, after %.0f s] %s\n%s\n", sections.size(), parts.size(),
                static_cast<double>(clock.now() - began) / kSecond, part.title, part.conditions);
    std::fflush(stdout);
    if (Status done = part.run(runs, section); !done) return done;
    section.svg = runs.take_plot();
    if (Status kept = record_paper_rows(section, report); !kept) return kept;
  }
  const nlohmann::json host = machine();
  const std::string described = "Annulus " + host.value("commit", "") + " on " +
                                host["cores"].dump() + " cores of " + host.value("cpu", "") +
                                ". The states are smaller than in the papers.";
  std::printf("\n%s", papers_table(sections).c_str());
  std::ofstream page(options.page);
  if (!(page << papers_page(sections, described) << std::flush)) {
    return Error{"cannot write '" + options.page + "': check the directory and its space"};
  }
  std::printf("\nOpen %s for the plots.\n", std::filesystem::absolute(options.page).c_str());
  return {};
}

}  // namespace

Experiment papers_experiment() {
  const auto options = std::make_shared<PapersOptions>();
  return {"papers", "Repeat what the two papers report, and write a page with their plots", "7 min",
          [options](CLI::App& app) {
            std::vector<std::string> names;
            names.reserve(kPaperParts.size());
            for (const PaperPart& part : kPaperParts) names.emplace_back(part.name);
            app.add_option("--part", options->parts, "Run only these parts")
                ->delimiter(',')
                ->check(CLI::IsMember(names));
            add_rounds_option(app, options->rounds);
            app.add_option("--page", options->page, "Write the table and the plots to this file");
          },
          [options](Report& report) { return run_papers(*options, report); }};
}

}  // namespace annulus::bench
