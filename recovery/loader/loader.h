// Reads the units of a root, and hands them to the workers: first those that clients wait for, and
// the others in the background. It treats the replica's own disk and its peers alike. A unit that
// turns out to be damaged is loaded again from what else there is. The network stage's core owns
// it.
#pragma once

#include <cstdint>
#include <deque>
#include <list>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "recovery/loader/load_plan.h"
#include "recovery/store/fetched_units.h"
#include "recovery/store/store_options.h"
#include "statemachine/storage/dependency_log.h"
#include "statemachine/storage/storage_link.h"

namespace annulus::recovery {

/// A way to recover, as `recovery` in the configuration names it.
struct RecoveryMode {
  enum class Wait : std::uint8_t { kForNothing, kForImages, kForEverything };

  std::string_view name;
  Wait commands_wait;  // before any of them goes to the engine
  bool uses_dependency_log;
};
/// The default, and the three of "High Performance Recovery for Parallel State Machine
/// Replication".
constexpr RecoveryMode kRecoveryModes[] = {
    {"ranges", RecoveryMode::Wait::kForNothing, false},
    {"ondemand", RecoveryMode::Wait::kForNothing, true},
    {"speedy", RecoveryMode::Wait::kForImages, true},
    {"classic", RecoveryMode::Wait::kForEverything, false},
};

enum class LoaderCounter : std::uint8_t {
  kClassesMissing,  // units; at least 1 until the last waiting command is executed
  kBytesFromDisk,
  kBytesFromPeers,
  kUnitsRequested,  // by commands that waited for them
  kUnitsRetried,
  kBytesToLoad,  // of the present load; these two are 0 without one
  kBytesLoaded,
  kCount,
};

class Loader {
 public:
  /// The references outlive it.
  Loader(statemachine::StorageLink& link, const StoreOptions& options)
      : link_(link), options_(options), queued_(link.load_rings.size()) {}

  /// Begins with the root of `origin`, which the engine has taken. The replica's own source is the
  /// first of `sources`, if it has one. They stay in place until the load has ended. So does
  /// `keeper`, which gets what is fetched unless it is null.
  void begin(Source& origin, std::vector<Source*> sources, const RecoveryMode& mode,
             FetchedUnits* keeper = nullptr);
  /// Hands out nothing more.
  void stop();
  /// Whether the workers have finished all that they were given.
  bool is_idle() const { return jobs_.empty(); }
  /// `is_behind` says that the replica has yet to learn what was ordered before the load. Returns
  /// when to be called again unless a peer answers or a unit is requested.
  Nanos poll(Nanos now, bool is_behind);

  bool has_images() const { return images_left_ == 0; }
  bool is_complete() const { return units_left_ == 0; }
  std::uint32_t units_left() const { return units_left_; }
  /// From 0 to 1. It goes by bytes, because one unit may hold most of the state.
  double progress() const;
  std::uint64_t bytes_loaded() const;
  /// The units that no source can give at present. retry() looks for them again.
  const std::vector<std::uint32_t>& stuck_units() const { return stuck_; }
  bool has_other_work() const { return !jobs_.empty() || !background_.empty(); }
  void retry(std::vector<Source*> sources);
  /// Gives up the units to which neither the replica's own store nor the keeper leads.
  std::vector<std::uint32_t> take_unstored() { return std::exchange(unstored_, {}); }
  /// Whether anything has come from elsewhere than the replica's own intact store, since the last
  /// call.
  bool take_has_fetched() { return std::exchange(has_fetched_, false); }
  /// A class on which commands have run early cannot be loaded again by itself.
  bool must_begin_again() const { return must_begin_again_; }
  /// The replica's own state is intact and does not fit it.
  /// Whether the commands of a program's own service have ever led to another hash than recorded.
  bool has_seen_edit() const { return has_seen_edit_; }
  const std::optional<std::string>& failure() const { return failure_; }
  dataplane::Counters<LoaderCounter>& counters() { return counters_; }

