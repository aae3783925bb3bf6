// The program that perf/instructions.py runs under callgrind. It fills a store, warms it up, runs
// the counted updates, and reads everything back. It exits with 0 only if every reply was right.
// It is also built with older commits, so it uses only interfaces that commit 06c1935 has.
#include <algorithm>
#include <charconv>
#include <cstdio>
#include <string>
#include <string_view>

#include "perf/instruction_driver/checked_load.h"
#include "perf/instruction_driver/counted_cluster.h"
#include "perf/instruction_driver/workload.h"

namespace annulus::perf {
namespace {

struct Arguments {
  bool mixed = false;
  std::uint32_t workers = 0;
  std::uint32_t batch_commands = 0;
  std::uint32_t batches = 0;
  std::uint32_t keys = 0;
};

bool parse_number(std::string_view text, std::uint32_t max, std::uint32_t& number) {
  const auto [end, error] = std::from_chars(text.begin(), text.end(), number);
  return error == std::errc() && end == text.end() && number >= 1 && number <= max;
}

bool parse_arguments(std::span<char*> words, Arguments& arguments) {
  if (words.size() != 5) return false;
  const std::string_view workload = words[0];
  arguments.mixed = workload == "mixed";
  return (arguments.mixed || workload == "updates") &&
         parse_number(words[1], 64, arguments.workers) &&
         parse_number(words[2], 512, arguments.batch_commands) &&
         parse_number(words[3], 10'000, arguments.batches) &&
         parse_number(words[4], 1'000'000, arguments.keys);
}

Status run_driver(const Arguments& arguments) {
  auto created = CountedCluster::create(
      {.config = CountedCluster::memory_config(), .workers = arguments.workers});
  if (!created) return created.error();
  CountedCluster& cluster = **created;
  CheckedLoad load(cluster, arguments.batch_commands);
  Workload workload(CountedCluster::kKvService, arguments.keys, arguments.mixed);
  const std::uint64_t count = std::uint64_t{arguments.batches} * arguments.batch_commands;
  if (Status opened = load.open_sessions(); !opened) return opened;
  if (Status inserted = load.run(workload.plan_inserts()); !inserted) return inserted;
  // A new client keeps few commands in flight, so its first batches are not full.
  const std::uint64_t warming = std::max<std::uint64_t>(count, 64ULL * arguments.batch_commands);
  if (Status warmed = load.run(workload.plan_updates(warming)); !warmed) return warmed;
  // The client holds commands back until it knows that they are cheap, and other sessions pass them
  // meanwhile. So the values are only certain again once every key has been rewritten.
  if (Status rewritten = load.run(workload.plan_inserts()); !rewritten) return rewritten;

  const std::vector<PlannedCommand> updates = workload.plan_updates(count);
  const std::uint64_t batches_before = load.batches();
  cluster.start_counting();
  const Status updated = load.run(updates);
  cluster.stop_counting();
  if (!updated) return updated;
  if (const std::uint64_t sent = load.batches() - batches_before; sent != arguments.batches) {
    return Error{"the client sent " + std::to_string(sent) + " batches instead of " +
                 std::to_string(arguments.batches) + ", so they did not have the requested size"};
  }
  return load.run(workload.plan_checks());
}

}  // namespace
}  // namespace annulus::perf

int main(int argc, char** argv) {
  annulus::perf::Arguments arguments;
  if (!annulus::perf::parse_arguments({argv + 1, argv + argc}, arguments)) {
    std::fputs(
        "usage: instruction_driver updates|mixed WORKERS BATCH_COMMANDS BATCHES KEYS\n"
        "The numbers are at least 1, and at most 64, 512, 10000 and 1000000.\n",
        stderr);
    return 2;
  }
  const annulus::Status status = annulus::perf::run_driver(arguments);
  if (!status) std::fprintf(stderr, "error: %s\n", status.error().message.c_str());
  return status ? 0 : 1;
}
