// Which worker executes which commands, and when: one implementation for each mode of execution.
// All come to what a sequential execution does. Belongs to the first worker, and is its core's.
#pragma once

#include <cstdint>
#include <memory>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "dataplane/stage.h"
#include "statemachine/execution/ownership.h"
#include "statemachine/owned_service.h"
#include "statemachine/section.h"

namespace annulus::statemachine {

/// Of a replica.
constexpr std::uint32_t kWorkersMax = 64;

/// A service whose commands several workers may execute.
struct Domain {
  OwnedService* service = nullptr;
  Ownership ownership;
  std::uint64_t room = 0;  // the state may grow at least by this
};
/// By service id; null: one worker executes it.
using Domains = std::vector<std::unique_ptr<Domain>>;

struct ParallelizerOptions {
  std::uint32_t workers = 2;  // with the first
  /// After so many sections it is looked whether key classes should change hands.
  std::uint32_t sections_per_balance = 128;
};

class Parallelizer {
 public:
  virtual ~Parallelizer() = default;

  /// The other workers, to be polled by cores of their own.
  virtual std::vector<dataplane::Stage*> executors() = 0;
  /// Among how many workers the key classes of each service are shared out. A section never has
  /// commands that touch what several of them own.
  virtual std::uint32_t owners() const { return 1; }

  /// Before a section is filled. False: not as long as any is open.
  virtual bool begin(Domains&, bool /*none_open*/) { return true; }
  /// There can be no further section before the oldest is executed.
  virtual void on_full(const Section& /*oldest*/) {}

  /// Has the section's commands executed, each after all earlier ones that it conflicts with. They
  /// are of `batch`.
  virtual void execute(Section& section, Domain& domain, std::span<const Command> batch) = 0;
  /// Whether they are, and their answers can be read. Asked again and again for the oldest section.
  virtual bool executed(const Section& section) = 0;

  /// Ever: how often a worker was given something, and key classes changed hands.
  std::uint64_t runs() const { return runs_; }
  std::uint64_t moves() const { return moves_; }

 protected:
  std::uint64_t runs_ = 0;
  std::uint64_t moves_ = 0;
};

/// A way to execute, as `execution` in the configuration names it.
struct ExecutionMode {
  std::string_view name;
  /// Null: one worker executes everything in order.
  std::unique_ptr<Parallelizer> (*parallelizer)(const ParallelizerOptions& options);
};
/// The first is the default.
std::span<const ExecutionMode> execution_modes();
/// Null if there is none of the name.
const ExecutionMode* find_execution_mode(std::string_view name);
std::vector<std::string> execution_mode_names();

}  // namespace annulus::statemachine
