#include "tools/cli/demo/pipelined_load.h"

#include <string>

#include "tools/cli/process/stopwatch.h"

namespace annulus::tools {

Result<double> PipelinedLoad::run(const std::vector<std::uint16_t>& ports,
                                  std::uint32_t connections, double seconds,
                                  const StopSignals& signals) {
  if (const Status connected = connect(ports, connections); !connected) return connected.error();
  const Stopwatch watch;
  do {
    if (signals.wait(0)) return Error{"interrupted"};
    if (const Status answered = run_round(); !answered) return answered.error();
  } while (watch.seconds() < seconds);
  return watch.seconds();
}

Status PipelinedLoad::connect(const std::vector<std::uint16_t>& ports, std::uint32_t connections) {
  constexpr int kPatienceSeconds = 60;  // A laptop's disk may stall.
  while (links_.size() < connections) {
    auto link = RedisLink::connect({dataplane::kLoopback, ports[links_.size() % ports.size()]});
    if (!link) return link.error();
    link->set_patience(kPatienceSeconds);
    links_.push_back(std::move(link).value());
  }
  return {};
}

Status PipelinedLoad::run_round() {
  const std::string value = "round" + std::to_string(++rounds_);
  const std::string read_reply = "$" + std::to_string(value.size()) + "\r\n" + value;
  for (std::size_t connection = 0; connection < links_.size(); ++connection) {
    std::string request;
    for (std::uint32_t i = 0; i < kBatchCommands / 2; ++i) {
      const std::string key = "demo:" + std::to_string(connection * kBatchCommands + i);
      append_command({"SET", key, value}, request);
      append_command({"GET", key}, request);
    }
    if (Status sent = links_[connection].send(request); !sent) return sent;
  }
  for (RedisLink& link : links_) {
    for (std::uint32_t answered = 0; answered < kBatchCommands;) {
      const auto replies = link.receive();
      if (!replies) return replies.error();
      for (const std::string& reply : replies.value()) {
        wrong_ += reply != (answered++ % 2 == 0 ? "+OK" : read_reply) ? 1 : 0;
      }
    }
  }
  return {};
}

}  // namespace annulus::tools
