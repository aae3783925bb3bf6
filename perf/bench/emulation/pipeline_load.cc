#include "perf/bench/emulation/pipeline_load.h"

#include <algorithm>
#include <cstdio>

namespace annulus::bench {
namespace {

CheckedCommands emulated_commands(const EmulationOptions& options, std::uint32_t number) {
  // A pipeline is far smaller than a socket's buffer, so sending it does not block.
  constexpr std::uint32_t kPipelineCommands = 64;
  const EmulatedLoad& load = options.load;
  const ClientWorkload workload{
      .connections = (load.outstanding + kPipelineCommands - 1) / kPipelineCommands,
      .pipeline = kPipelineCommands,
      .read_percent = load.kind == EmulatedLoad::Kind::kRedisGets ? 100U : 0U,
      .value_bytes = load.value_bytes};
  const std::uint32_t keys = std::max(options.keys / options.clients_used(), workload.connections);
  return {workload, keys, "", {.prefix = "", .first_number = number * keys}};
}

}  // namespace

PipelineLoad::PipelineLoad(const EmulationOptions& options, std::uint32_t number)
    : load_(emulated_commands(options, number),
            {.clock = [this] { return static_cast<double>(now_) / kSecond; }}) {}

dataplane::PollResult PipelineLoad::poll(Nanos now, std::uint32_t /*budget*/) {
  if (counters_[LoadCounter::kWrong].get() != 0) return {0, kNever};
  now_ = now;
  const Load::Phase phase = phase_.load();
  if (phase != begun_) load_.stop_sending();
  if (phase != begun_ && load_.is_done()) {
    begun_ = phase;
    if (phase == Load::Phase::kLoading) load_.begin_writing_all();
    if (phase == Load::Phase::kRunning) load_.begin({});
  }
  const auto work = load_.poll(0);
  if (!work) {
    std::fprintf(stderr, "an emulated client has failed: %s\n", work.error().message.c_str());
    counters_[LoadCounter::kWrong].add();
    return {0, kNever};
  }
  for (const Noticed::Answers& answers : load_.take_answers()) {
    counters_[LoadCounter::kCommands].add(answers.count);
    latency_.record(static_cast<std::uint64_t>(answers.took * kSecond));
  }
  settled_.store(load_.is_done() ? begun_ : Load::Phase::kNone);
  return {*work, kNever};
}

}  // namespace annulus::bench
