#include "perf/bench/emulation/pipeline_load.h"

#include <algorithm>
#include <cmath>
#include <cstdio>

namespace annulus::bench {
namespace {

/// The connections of all clients stay below the usual limit of 1,024 open files.
constexpr std::uint32_t kConnectionsMax = 24;

/// A pipeline is far smaller than a socket's buffer, so sending it does not block. It has one
/// latency, and an open loop needs many of those.
std::uint32_t pipeline_commands(const EmulationOptions& options) {
  return options.rate == 0 ? 64 : 8;
}

CheckedCommands emulated_commands(const EmulationOptions& options, std::uint32_t number) {
  const std::uint32_t pipeline = pipeline_commands(options);
  const EmulatedLoad& load = options.load;
  const ClientWorkload workload{
      .connections = std::min((load.outstanding + pipeline - 1) / pipeline, kConnectionsMax),
      .pipeline = pipeline,
      .read_percent = load.kind == EmulatedLoad::Kind::kRedisGets ? 100U : 0U,
      .value_bytes = load.value_bytes};
  const std::uint32_t keys = std::max(options.keys / options.clients_used(), workload.connections);
  return {workload,
          keys,
          "",
          {.prefix = "", .first_number = number * keys, .ttl_seconds = options.ttl_seconds}};
}

}  // namespace

PipelineLoad::PipelineLoad(const EmulationOptions& options, std::uint32_t number)
    : rate_(options.rate_of_client()),
      start_delay_(
          rate_ == 0 ? 0 : std::llround(1e9 * number * pipeline_commands(options) / options.rate)),
      load_(emulated_commands(options, number),
            {.clock = [this] { return static_cast<double>(now_) / kSecond; }}) {}

dataplane::PollResult PipelineLoad::poll(Nanos now, std::uint32_t /*budget*/) {
  if (counters_[LoadCounter::kWrong].get() != 0) return {0, kNever};
  now_ = now;
  const Load::Phase phase = phase_.load();
  if (phase != begun_) load_.stop_sending();
  if (phase != begun_ && load_.is_done()) {
    if (phase == Load::Phase::kRunning && starts_at_ == 0) starts_at_ = now + start_delay_;
    if (phase == Load::Phase::kRunning && now < starts_at_) return {0, starts_at_};
    begun_ = phase;
    if (phase == Load::Phase::kLoading) load_.begin_writing_all();
    if (phase == Load::Phase::kRunning) load_.begin({.rate = rate_});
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
  const std::optional<double> due = load_.seconds_until_due();
  return {*work, due ? now + std::llround(*due * kSecond) + 1 : kNever};
}

}  // namespace annulus::bench
