// Rebuilds units on one worker from the steps that the loader gives it: it installs an image, and
// replays a tail. It does not know where the bytes came from. The worker's core owns it.
#pragma once

#include <array>
#include <atomic>
#include <cstdint>
#include <map>
#include <mutex>
#include <vector>

#include "statemachine/execution/worker/service_caller.h"
#include "statemachine/storage/dependency_log.h"
#include "statemachine/storage/records.h"

namespace annulus::statemachine {

/// What the builders of all workers share with the sequencer.
struct LoadProgress {
  struct Event {
    std::uint32_t unit = 0;
    bool is_complete = false;  // Otherwise only its image is installed.
  };

  explicit LoadProgress(std::uint32_t units) : latches(units) {}
  void add(const Event& event) {
    const std::scoped_lock lock(mutex);
    events.push_back(event);
  }

  std::mutex mutex;
  std::vector<Event> events;
  /// By unit. With a dependency log, it is held while a tail is replayed or a command runs early.
  std::vector<std::atomic<bool>> latches;
  DependencyLog dependencies;  // for the first worker's core
};

class UnitBuilder {
 public:
  UnitBuilder(ExecutionContext& context, ServiceCaller& caller, std::uint32_t worker,
              LoadProgress& progress)
      : context_(context),
        caller_(caller),
        worker_(worker),
        rings_(context.storage.load_rings[worker]),
        progress_(progress) {}

  /// Does about one turn's work, and returns the number of steps.
  std::uint32_t poll() { return rings_.steps.front() == nullptr ? 0 : take_steps(); }

 private:
  struct Unfinished {
    std::vector<std::byte> partial_record;
    std::vector<SegmentId> segments;
    std::vector<std::byte> extra;
  };

  std::uint32_t take_steps();
  bool frees_before(const LoadStep& step);
  LoadResult take(const LoadStep& step);
  Status read_records(const LoadStep& step, Unfinished& unit);
  Status apply(const LoadStep& step, const RecordHead& record, Unfinished& unit);
  Status install(std::uint8_t service, std::span<const std::byte> segment, Unfinished& unit);
  Status use_versions_of(consensus::Instance instance);
  bool replay(const RecordHead& record, consensus::Instance instance);
  void replay_queued();
  void keep_answer(ClassId home, const CachedAnswer& answer, const std::byte* reply);
  Status end_image(std::uint32_t unit, const Unfinished& image);

  ExecutionContext& context_;
  ServiceCaller& caller_;
  const std::uint32_t worker_;
  StorageLink::LoadRings& rings_;
  LoadProgress& progress_;
  std::map<std::uint32_t, Unfinished> unfinished_;  // by unit
  consensus::Versions versions_;                    // of the writes that are being replayed
  bool are_versions_supported_ = context_.options.support.includes(versions_);
  // Consecutive commands are replayed together, so that their cache misses overlap.
  std::uint32_t queued_ = 0;
  std::array<Command, ServiceCaller::kCommandsMax> commands_;
  std::array<const RecordHead*, ServiceCaller::kCommandsMax> records_{};
  std::array<consensus::Instance, ServiceCaller::kCommandsMax> instances_{};
};

/// Empties the unit and its cached answers. No other worker than `worker` may be using it.
void clear_unit(ExecutionContext& context, std::uint32_t unit, std::uint32_t worker);
/// Whether the unit in memory has the summary that the link's root records, if it records one.
bool matches_root(const StorageLink& link, std::uint32_t unit);

}  // namespace annulus::statemachine
