// Estimates what the measured costs of the stages would allow on larger servers. It is a model: it
// assumes that a stage costs the same on its own core, and that threads share their work evenly.
#pragma once

#include <cstdint>
#include <map>
#include <string>

namespace annulus::bench {

/// What one command of the cluster costs. Each figure is of the server on which it is highest.
struct CommandCost {
  std::map<std::string, double> stage_ns;  // by kind of stage
  double wire_bytes = 0;                   // in the busier direction
};

struct Capacity {
  double per_second = 0;
  std::string limit;                             // a kind of stage, or "network"
  std::map<std::string, std::uint32_t> threads;  // by kind of stage
};

/// One core is left to the kernel, and every kind of stage has one. Each further core goes to the
/// busiest of the kinds that can have several threads.
Capacity model_capacity(const CommandCost& cost, std::uint32_t cores, double gigabits_per_second);

}  // namespace annulus::bench
