// Decides which worker executes which commands of the published descriptors, and when. There is one
// implementation for each execution mode, and all of them give the results of sequential execution.
#pragma once

#include <cstdint>
#include <memory>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "dataplane/stage.h"

namespace annulus::statemachine {

struct ExecutionContext;
class Executor;

class Parallelizer {
 public:
  virtual ~Parallelizer() = default;

  /// One turn of a worker, on that worker's core. Worker 0 shares its core with the sequencer.
  virtual dataplane::PollResult poll(std::uint32_t worker, Nanos now) = 0;
  /// For the sequencer: all descriptors below this position are executed and answered.
  virtual std::uint64_t finished() const = 0;
};

/// Both outlive the parallelizer. There is an executor for each worker.
struct ParallelizerSetting {
  ExecutionContext& context;
  std::span<const std::unique_ptr<Executor>> executors;
};

/// A way to execute, as `execution` in the configuration names it.
struct ExecutionMode {
  std::string_view name;
  std::unique_ptr<Parallelizer> (*make)(const ParallelizerSetting& setting);
  bool uses_several_workers;
  /// Workers own key classes, which speculation relies on.
  bool has_owners;
};
/// The first is the default.
std::span<const ExecutionMode> execution_modes();
/// Null if no mode has this name.
const ExecutionMode* find_execution_mode(std::string_view name);
std::vector<std::string> execution_mode_names();
/// With one worker every mode is this one.
const ExecutionMode& sequential_mode();

std::unique_ptr<Parallelizer> make_ranges_parallelizer(const ParallelizerSetting& setting);
std::unique_ptr<Parallelizer> make_sequential_parallelizer(const ParallelizerSetting& setting);
std::unique_ptr<Parallelizer> make_graph_parallelizer(const ParallelizerSetting& setting);
std::unique_ptr<Parallelizer> make_bitmap_parallelizer(const ParallelizerSetting& setting);

}  // namespace annulus::statemachine
