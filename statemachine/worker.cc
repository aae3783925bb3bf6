#include "statemachine/worker.h"

#include <algorithm>
#include <string>
#include <utility>

#include "consensus/messages.h"
#include "statemachine/on_demand_restore.h"

namespace annulus::statemachine {

using consensus::DeliveryKind;
using consensus::Instance;

namespace {

/// A turn of the worker takes no longer than this many commands do, batches however large: what
/// shares its core is what keeps it fed.
constexpr std::uint64_t kCommandsPerTurn = 256;
/// In a turn, while much is put off: they execute more of it than a turn adds.
constexpr std::uint32_t kRestoreStepsMax = 16;

/// One in each section, those being taken and answered, and a query.
constexpr std::uint32_t kValuesOpenMax = Section::kOpenMax + 3;

/// For replies: of a call of a service, of an atomic group, of each section, and of what is
/// executed ahead.
constexpr std::uint32_t pieces_of(const WorkerOptions& options) {
  return 2 + (options.workers > 1 ? Section::kOpenMax : 0) +
         (options.speculates ? Speculation::kValuesMax : 0);
}

std::uint32_t most_classes(const std::vector<Service*>& services) {
  std::uint32_t most = SessionTable::key_classes();
  for (const Service* service : services) {
    if (service != nullptr) most = std::max(most, service->key_classes());
  }
  return most;
}

}  // namespace

Worker::Worker(const WorkerOptions& options, std::vector<Service*> services, const Rings& rings)
    : options_(options),
      services_(std::move(services)),
      rings_(rings),
      sessions_(options.sessions),
      writer_(options.replies, rings.replies),
      recent_(options.recent_values),
      idle_({options.node, options.epoch, options.session_idle}, sessions_, rings.proposals),
      limits_(options.limits, options.node, services_, sessions_),
      class_hashes_(most_classes(services_)),
      unpacker_(kValuesOpenMax),
      commands_(kCommandsPerBatchMax),
      parts_(std::min<std::size_t>(kAtomicPartsMax, options.reply_bytes_max / sizeof(ReplyEntry))),
      reply_memory_(pieces_of(options), kGroupMax, options.reply_bytes_max),
      scratch_(reply_memory_.take()),
      atomic_scratch_(reply_memory_.take()),
      long_pool_(1, kBodyBytesMax),
      long_body_(long_pool_.allocate()),
      replies_({scratch_.mutable_data(), scratch_.size()}, reply_entries_, options.reply_bytes_max,
               sizeof(ReplyEntry)) {
  CHECK(options.reply_bytes_max <= kReplyBytesMax && options.reply_bytes_max % 8 == 0);
  CHECK(services_.empty() || services_[kSystemService] == nullptr);
  const ExecutionMode* const mode = find_execution_mode(options.execution);
  CHECK(options.workers > 0 && options.workers <= kWorkersMax && mode != nullptr);
  if (options.workers > 1 && mode->parallelizer != nullptr) {
    sections_ = std::make_unique<Sections>(
        mode->parallelizer({options.workers, options.sections_per_balance}), options.workers,
        options.reply_bytes_max, services_, sessions_, reply_memory_);
  }
  if (options.audit_period != 0) {
    CHECK(rings.state != nullptr);
    auditor_ =
        std::make_unique<StateAuditor>(options.audit_period, sessions_, services_, *rings.state);
  }
  if (options.partitions == 1) return;
  CHECK(rings.state != nullptr);
  division_ = std::make_unique<Division>(options.partitions, options.starts, services_, sessions_,
                                         rings.state->partitions());
  tell_partitions();
}

dataplane::PollResult Worker::poll(Nanos now, std::uint32_t budget) {
  if (order_ != nullptr) order_at_ = order_->poll(now);
  if (sections_ == nullptr) return turn(now, budget);
  const std::uint64_t before = sections_->steps();
  choice_.note(now, busy_, counters_[WorkerCounter::kCommands].get());
  dataplane::PollResult result = turn(now, budget);
  busy_ = result.work != 0 || progress_.open || !sections_->empty();
  result.work += static_cast<std::uint32_t>(sections_->steps() - before);
  return result;
}

dataplane::PollResult Worker::turn(Nanos now, std::uint32_t budget) {
  std::uint32_t work = 0;
  if (auditor_ != nullptr) auditor_->on_turn(now);
  if (saver_ != nullptr && !save_state(now)) return {1, now};
  if (giver_ != nullptr && !give_state(now)) return {1, now};
  if (installer_ != nullptr) {
    writer_.flush();
    const StateInstaller::Outcome outcome =
        installer_->step(std::min(options_.install_bytes_per_turn, options_.state_bytes_per_turn));
    if (outcome != StateInstaller::Outcome::kWorking) end_install(outcome);
    return {1, now};
  }
  if (rings_.state != nullptr && !give_range(now, work)) return {1, now};
  answer_state_hashes(now);
  if (audits() && now >= auditor_->deadline()) {
    if (settled(now)) auditor_->step(executed(), executed(), now);
    return {work, now};
  }
  const std::uint64_t enough = counters_[WorkerCounter::kCommands].get() + kCommandsPerTurn;
  while (work < budget && counters_[WorkerCounter::kCommands].get() < enough) {
    // Nothing is executed before the replies of what came before are on their way.
    if (!writer_.flush()) {
      counters_[WorkerCounter::kReplyRingFull].add();
      publish_counters();
      return {work, now};
    }
    if (!go_on(now)) break;
    consensus::Delivery* delivery = rings_.deliveries.front();
    if (delivery == nullptr) break;
    if (!take(*delivery, now)) break;
    rings_.deliveries.pop();
    ++work;
    if (installer_ != nullptr) return {work, now};
  }
  if (sections_ != nullptr) collect(now);
  writer_.flush();
  for (std::uint32_t i = 0; restore_ != nullptr && i < kRestoreStepsMax; ++i) {
    if (i != 0 && !restore_->crowded()) break;
    go_on_restoring();
  }
  if (fetch_ != nullptr && go_on_fetching()) ++work;
  publish_counters();  // limits_.propose() goes by the published figures.
  limits_.propose(idle_.proposal(), restore_ == nullptr && fetch_ == nullptr, now);
  if (division_ != nullptr) division_->poll(idle_.proposal(), now);
  Nanos deadline = std::min(idle_.poll(now), fetch_ == nullptr ? kNever : now + kMillisecond);
  if (audits()) deadline = std::clamp(auditor_->deadline(), now, std::max(now, deadline));
  const bool restores = restore_ != nullptr && !restore_->whole();
  using Phase = consensus::PartExchange::Phase;
  const bool saves = saver_ != nullptr && rings_.state->parts().phase() == Phase::kWanted;
  if (giver_ != nullptr || saves || restores) return {work + 1, now};
  const bool waits =
      progress_.open || saver_ != nullptr || (sections_ != nullptr && !sections_->empty());
  return {work, writer_.idle() && !waits ? std::min(deadline, order_at_) : now};
}

/// False: it has to wait until the other workers are done with what came before.
bool Worker::take(consensus::Delivery& delivery, Nanos now) {
  if (delivery.kind == DeliveryKind::kProposed) {
    work_ahead(delivery);
    return true;
  }
  if (restore_ != nullptr && delivery.kind != DeliveryKind::kInstallState) {
    // What is damaged is replaced, and the values until then with it.
    if (!restore_->status()) return true;
    if (restore_->holds_all()) return false;
  }
  if (fetch_ != nullptr && !fetch_->status() && delivery.kind != DeliveryKind::kInstallState) {
    return true;  // likewise
  }
  if (delivery.kind == DeliveryKind::kQuery || delivery.kind == DeliveryKind::kRead) {
    if (!settled(now)) return false;
    std::uint32_t count = 0;
    const bool reads = delivery.kind == DeliveryKind::kRead;
    if (!reads) counters_[WorkerCounter::kQueries].add();
    current_.header = parse(delivery, count);
    if (current_.header == nullptr) return true;
    reads ? answer_reads(delivery, count) : answer_query(delivery, count);
    return true;
  }
  if (delivery.kind != DeliveryKind::kDecided && delivery.kind != DeliveryKind::kDirect) {
    const bool replaces = delivery.kind == DeliveryKind::kInstallState;
    if (!settled(now) || (!replaces && !whole())) return false;
    begin_state(delivery);
    return true;
  }
  if (audits() && auditor_->due_before(delivery.instance, now)) {
    if (settled(now)) auditor_->step(executed(), delivery.instance - 1, now);
    return false;
  }
  Instance asked;
  // A state on disk becomes whole only by the values that were ordered while it was written.
  const bool uneven = restore_ != nullptr && !caught_up();
  if (hash_exchange_.pending(asked) && delivery.instance > asked && !uneven) {
    if (!settled(now) || !whole()) return false;
    answer_state_hashes(now);
  }
  if (!take_value(delivery)) return false;
  go_on(now);
  answer_state_hashes(now);
  return true;
}

bool Worker::take_value(consensus::Delivery& delivery) {
  // The learner is ahead, and hears only later what does not concern the replica any more.
  if (division_ != nullptr && !intersects(delivery.value.mask, division_->held())) return true;
  const bool alone = sections_ == nullptr || sections_->empty();
  std::uint32_t count = 0;
  const BatchHeader* const header = parse(delivery, count);
  const bool skipped =
      DEFECT(kReplicaSkipsWrite) && rings_.deliveries.size() == rings_.deliveries.capacity();
  if (header == nullptr || skipped) {
    if (!alone) return false;
    idle_.on_delivered(delivery.value.id);
    if (!skipped) counters_[WorkerCounter::kDropMalformedValue].add();
    executed_.store(raw(delivery.instance), std::memory_order_release);
    return true;
  }
  idle_.on_delivered(delivery.value.id);
  look_ahead(count != 0 && commands_[0].header->flags == kReadOnly);
  const std::uint16_t replier = header->replier;
  const bool replying = delivery.kind == DeliveryKind::kDirect
                            ? replier != kNoReplica
                            : replier == kAnyReplica || replier == options_.replies.replica;
  const bool early =
      alone && !speculation_.empty() && speculation_.find(delivery.value.id) != nullptr;
  const bool spread =
      sections_ != nullptr && restore_ == nullptr && fetch_ == nullptr && !early &&
      (options_.values_waiting == 0 ||
       (choice_.spreads() && (!alone || rings_.deliveries.size() > options_.values_waiting)));
  const Instance instance = delivery.instance;
  progress_ = {.value = {std::move(delivery), header, instance, replying},
               .count = count,
               .alone_to = spread ? 0 : count,
               .open = true};
  if (order_ != nullptr) note_order(progress_.value, count);
  return true;
}

/// What is packed becomes whole. If it cannot be, its commands become such as are malformed, for
/// its clients are to hear of it.
bool Worker::parse_commands(dataplane::Slice& batch, std::uint32_t& count) {
  static const CommandHeader kNoCommand{.service = 0xff, .flags = 0xff};
  if (!BatchUnpacker::packed(batch.bytes())) return parse_batch(batch.bytes(), commands_, count);
  counters_[WorkerCounter::kPacked].add();
  const bool refused =
      DEFECT(kPackedRefusedIfBusy) && rings_.deliveries.size() == rings_.deliveries.capacity();
  dataplane::Slice whole = refused ? dataplane::Slice() : unpacker_.unpack(batch.bytes());
  if (whole) {
    batch = std::move(whole);
    return parse_batch(batch.bytes(), commands_, count);
  }
  count = reinterpret_cast<const BatchHeader*>(batch.data())->count;
  if (count > commands_.size()) return false;
  counters_[WorkerCounter::kRefusedPacked].add();
  std::fill_n(commands_.begin(), count, Command{&kNoCommand, {}});
  return true;
}

/// Parses the value; its header must say what was voted on.
const BatchHeader* Worker::parse(consensus::Delivery& delivery, std::uint32_t& count) {
  if (!parse_commands(delivery.bytes, count)) return nullptr;
  const auto* header = reinterpret_cast<const BatchHeader*>(delivery.bytes.data());
  const consensus::ValueId& id = delivery.value.id;
  const bool same = header->proposer == raw(id.proposer) && header->epoch == id.epoch &&
                    header->sequence == id.sequence && header->mask == raw(delivery.value.mask);
  return same ? header : nullptr;
}

/// Goes on with the value that was taken. False: it has to wait for the other workers.
bool Worker::go_on(Nanos now) {
  Progress& progress = progress_;
  if (!progress.open) return true;
  while (progress.next < progress.count) {
    if (progress.next >= progress.alone_to) {
      const bool handed_out = hand_out();
      collect(now);
      if (handed_out) continue;
      if (progress.next >= progress.alone_to) return false;
    }
    if (sections_ != nullptr) {
      if (!sections_->empty()) return false;
      sections_->forget_room();
      limits_.publish();
    }
    if (!progress.begun) {
      if (!writer_.flush()) return false;
      begin(std::move(progress.value));
      progress.begun = true;
    }
    if (fetch_ != nullptr && pass_over(progress.next)) {
      answer_lacks_ = true;
      ++progress.next;
      continue;
    }
    if (division_ != nullptr && division_->divides(commands_[progress.next])) {
      if (!divide(commands_[progress.next])) return false;
      ++progress.next;
      continue;
    }
    if (restore_ != nullptr && restore_->moves_on(commands_[progress.next])) {
      move_on(progress.next++);
      continue;
    }
    if (restore_ != nullptr && restore_->again(current_.instance)) {
      if (!again(progress.next)) return false;
      ++progress.next;
      continue;
    }
    if (restore_ != nullptr && !ready(commands_[progress.next])) return false;
    if (commands_[progress.next].header->service == kSystemService) {
      run_system(progress.next++);
    } else {
      progress.next = run_group(progress.next, progress.alone_to);
    }
  }
  if (!progress.last_handed_out) {
    if (sections_ != nullptr && !sections_->empty()) return false;
    if (!progress.begun) {
      if (!writer_.flush()) return false;
      begin(std::move(progress.value));
    }
    end(now);
  }
  progress.open = false;
  return true;
}

void Worker::begin(OpenValue&& value) {
  current_ = std::move(value);
  begin_answer({current_.delivery.value.id,
                {current_.header->reply_address, current_.header->reply_port},
                current_.instance});
}

void Worker::end(Nanos now) {
  const consensus::Delivery& delivery = current_.delivery;
  sessions_.end_batch();
  const ReplyWriter::Kept answer = writer_.end();
  recent_.insert(delivery.value.id,
                 std::exchange(answer_lacks_, false) ? ReplyWriter::Kept{} : answer);
  counters_[WorkerCounter::kValues].add();
  counters_[WorkerCounter::kCommands].add(current_.header->count);
  executed_ns_.record(static_cast<std::uint64_t>(std::max<Nanos>(now - delivery.received, 0)));
  executed_.store(raw(delivery.instance), std::memory_order_release);
  current_ = {};
}

void Worker::answer_state_hashes(Nanos now) {
  Instance at;
  if (!hash_exchange_.pending(at) || fetch_ != nullptr) return;
  consensus::Delivery* next = rings_.deliveries.front();
  const bool past = next != nullptr && next->kind != DeliveryKind::kQuery &&
                    next->kind != DeliveryKind::kInstallState && next->instance > at;
  if ((executed() < at && !past) || !settled(now) || !whole()) return;
  counters_[WorkerCounter::kStateHashes].add();
  const StateHashes hashes = compute_hashes();
  if (auditor_ != nullptr && hashes.kept != hashes.recomputed) auditor_->report_corrupt();
  hash_exchange_.answer(hashes);
}

StateHashes Worker::compute_hashes() {
  StateHashes result;
  result.executed = executed();
  result.sessions = sessions_.count();
  const auto fold = [&](const auto& source) {
    const std::span classes{class_hashes_.data(), source.key_classes()};
    source.hashes(classes);
    result.kept = fold_hashes(result.kept, classes);
    source.recompute_hashes(classes);
    result.recomputed = fold_hashes(result.recomputed, classes);
  };
  fold(sessions_);
  for (const Service* each : services_) {
    if (each != nullptr) fold(*each);
  }
  return result;
}

void Worker::publish_counters() {
  const auto lacks = [this](std::uint64_t classes, std::uint64_t bytes, std::uint64_t commands) {
    counters_[WorkerCounter::kClassesMissing].set(classes);
    counters_[WorkerCounter::kBytesMissing].set(bytes);
    counters_[WorkerCounter::kCommandsWaiting].set(commands);
  };
  if (fetch_ != nullptr) {
    lacks(fetch_->classes_missing(), fetch_->bytes_missing(), fetch_->commands_kept());
  } else if (restore_ != nullptr) {
    lacks(restore_->missing(), restore_->bytes_missing(), restore_->commands_waiting());
  } else {
    lacks(0, 0, 0);
  }
  counters_[WorkerCounter::kOldCommands].set(restore_ == nullptr ? 0 : restore_->old_left());
  if (sections_ != nullptr) counters_[WorkerCounter::kSectionRuns].set(sections_->runs());
  if (sections_ != nullptr) counters_[WorkerCounter::kOwnersMoved].set(sections_->moves());
  if (sections_ == nullptr || sections_->empty()) limits_.publish();
  counters_[WorkerCounter::kReplyFrames].set(writer_.frames());
  counters_[WorkerCounter::kReplyStreams].set(writer_.streams());
  counters_[WorkerCounter::kExpiryProposals].set(idle_.proposals());
}

void Worker::add_counters(dataplane::Registry& registry, const std::string& node) {
  registry.add(node, "stage.worker", stage_counters());
  for (dataplane::Stage* executor : executors()) {
    registry.add(node, std::string("stage.") + executor->name(), executor->stage_counters());
  }
  registry.add(node, "worker", counters_);
  if (auditor_ != nullptr) registry.add(node, "audit", auditor_->counters());
  limits_.add_counters(registry, node);
  registry.add(node, "received_to_executed_ns", executed_ns_);
}

std::string Worker::memory_plan(const WorkerOptions& options) {
  const auto line = [](std::uint64_t bytes, const char* what) {
    return std::to_string(bytes) + " bytes: " + what + "\n";
  };
  return line(std::uint64_t{options.sessions.segment_bytes} * options.sessions.segments_max,
              "sessions, touched as they open") +
         line(std::uint64_t{options.sessions.sessions_max} * 45,
              "index of sessions, hashes, idle times") +
         line(std::uint64_t{options.replies.block_bytes} * options.replies.blocks,
              "replies kept and in flight") +
         line(ReplyMemory::bytes(pieces_of(options), kGroupMax, options.reply_bytes_max),
              "replies of what is executed together, touched as they grow") +
         line(options.put_off_bytes,
              "commands that wait for state from disk or peers, touched as they come") +
         line(2 * consensus::kRangePlaces * options.range_bytes,
              "ranges from and for a peer, on their way only; more where a key class is larger") +
         line(kBodyBytesMax, "a command that came in pieces, touched as they grow") +
         line(std::uint64_t{kValuesOpenMax} * kUnpackedBytesMax,
              "batches that came compressed, touched as they do") +
         line(std::uint64_t{options.recent_values} * sizeof(RecentValues::Entry),
              "values executed lately");
}

}  // namespace annulus::statemachine
