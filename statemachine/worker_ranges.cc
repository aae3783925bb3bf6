// The worker's part in recovery by range: executing while it lacks some (range_recovery.h), and
// copying them for a peer that does.
#include <algorithm>
#include <cstdio>

#include "statemachine/worker.h"

namespace annulus::statemachine {

void Worker::begin_fetching(std::span<const LeftOut> left_out) {
  const RangeRecovery::Options options{options_.range_bytes, options_.put_off_bytes,
                                       counters_[WorkerCounter::kStatesInstalled].get() << 40};
  fetch_ = std::make_unique<RangeRecovery>(StateParts{sessions_, services_}, left_out, options,
                                           rings_.state->ranges(), replies_);
  rings_.state->stand(consensus::StateExchange::Standing::kFetching);
}

void Worker::end_fetching() {
  if (fetch_ == nullptr) return;
  counters_[WorkerCounter::kRangesLost].add(fetch_->lost());
  fetch_.reset();
  for (auto& fetched = rings_.state->ranges().fetched; fetched.front() != nullptr;) fetched.pop();
  rings_.state->stand(consensus::StateExchange::Standing::kWhole);
}

/// False: there was nothing to do.
bool Worker::go_on_fetching() {
  using Standing = consensus::StateExchange::Standing;
  if (progress_.open) return false;
  const bool worked = fetch_->step(executed());
  if (fetch_->whole()) {
    counters_[WorkerCounter::kFetchedByRange].add();
    end_fetching();
  } else if (!fetch_->status() && rings_.state->standing() != Standing::kWantsWhole) {
    if (options_.tells) {
      std::fprintf(stderr,
                   "warning: this replica cannot fetch its state by ranges: %s. It fetches a whole "
                   "copy, during which its peer pauses\n",
                   fetch_->status().error().message.c_str());
    }
    counters_[WorkerCounter::kRangesGivenUp].add();
    rings_.state->stand(Standing::kWantsWhole);
    return true;
  }
  return worked;
}

bool Worker::lacks_ranges(const Command& command) {
  if (fetch_ == nullptr || fetch_->classes_missing() == 0) return false;
  const std::optional<Parts> parts = parts_of(command);
  return parts && !std::ranges::all_of(std::span(parts_).first(parts->count),
                                       [this](const auto& part) { return fetch_->has(part); });
}

/// False: it is to be executed as ever.
bool Worker::pass_over(std::uint32_t index) {
  const Command& command = commands_[index];
  const CommandHeader& header = *command.header;
  if (division_ != nullptr && division_->divides(command)) fetch_->give_up("partitions move");
  if (limits_.is_barrier(command)) fetch_->give_up("a memory limit changes");
  if (!fetch_->status()) return true;
  if (header.flags != 0) return lacks_ranges(command);
  const std::optional<Parts> parts = parts_of(command);
  if (!parts || fetch_->classes_missing() == 0) return false;
  const std::span all = std::span(parts_).first(parts->count);
  bool here = true;
  for (const AtomicCommand& part : all) {
    fetch_->reserve(part);
    here &= fetch_->has(part);
  }
  if (parts->all_or_nothing && !limits_.has_room_for(all)) {
    fetch_->give_up("a transaction may be refused for lack of memory");
  }
  if (!fetch_->status()) return true;
  if (here || !sessions_.admits(header)) return false;
  if (parts->conditional) fetch_->give_up("a transaction depends on one that is missing");
  sessions_.put_off(sessions_.admit(header, activity(current_)).place);
  fetch_->lack_answer(header.session);
  for (const AtomicCommand& part : all) {
    if (fetch_->status() && !reads_only(part.service, part.body)) {
      fetch_->apply(part, current_.instance);
    }
  }
  const bool system = header.service == kSystemService;
  if (system && command.body[0] == static_cast<std::byte>(SystemCommand::kLong)) drop_long(header);
  counters_[WorkerCounter::kLeftToPeers].add();
  return true;
}

/// Copies one that a peer has asked for. False: the other workers are to be done first.
bool Worker::give_range(Nanos now, std::uint32_t& work) {
  consensus::RangeExchange& ranges = rings_.state->ranges();
  consensus::RangeCopy* const copy = ranges.asked.front();
  if (copy == nullptr || ranges.copied.full()) return true;
  if (fetch_ == nullptr && restore_ == nullptr) {
    if (executed() < copy->position) return true;
    writer_.flush();
    if (!settled(now)) return false;
    copy_range({sessions_, services_}, executed(), *copy);
  }
  CHECK(ranges.copied.push(std::move(*copy)));
  ranges.asked.pop();
  ++work;
  return true;
}

}  // namespace annulus::statemachine
