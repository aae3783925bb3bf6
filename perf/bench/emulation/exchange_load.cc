#include "perf/bench/emulation/exchange_load.h"

#include <algorithm>
#include <cstring>
#include <utility>

#include "node/assembly/node.h"
#include "tools/example/exchange/exchange.h"

namespace annulus::bench {

tools::ServiceMaker ExchangeLoad::service() { return tools::entity_service<Exchange>(kService); }

ExchangeLoad::ExchangeLoad(std::uint64_t resting, std::uint64_t seed, double rate,
                           const tools::Config& config,
                           std::unique_ptr<dataplane::Transport> transport)
    : transport_(std::move(transport)),
      service_(tools::service_id(config.cluster.services, kService)),
      resting_(resting),
      rate_(rate),
      random_(seed),
      orders_(resting, seed),
      client_(tools::client_options(config.cluster, config.process),
              tools::client_configuration(config.cluster), *transport_, traffic_) {
  traffic_.set_client(client_);
}

void ExchangeLoad::set_phase(Load::Phase phase) {
  to_load_ = phase == Load::Phase::kLoading ? resting_ : 0;
  is_paced_ = phase == Load::Phase::kRunning && rate_ != 0;
  phase == Load::Phase::kIdle ? traffic_.end() : traffic_.begin();
}

dataplane::PollResult ExchangeLoad::poll(Nanos now, std::uint32_t budget) {
  now_ = now;
  if (is_paced_ != (due_at_ != 0)) due_at_ = due_at_ == 0 ? now : 0;
  dataplane::PollResult result = traffic_.poll(now, budget);
  if (due_at_ != 0) result.deadline = std::min(result.deadline, due_at_);
  return result;
}

/// The tag is the time from which the order's latency counts.
tools::Workload::Next ExchangeLoad::next() {
  return {.service = service_,
          .body_bytes = static_cast<std::uint32_t>(order_.size()),
          .tag = static_cast<std::uint64_t>(due_at_ != 0 ? due_at_ : now_)};
}

void ExchangeLoad::encode(std::span<std::byte> body) {
  std::memcpy(body.data(), order_.data(), order_.size());
  order_ = orders_.next();
  if (due_at_ != 0) due_at_ += static_cast<Nanos>(random_.exponential() * kSecond / rate_);
  if (to_load_.load() != 0 && --to_load_ == 0) traffic_.end();
}

/// An order that is to be cancelled may have been filled.
bool ExchangeLoad::check(const statemachine::Completion& completion) {
  using enum statemachine::CommandStatus;
  const bool is_right =
      completion.status == kNotFound || (completion.status == kOk && !completion.reply.empty());
  counters_[is_right ? LoadCounter::kCommands : LoadCounter::kWrong].add();
  latency_.record(static_cast<std::uint64_t>(now_) - completion.tag);
  return is_right;
}

}  // namespace annulus::bench
