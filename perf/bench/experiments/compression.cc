// Compressed batches beside batches as they are, for values that compress and for such that do not.
// The alternatives take turns, so that what the machine does to one it does to the other.
#include <CLI/CLI.hpp>
#include <algorithm>
#include <ctime>
#include <memory>
#include <numeric>
#include <string>
#include <vector>

#include "perf/bench/experiment.h"
#include "perf/bench/experiments/workload.h"
#include "perf/bench/harness/ordered_batches.h"
#include "perf/bench/load/content.h"
#include "services/kv/kv_codec.h"
#include "statemachine/batch/packed_batch.h"

namespace annulus::bench {
namespace {

struct CompressionOptions {
  WorkloadOptions load;
  std::uint32_t rounds = 5;
};

enum CompressionVariant : std::uint8_t { kAsItIs, kCompressed };

/// Of the codecs alone, in CPU time: what the client and each replica do more than otherwise.
struct Costs {
  double pack_ns = 0;  // a command
  double unpack_ns = 0;
};

double cpu_now() {
  timespec used;
  clock_gettime(CLOCK_THREAD_CPUTIME_ID, &used);
  return static_cast<double>(used.tv_sec) * 1e9 + static_cast<double>(used.tv_nsec);
}

/// Packs batches of the workload's updates, indexed as a client sends them, and unpacks them again.
annulus::Result<Costs> costs_of(const WorkloadOptions& options) {
  constexpr std::uint32_t kBatches = 640;
  const std::vector<std::byte>& content = *options.load.content;
  const std::uint32_t value_bytes = options.load.value_bytes;
  std::uint64_t key = 0;
  statemachine::kv::KvRequest put{.op = statemachine::kv::KvOp::kPut,
                                  .key = std::as_bytes(std::span{&key, 1}),
                                  .value = std::span(content).first(value_bytes)};
  const OrderedBatches::Form form{.service = static_cast<std::uint8_t>(ServiceKind::kKv),
                                  .body_bytes = body_bytes(put)};
  const std::uint32_t commands = OrderedBatches::commands_that_fit(options.batch, form.body_bytes);
  std::vector<std::uint64_t> sessions(options.load.clients);
  std::iota(sessions.begin(), sessions.end(), 1);
  OrderedBatches batches({.commands = commands,
                          .body_bytes_max = form.body_bytes,
                          .sessions = sessions,
                          .routing = OrderedBatches::builtin_routing()});
  Random random(options.load.seed);
  const auto write_put = [&](std::span<std::byte> body) {
    key = random.next();
    put.value = std::span(content).subspan(key % (content.size() - value_bytes), value_bytes);
    encode(put, body);
  };
  statemachine::BatchPacker packer(statemachine::kCompressFrom);
  statemachine::BatchUnpacker unpacker(1);
  Costs costs;
  for (std::uint32_t i = 0; i < kBatches; ++i) {
    const std::span<const std::byte> whole =
        batches.next(form, commands, write_put)[0].bytes.bytes();
    std::vector<std::byte> batch(whole.begin(), whole.end());
    const double before = cpu_now();
    const double start = cpu_now();
    const double reading = start - before;  // of the clock itself
    const std::uint32_t packed = packer.pack(batch);
    const double middle = cpu_now();
    costs.pack_ns += (middle - start - reading) / kBatches / commands;
    if (packed == batch.size()) continue;
    const dataplane::Slice unpacked = unpacker.unpack(std::span(batch).first(packed));
    costs.unpack_ns += (cpu_now() - middle - reading) / kBatches / commands;
    if (!unpacked || !std::ranges::equal(unpacked.bytes(), whole)) {
      return Error{"a batch differs after it was packed and unpacked; this is a bug"};
    }
  }
  return costs;
}

Status run_content(const CompressionOptions& options, ContentKind kind,
                   tools::Durability durability, Report& report) {
  WorkloadOptions load = options.load;
  load.durability = durability;
  load.load.content = make_content(kind, load.load.seed);
  const auto costs = costs_of(load);
  if (!costs) return costs.error();
  std::vector<WorkloadOptions> variants(2, load);
  variants[kCompressed].compress = true;
  const auto rounds = run_rounds(variants, options.rounds);
  if (!rounds) return rounds.error();
  const auto result_of = [&](CompressionVariant variant, const char* ending) {
    Result result = rounds->back()[variant];
    result.label = std::string(kContentNames[static_cast<std::size_t>(kind)]) + ", " +
                   to_string(durability) + ending;
    result.per_second = median_result(*rounds, variant).per_second;
    return result;
  };
  const auto ratio_of = [&](const char* name) {
    return ratio_to_first(*rounds, kCompressed, [&](const Result& r) { return r.extra.at(name); });
  };
  const Result whole = result_of(kAsItIs, ", as it is");
  if (Status added = report.add(whole); !added) return added;
  Result packed = result_of(kCompressed, ", compressed");
  note(packed, "ratio_of_throughput", ratio_to_first(*rounds, kCompressed, &Result::per_second));
  note(packed, "ratio_of_wire_bytes", ratio_of("wire_bytes_per_command"));
  note(packed, "ratio_of_cpu_time", ratio_of("process_cpu_ns_per_command"));
  packed.extra["pack_ns_per_command"] = costs->pack_ns;
  packed.extra["unpack_ns_per_command"] = costs->unpack_ns;
  if (kind == ContentKind::kRandom) {
    const double share = costs->pack_ns / whole.extra.at("process_cpu_ns_per_command");
    packed.targets.push_back({"values that do not compress take at most 1 % more of the cores",
                              "8 KiB of every 32nd batch are tried: 4 us of 3,200", share <= 0.01});
  }
  return report.add(packed);
}

}  // namespace

Experiment compression_experiment() {
  const auto options = std::make_shared<CompressionOptions>();
  WorkloadOptions& load = options->load;
  load.experiment = "compress";
  load.load.value_bytes = 1'024;
  load.load.keys = 50'000;
  load.log_mb = 2'048;
  load.seconds = 1;
  load.warmup = 0.5;
  load.deadline = 30 * kSecond;  // a busy host's disk has been seen to stand still for seconds
  return {
      "compress",
      "Compare compressed and uncompressed batches of 1 KiB JSON, text and random values, in "
      "memory and with logs on disk",
      "150 s",
      [options](CLI::App& app) {
        WorkloadOptions& its = options->load;
        add_rounds_option(app, options->rounds);
        app.add_option("--keys", its.load.keys, "Number of keys");
        app.add_option("--value-bytes", its.load.value_bytes, "Size of each value in bytes")
            ->check(CLI::Range(8, 32'768));
        app.add_option("--dir", its.directory, "Directory for the acceptors' logs");
        app.add_option("--log-mb", its.log_mb, "Size of each acceptor's log in MiB");
        app.add_option("--seconds", its.seconds, "Seconds to measure for each variant");
        app.add_option("--warmup", its.warmup, "Seconds of warm-up before measuring");
      },
      [options](Report& report) -> Status {
        for (const auto durability : {tools::Durability::kMemory, tools::Durability::kDisk}) {
          for (const auto kind : {ContentKind::kJson, ContentKind::kText, ContentKind::kRandom}) {
            const Status done = run_content(*options, kind, durability, report);
            if (!done) return done;
          }
        }
        return {};
      }};
}

}  // namespace annulus::bench