 private:
  enum class Stage : std::uint8_t { kWaiting, kLoading, kStuck, kLoaded };
  /// Who waits for a unit. Only the most urgent jobs go on.
  enum class Urgency : std::uint8_t { kNobody, kCommand, kRead, kEverybody };
  struct Unit {
    Stage stage = Stage::kLoaded;
    Urgency urgency = Urgency::kNobody;
    bool is_requested = false;
    bool has_image = false;
    std::uint32_t worker = 0;
    std::uint64_t image_cut = 0;
    std::uint64_t bytes = 0;  // in the root that the load began with
  };
  struct Job {
    std::uint32_t unit = 0;
    std::vector<PlannedRead> plan;
    std::deque<statemachine::LoadStep::Kind> steps;  // that are still to be handed out
    std::size_t started = 0;                         // of the plan
    std::deque<std::shared_ptr<Io>> reads;           // started, and not handed out
    Source* base = nullptr;
    std::uint32_t results_awaited = 0;
    std::uint64_t bytes_queued = 0;  // with the worker
    bool ends_unit = false;
    bool is_kept = false;  // What it fetches goes to the keeper.
    bool has_failed = false;
    bool is_rejected = false;  // by the worker, which ignores its further steps

    /// What the first of `reads` is for.
    const PlannedRead& oldest_read() const { return plan[started - reads.size()]; }
    /// The memory of what it is reading, has read ahead, or has given to the worker.
    std::uint64_t bytes_held() const;
    /// Whether it can hand out nothing until a read has begun or ended.
    bool waits_for_read() const {
      return results_awaited == 0 && !has_failed &&
             (reads.empty() ? started < plan.size() : reads.front()->state == Io::State::kPending);
    }
  };
  struct Handed {
    std::list<Job>::iterator job;
    std::shared_ptr<Io> read;
    statemachine::LoadStep::Kind kind{};
    const PlannedRead* planned = nullptr;  // of `read`
  };

  void queue_dependencies(Source& origin);
  void take_requests();
  Urgency urgency_of(const Job& job) const;
  void start_jobs(std::deque<std::uint32_t>& units);
  void start_job(std::uint32_t unit);
  bool begin_keeping(const Job& job);
  void start_reads(Job& job, std::uint64_t& bytes_of_all, Nanos now);
  Nanos deadline_of(const Job& job, Nanos now) const;
  void hand_out(std::list<Job>::iterator job, std::uint64_t& budget);
  void on_bad_read(Job& job, const PlannedRead& read, const Io& io, const std::string& what);
  void on_result(const Handed& handed, const statemachine::LoadResult& result);
  void end_job(Job& job);

  statemachine::StorageLink& link_;
  const StoreOptions& options_;
  RecoveryMode mode_ = kRecoveryModes[0];
  std::vector<Source*> sources_;
  FetchedUnits* keeper_ = nullptr;
  consensus::Instance target_{};
  bool may_be_far_ = false;          // as in Source, of the root's origin
  bool was_own_root_later_ = false;  // than the target, before any cut during the load
  std::vector<Unit> units_;
  std::uint32_t units_left_ = 0;
  std::uint32_t images_left_ = 0;
  std::uint64_t bytes_to_load_ = 0;
  std::uint64_t bytes_loaded_ = 0;  // of complete units
  std::deque<std::uint32_t> requested_;
  std::deque<std::uint32_t> background_;
  std::vector<std::uint32_t> stuck_;
  std::vector<std::uint32_t> unstored_;
  bool has_fetched_ = false;
  bool has_seen_edit_ = false;
  std::list<Job> jobs_;                     // the most urgent first
  std::vector<std::deque<Handed>> queued_;  // by worker
  std::vector<statemachine::DependencyLog::Mark> unlogged_;
  Nanos first_poll_at_ = kNever;  // of this load
  Nanos request_expected_until_ = 0;
  bool must_begin_again_ = false;
  std::optional<std::string> failure_;
  dataplane::Counters<LoaderCounter> counters_;
};

}  // namespace annulus::recovery

template <>
struct annulus::dataplane::CounterNames<annulus::recovery::LoaderCounter> {
  static constexpr std::array<const char*, 7> names = {
      "classes_missing", "bytes_from_disk", "bytes_from_peers", "units_requested",
      "units_retried",   "bytes_to_load",   "bytes_loaded"};
};
