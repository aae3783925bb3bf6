// `annulus bench elements`: the memory that an element of each Redis type takes, in many small keys
// and in one large key, beside redis-server with the same content.
#include <CLI/CLI.hpp>
#include <cstdlib>

#include "perf/bench/experiment.h"
#include "perf/bench/harness/child.h"
#include "perf/bench/load/collection_load.h"
#include "tools/cli/demo/redis_link.h"
#include "tools/cli/process/reserved_ports.h"

namespace annulus::bench {
namespace {

struct ElementsOptions {
  std::uint64_t elements = 500'000;
  std::uint64_t small_key_elements = 20;
};

annulus::Result<double> redis_used_bytes(tools::RedisLink& link) {
  const auto replies = link.call({{"INFO", "memory"}});
  if (!replies) return replies.error();
  constexpr std::string_view kField = "\nused_memory:";
  const std::string& text = replies.value()[0];
  const std::size_t at = text.find(kField);
  if (at == std::string::npos) return Error{"redis-server's INFO has no used_memory"};
  return std::strtod(&text[at + kField.size()], nullptr);
}

/// Sends both the same commands, which must get the same replies.
Status fill_both(tools::RedisLink& link, LocalStore& store, std::string_view type,
                 std::uint64_t elements, std::uint64_t per_key) {
  constexpr std::size_t kPipeline = 1'000;
  for (std::uint64_t done = 0; done < elements;) {
    std::vector<Words> commands;
    for (; done < elements && commands.size() < kPipeline; ++done) {
      commands.push_back(add_element(type, "key:" + std::to_string(done / per_key), done + 1));
    }
    const auto replies = link.call(commands);
    if (!replies) return replies.error();
    for (std::size_t i = 0; i < commands.size(); ++i) {
      if (store.run(commands[i]) == replies.value()[i] + "\r\n") continue;
      return Error{"redis-server answers " + commands[i][0] +
                   " differently: " + replies.value()[i]};
    }
  }
  return {};
}

Status compare_memory(tools::RedisLink& link, std::string_view type, std::uint64_t elements,
                      std::uint64_t per_key, Report& report) {
  if (const auto flushed = link.call({{"FLUSHALL"}}); !flushed) return flushed.error();
  const auto before = redis_used_bytes(link);
  if (!before) return before.error();
  LocalStore store;
  if (Status filled = fill_both(link, store, type, elements, per_key); !filled) return filled;
  const auto after = redis_used_bytes(link);
  if (!after) return after.error();
  const double ours = static_cast<double>(store.used_bytes()) / static_cast<double>(elements);
  const double theirs = (*after - *before) / static_cast<double>(elements);
  Result result{.experiment = "elements",
                .label = std::string(type) + ", " + std::to_string(per_key) + " in a key",
                .has_latency = false};
  result.config = {{"type", std::string(type)},
                   {"elements", std::to_string(elements)},
                   {"elements_per_key", std::to_string(per_key)}};
  result.unit = "bytes/element";
  result.per_second = ours;
  result.extra = {
      {"bytes_per_element", ours}, {"redis_bytes_per_element", theirs}, {"ratio", ours / theirs}};
  result.targets.push_back(
      {"at most 1.2 times Redis's memory",
       "an item takes 3 bytes more than its content, in pages that are 70 % full",
       ours <= 1.2 * theirs});
  return report.add(result);
}

Status run_elements(const ElementsOptions& options, Report& report) {
  if (Status found = require_program("redis-server", "redis-server"); !found) return found;
  const tools::ReservedPorts reserved;
  const std::uint16_t port = reserved.first();
  Child server({"redis-server", "--port", std::to_string(port), "--bind", "127.0.0.1", "--save", "",
                "--appendonly", "no", "--dir", "/"});
  if (Status serves = server.await("Ready to accept connections", 60); !serves) return serves;
  auto link = tools::RedisLink::connect({dataplane::kLoopback, port}, std::string());
  if (!link) return link.error();
  link.value().set_patience(60);
  for (const std::string_view type : kCollectionTypes) {
    for (const std::uint64_t per_key : {options.small_key_elements, options.elements}) {
      Status compared = compare_memory(link.value(), type, options.elements, per_key, report);
      if (!compared) return compared;
    }
  }
  return {};
}

}  // namespace

Experiment elements_experiment() {
  const auto options = std::make_shared<ElementsOptions>();
  return {"elements", "Compare the memory per element of each Redis type with redis-server's",
          "20 s",
          [options](CLI::App& app) {
            app.add_option("--elements", options->elements, "Number of elements of each type")
                ->check(CLI::Range(1'000, 20'000'000));
            app.add_option("--small", options->small_key_elements, "Elements in each small key")
                ->check(CLI::Range(1, 1'000'000));
          },
          [options](Report& report) { return run_elements(*options, report); }};
}

}  // namespace annulus::bench
