#include "recovery/loader/loader.h"

#include <algorithm>
#include <utility>

namespace annulus::recovery {
namespace {

using statemachine::LoadResult;
using statemachine::LoadStep;
using statemachine::StorageLink;
using statemachine::UnitTable;
using Kind = LoadStep::Kind;

/// What each job has read ahead or is reading. A requested unit waits behind no more than this of
/// each background job.
constexpr std::size_t kReadsPerJob = 16;
constexpr std::uint64_t kBytesPerJob = 2U << 20U;
/// These limits fill a long path with a few large units as well as with many small ones. Beyond
/// kFarBytes in all, each job has only one read.
constexpr std::size_t kFarJobs = 64;
constexpr std::size_t kFarReadsPerJob = 256;
constexpr std::uint64_t kFarBytesPerJob = 24U << 20U;
constexpr std::uint64_t kFarBytes = 64U << 20U;
constexpr std::uint64_t kBytesHandedOutPerTurn = 1U << 20U;
/// A client's next command soon follows its last answer, and its first one the replay of the order.
constexpr Nanos kNextRequestWithin = 20 * kMillisecond;
/// Later in a load the loader waits for no request, so a load takes at most this much longer.
/// After a power cut the acceptors need a part of this time to read their logs, often from the same
/// disk. Every answer waits for those reads, which would queue behind the background's.
constexpr Nanos kExpectingMax = 500 * kMillisecond;
/// Stands for the dependency log, which is loaded like a unit.
constexpr std::uint32_t kDependencyJob = ~0U;

}  // namespace

std::uint64_t Loader::Job::bytes_held() const {
  std::uint64_t bytes = bytes_queued;
  for (const std::shared_ptr<Io>& read : reads) bytes += read->bytes;
  return bytes;
}

void Loader::begin(Source& origin, std::vector<Source*> sources, const RecoveryMode& mode,
                   FetchedUnits* keeper) {
  mode_ = mode;
  keeper_ = keeper;
  may_be_far_ = origin.may_be_far;
  sources_ = std::move(sources);
  const Catalog& root = *origin.catalog;
  target_ = root.through;
  const Catalog* const own = sources_[0]->is_own ? sources_[0]->catalog : nullptr;
  was_own_root_later_ = own != nullptr && own->through > target_;
  first_poll_at_ = kNever;
  units_.assign(root.units.size(), {});
  bytes_to_load_ = bytes_loaded_ = 0;
  for (std::uint32_t unit = 0; unit < units_.size(); ++unit) {
    if (!root.units[unit].is_stored) continue;
    const bool is_kept_by_engine = link_.root.keeps_units && !link_.root.units[unit].is_stored;
    if (is_kept_by_engine) {
      unstored_.push_back(unit);
      has_fetched_ = true;
      continue;
    }
    units_[unit].stage = Stage::kWaiting;
    units_[unit].bytes = bytes_of(root.units[unit].image) + bytes_of(root.units[unit].pieces);
    bytes_to_load_ += units_[unit].bytes;
    background_.push_back(unit);
  }
  units_left_ = images_left_ = static_cast<std::uint32_t>(background_.size());
  units_[statemachine::kSystemUnit].urgency = Urgency::kEverybody;
  requested_.push_back(statemachine::kSystemUnit);
  for (const std::uint32_t unit : background_) {
    if (!link_.root.units[unit].goes_first) continue;
    units_[unit].urgency = Urgency::kCommand;
    requested_.push_back(unit);
  }
  // With nothing to load the workers are done at once, and would never take the log's steps.
  if (mode_.uses_dependency_log && units_left_ != 0) queue_dependencies(origin);
}

/// A piece whose cut has no dependency log may have written any key.
void Loader::queue_dependencies(Source& origin) {
  Job& job = jobs_.emplace_back();
  job.unit = kDependencyJob;
  std::set<std::uint64_t> logged;
  for (const Extent& extent : origin.catalog->dependencies) {
    job.plan.push_back({&origin, extent});
    logged.insert(extent.cut);
  }
  job.steps.assign(job.plan.size(), Kind::kDependencies);
  unlogged_.clear();
  for (const StoredUnit& unit : origin.catalog->units) {
    const auto is_logged = [&logged](const Extent& piece) { return logged.contains(piece.cut); };
    if (!std::ranges::all_of(unit.pieces, is_logged)) unlogged_.push_back({unit.pieces[0].unit, 0});
  }
  job.steps.push_back(Kind::kDependencies);
  // The tails of other sources begin at other cuts than those that the log covers.
  sources_ = {&origin};
}

void Loader::stop() {
  for (Job& job : jobs_) job.has_failed = true;
  units_.clear();
  requested_.clear();
  background_.clear();
  stuck_.clear();
  unstored_.clear();
  has_fetched_ = false;
  counters_[LoaderCounter::kBytesToLoad].set(0);
  counters_[LoaderCounter::kBytesLoaded].set(0);
  must_begin_again_ = false;
  for (std::uint32_t stale = 0; link_.requests.pop(stale);) {
  }
}

double Loader::progress() const {
  if (bytes_to_load_ == 0) return 1;
  return static_cast<double>(bytes_loaded()) / static_cast<double>(bytes_to_load_);
}

std::uint64_t Loader::bytes_loaded() const {
  std::uint64_t bytes = bytes_loaded_;
  for (const Job& job : jobs_) {
    if (job.has_failed || job.unit == kDependencyJob || !job.ends_unit || job.plan.empty())
      continue;
    bytes += units_[job.unit].bytes / job.plan.size() * (job.started - job.reads.size());
  }
  return bytes;
}

void Loader::retry(std::vector<Source*> sources) {
  sources_ = std::move(sources);
  for (const std::uint32_t unit : std::exchange(stuck_, {})) {
    units_[unit].stage = Stage::kWaiting;
    background_.push_front(unit);
    if (units_[unit].urgency != Urgency::kNobody) requested_.push_back(unit);
  }
}

/// Background work lengthens every turn of the core, and a client's first answer takes dozens of
/// turns. So it rests while a client waits for a unit, and early in a load also while one soon may.
/// A standby has no clients, and each rest would leave its path empty for a round trip.
Nanos Loader::poll(Nanos now, bool is_behind) {
  for (std::size_t worker = 0; worker < queued_.size(); ++worker) {
    for (LoadResult result; link_.load_rings[worker].results.pop(result);) {
      on_result(queued_[worker].front(), result);
      queued_[worker].pop_front();
    }
  }
  std::erase_if(jobs_, [this](Job& job) {
    const bool has_ended = job.results_awaited == 0 && (job.has_failed || job.steps.empty());
    if (has_ended && !units_.empty()) end_job(job);
    return has_ended;
  });
  if (units_.empty()) return jobs_.empty() ? kNever : now;
  first_poll_at_ = std::min(first_poll_at_, now);
  counters_[LoaderCounter::kBytesToLoad].set(bytes_to_load_);
  counters_[LoaderCounter::kBytesLoaded].set(bytes_loaded());
  take_requests();
  start_jobs(requested_);
  jobs_.sort([this](const Job& a, const Job& b) { return urgency_of(a) > urgency_of(b); });
  Urgency highest = jobs_.empty() ? Urgency::kNobody : urgency_of(jobs_.front());
  if (may_be_far_ && highest != Urgency::kEverybody) highest = Urgency::kNobody;
  if (mode_.commands_wait == RecoveryMode::Wait::kForNothing && !may_be_far_ &&
      (is_behind || highest != Urgency::kNobody)) {
    request_expected_until_ = std::min(now + kNextRequestWithin, first_poll_at_ + kExpectingMax);
  }
  const bool expects_request = now < request_expected_until_;
  if (highest == Urgency::kNobody && !expects_request) start_jobs(background_);
  std::uint64_t budget = kBytesHandedOutPerTurn;
  Nanos deadline = expects_request ? request_expected_until_ : kNever;
  std::uint64_t bytes_of_all = 0;
  for (const Job& job : jobs_) bytes_of_all += job.bytes_held();
  for (auto job = jobs_.begin(); job != jobs_.end() && urgency_of(*job) >= highest; ++job) {
    hand_out(job, budget);
    start_reads(*job, bytes_of_all, now);
    deadline = std::min(deadline, deadline_of(*job, now));
  }
  return deadline;
}

Nanos Loader::deadline_of(const Job& job, Nanos now) const {
  if (!job.waits_for_read()) return now;
  if (!job.reads.empty() && !job.oldest_read().source->is_own) return kNever;
  return urgency_of(job) == Urgency::kNobody ? now + kBackgroundPollEvery : now;
}

/// A read or a small batch repeats the request for its unit, which then goes first.
void Loader::take_requests() {
  for (std::uint32_t unit = 0; link_.requests.pop(unit);) {
    Urgency& urgency = units_[unit].urgency;
    if (!std::exchange(units_[unit].is_requested, true)) {
      counters_[LoaderCounter::kUnitsRequested].add();
      urgency = std::max(urgency, Urgency::kCommand);
      requested_.push_back(unit);
    } else {
      urgency = std::max(urgency, Urgency::kRead);
      requested_.push_front(unit);
    }
  }
}

Loader::Urgency Loader::urgency_of(const Job& job) const {
  return job.unit == kDependencyJob ? Urgency::kEverybody : units_[job.unit].urgency;
}

/// Less urgent jobs do not count towards the limit on jobs, because they rest meanwhile.
void Loader::start_jobs(std::deque<std::uint32_t>& units) {
  if (!jobs_.empty() && jobs_.front().unit == kDependencyJob) return;
  for (; !units.empty(); units.pop_front()) {
    const Unit& unit = units_[units.front()];
    if (unit.stage != Stage::kWaiting) continue;
    const auto goes_first = [&](const Job& job) { return urgency_of(job) >= unit.urgency; };
    const std::size_t jobs_max = std::max(2 * queued_.size(), may_be_far_ ? kFarJobs : 0);
    if (std::cmp_greater(std::ranges::count_if(jobs_, goes_first), jobs_max)) return;
    start_job(units.front());
  }
}

void Loader::start_job(std::uint32_t number) {
  Unit& unit = units_[number];
  std::vector<Source*> sources = sources_;
  const auto peers = sources.begin() + (sources[0]->is_own ? 1 : 0);
  if (peers != sources.end())
    std::rotate(peers, peers + number % (sources.end() - peers), sources.end());
  // Only the root's summary can show that a disk of another history was mixed in.
  const bool may_mix = link_.root.units[number].summary.has_value();
  std::optional<LoadPlan> plan = plan_load(number, target_, sources, may_mix);
  if (!plan) {
    unit.stage = Stage::kStuck;
    must_begin_again_ |= mode_.uses_dependency_log && sources_[0]->catalog == nullptr;
    return stuck_.push_back(number);
  }
  // A peer may have replaced the image since it was installed, and dropped the pieces between.
  const std::uint64_t image_cut = plan->base->catalog->units[number].record.image_cut;
  must_begin_again_ |= std::exchange(unit.image_cut, image_cut) != image_cut && unit.has_image;
  unit.stage = Stage::kLoading;
  const bool awaits_images = mode_.commands_wait == RecoveryMode::Wait::kForImages && !has_images();
  const bool takes_image = !unit.has_image;
  const bool takes_tail = !awaits_images || unit.has_image;
  std::erase_if(plan->reads, [&](const PlannedRead& read) {
    return read.extent.kind == ExtentKind::kImage ? !takes_image : !takes_tail;
  });
  Job& job = jobs_.emplace_back();
  job.unit = number;
  job.plan = std::move(plan->reads);
  job.base = plan->base;
  job.ends_unit = takes_tail;
  if (takes_image) {
    job.steps = {Kind::kBegin, Kind::kImageEnd};
    // Whole services expect to be called by the worker that executes them.
    std::vector<std::size_t> loads(queued_.size());
    for (const Job& other : jobs_) loads[units_[other.unit].worker] += &other != &job ? 1 : 0;
    const auto least = std::min_element(loads.rbegin(), loads.rend()).base() - 1 - loads.begin();
    unit.worker = link_.units.is_whole_service(number) ? 0 : static_cast<std::uint32_t>(least);
  }
  for (const PlannedRead& read : job.plan) {
    const bool is_image = read.extent.kind == ExtentKind::kImage;
    job.steps.insert(job.steps.end() - (is_image ? 1 : 0), is_image ? Kind::kImage : Kind::kTail);
  }
  if (takes_tail) job.steps.push_back(Kind::kEnd);
  job.is_kept = begin_keeping(job);
}

/// Only a unit whose hash is verified is kept. One with a long tail gets a new image instead, which
/// is little larger and loads faster.
bool Loader::begin_keeping(const Job& job) {
  const std::optional<statemachine::ClassSummary>& summary = link_.root.units[job.unit].summary;
  if (keeper_ == nullptr || !summary || mode_.uses_dependency_log) return false;
  const auto is_own = [](const PlannedRead& read) { return read.source->is_own; };
  const auto fetched = std::ranges::find_if_not(job.plan, is_own);
  if (std::any_of(fetched, job.plan.end(), is_own)) return false;
  std::uint64_t tail_bytes = 0;
  for (const PlannedRead& read : std::span(fetched, job.plan.end())) {
    tail_bytes += read.extent.kind == ExtentKind::kPiece ? read.extent.bytes.get() : 0;
  }
  if (tail_bytes > summary->weight / 2 + options_.pack_bytes / 8) return false;
  const Catalog& base = *job.base->catalog;
  if (job.base->is_own) {
    return fetched != job.plan.end() && fetched->after == base.through &&
           keeper_->begin(job.unit, std::nullopt);
  }
  return fetched == job.plan.begin() && keeper_->begin(job.unit, base.units[job.unit].record);
}

/// In the other modes, commands wait for the background reads too.
void Loader::start_reads(Job& job, std::uint64_t& bytes_of_all, Nanos now) {
  const bool is_background = urgency_of(job) == Urgency::kNobody;
  const bool may_yield = is_background && mode_.commands_wait == RecoveryMode::Wait::kForNothing;
  std::uint64_t bytes = job.bytes_held();
  const auto has_room = [&] {
    if (!may_be_far_) return job.reads.size() < kReadsPerJob && bytes < kBytesPerJob;
    return bytes == 0 || (job.reads.size() < kFarReadsPerJob && bytes < kFarBytesPerJob &&
                          bytes_of_all < kFarBytes);
  };
  while (!job.has_failed && job.started < job.plan.size() && has_room()) {
    const PlannedRead& next = job.plan[job.started];
    if (may_yield && next.source->is_own && options_.budget != nullptr) {
      if (now < options_.budget->ready_at()) return;
      options_.budget->spend(next.extent.bytes, now);
    }
    ++job.started;
    job.reads.push_back(std::make_shared<Io>(next.extent));
    job.reads.back()->is_background = is_background;
    next.source->reader->start(job.reads.back());
    bytes += next.extent.bytes;
    bytes_of_all += next.extent.bytes;
  }
}

void Loader::hand_out(std::list<Job>::iterator job, std::uint64_t& budget) {
  const bool is_log = job->unit == kDependencyJob;
  const std::uint32_t worker = is_log ? 0 : units_[job->unit].worker;
  while (!job->has_failed && !job->steps.empty() && budget != 0 &&
         queued_[worker].size() < StorageLink::kLoadStepsMax) {
    LoadStep step{.kind = job->steps.front(), .unit = is_log ? 0 : job->unit};
    std::shared_ptr<Io> io;
    const PlannedRead* planned = nullptr;
    if (is_log && job->steps.size() == 1) {
      step.bytes = std::as_bytes(std::span{unlogged_});
    } else if (is_log || step.kind == Kind::kImage || step.kind == Kind::kTail) {
      if (job->reads.empty() || job->reads.front()->state == Io::State::kPending) return;
      const PlannedRead& read = job->oldest_read();
      const bool is_kept = job->is_kept && !read.source->is_own;
      if (is_kept && !keeper_->has_room()) return;
      io = std::move(job->reads.front());
      job->reads.pop_front();
      planned = &read;
      // The workers can verify in parallel, but the keeper must get only verified bytes.
      const bool verifies_later = !is_log && !is_kept && io->state == Io::State::kDone;
      const auto content = verifies_later ? io->unverified_content() : io->content(read.extent);
      if (!content && !is_log) return on_bad_read(*job, read, *io, content.error().message);
      for (std::uint32_t unit = 0; !content && unit < units_.size(); ++unit) {
        unlogged_.push_back({raw(link_.units.name(unit)), 0});
      }
      step = {step.kind,
              step.unit,
              content ? *content : std::span<const std::byte>(),
              consensus::Instance{read.extent.after.get()},
              read.after,
              read.through};
      if (verifies_later) step.checksum = {hash_seed_of(read.extent), read.extent.hash};
      if (is_kept) keeper_->add(step, read.extent);
      budget -= std::min<std::uint64_t>(budget, io->bytes);
      job->bytes_queued += io->bytes;
      counters_[read.source->is_own ? LoaderCounter::kBytesFromDisk
                                    : LoaderCounter::kBytesFromPeers]
          .add(read.extent.bytes);
    }
    job->steps.pop_front();
    ++job->results_awaited;
    queued_[worker].push_back({job, std::move(io), step.kind, planned});
    CHECK(link_.load_rings[worker].steps.push(std::move(step)));
  }
}

void Loader::on_bad_read(Job& job, const PlannedRead& read, const Io& io, const std::string& what) {
  job.has_failed = true;
  if (io.state == Io::State::kLost || !read.source->damaged.insert(read.extent.offset).second)
    return;
  options_.tell("warning: " + read.source->name + ": " +
                UnitTable::describe(link_.units.name(job.unit)) + " is damaged (" + what +
                "); the replica loads it from elsewhere");
}

void Loader::on_result(const Handed& handed, const LoadResult& result) {
  Job& job = *handed.job;
  --job.results_awaited;
  if (handed.read != nullptr) job.bytes_queued -= handed.read->bytes;
  if (units_.empty() || job.is_rejected || job.unit == kDependencyJob) return;
  if (result.outcome == LoadResult::Outcome::kDone) {
    if (handed.kind != Kind::kImageEnd) return;
    units_[job.unit].has_image = true;
    --images_left_;
    return;
  }
  job.has_failed = job.is_rejected = true;
  if (result.outcome == LoadResult::Outcome::kDamaged) {
    const Status intact = verify(handed.planned->extent, handed.read->data());
    return on_bad_read(job, *handed.planned, *handed.read,
                       intact ? kBitsFlipped : intact.error().message);
  }
  // The replica's own store is preferred, and it is the only one that can be of another history.
  Source& suspect = *job.base;
  const std::string what = suspect.name + ": " + UnitTable::describe(link_.units.name(job.unit));
  if (result.outcome == LoadResult::Outcome::kRefused && suspect.is_own) {
    failure_ = what + " does not fit this replica's services: " + result.error +
               ". Start it with the [[services]] and sizes that it had before";
  } else if (result.outcome == LoadResult::Outcome::kRefused) {
    options_.tell("error: " + what + " cannot be installed: " + result.error);
  } else {
    const std::uint8_t service = service_of(link_.units.name(job.unit));
    std::string advice;
    if (std::ranges::count(options_.own_services, service) != 0) {
      has_seen_edit_ = true;
      advice = std::string(". If the code of service '") + link_.services[service]->name() +
               "' has changed, start the previous program, and put the change under a new "
               "version; see \"Changing a service\" in the manual";
    }
    options_.tell("warning: " + what +
                  " does not come to its recorded hash; the replica loads it from elsewhere" +
                  advice);
  }
  suspect.unusable.insert(job.unit);
}

void Loader::end_job(Job& job) {
  if (job.unit == kDependencyJob) return;
  Unit& unit = units_[job.unit];
  const auto is_own = [](const PlannedRead& read) { return read.source->is_own; };
  if (!job.base->is_own || was_own_root_later_ || !std::ranges::all_of(job.plan, is_own)) {
    has_fetched_ = true;
    if (!job.is_kept || job.has_failed || !keeper_->confirm(job.unit)) {
      unstored_.push_back(job.unit);
    }
  }
  if (!job.has_failed && job.ends_unit) {
    unit.stage = Stage::kLoaded;
    --units_left_;
    bytes_loaded_ += unit.bytes;
    return;
  }
  unit.stage = Stage::kWaiting;
  if (!job.has_failed) return background_.push_back(job.unit);
  counters_[LoaderCounter::kUnitsRetried].add();
  must_begin_again_ |= mode_.uses_dependency_log && unit.has_image;
  images_left_ += std::exchange(unit.has_image, false) ? 1 : 0;
  background_.push_front(job.unit);
  if (unit.urgency != Urgency::kNobody) requested_.push_front(job.unit);
}

}  // namespace annulus::recovery
