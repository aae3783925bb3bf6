#include "statemachine/execution/sequencer/sequencer.h"

#include <algorithm>
#include <utility>

#include "consensus/membership/membership.h"
#include "statemachine/batch/stream_mask.h"
#include "statemachine/batch/stream_reads.h"
#include "statemachine/execution/sequencer/batch_reading.h"
#include "statemachine/execution/speculation/speculation.h"

namespace annulus::statemachine {

using consensus::Delivery;
using consensus::DeliveryKind;
using consensus::Instance;

namespace {

bool has_writes(std::span<const SessionRun> runs) {
  return std::ranges::any_of(runs, [](const SessionRun& run) { return run.count != 0; });
}

/// The last descriptors of the ring are taken for the proposed ones, so no other may follow those.
[[maybe_unused]] bool is_proposed(const Descriptor& descriptor) {
  return descriptor.state.load(std::memory_order_relaxed) == Descriptor::State::kProposed;
}

bool has_answers(const Descriptor& descriptor) {
  return !descriptor.prepared.empty() || !descriptor.shared.empty() ||
         std::ranges::any_of(descriptor.entries,
                             [](const IndexEntry& entry) { return entry.id() != kSequencerClass; });
}

}  // namespace

Sequencer::Sequencer(ExecutionContext& context, Publisher& publisher, SystemCommands& system,
                     const SpeculationTrial& trial, Speculate speculate, WorkerCounters& counters)
    : context_(context),
      sessions_(context.state.sessions),
      publisher_(publisher),
      counters_(counters),
      speculate_(speculate),
      unpacker_(context.ring.capacity() + 1),
      placer_(context, counters),
      classifier_(context, placer_, enforcer_, credit_, system, counters),
      // Half of the ring stays free, since a decision is only taken while there is room.
      proposed_(speculate, trial, std::min(kUndecidedBatchesMax, context.ring.capacity() / 2)),
      recent_(context.options.recent_values) {}

bool Sequencer::resume() {
  if (context_.bypass.is_busy() && !context_.bypass.retire()) return false;
  while (publisher_.is_ready()) {
    if (!is_classifying_) {
      if (!publisher_.wants_upkeep()) return true;
      cancel_speculation();
      if (!publisher_.await_idle()) return false;
      publisher_.do_upkeep();
      return true;
    }
    if (classifier_.is_at_barrier()) {
      if (!publisher_.await_idle() || !classifier_.can_pass_barrier()) return false;
      publisher_.on_state_changed();
      // A restart that has to replay the barrier answers nothing until all is loaded.
      if (std::ranges::any_of(context_.executing, MemoryBudget::is_slow_to_load)) {
        context_.storage.wants_cut.store(true, std::memory_order_relaxed);
      }
    }
    Descriptor& descriptor = begin_descriptor();
    classifier_.fill(descriptor);
    is_classifying_ = !classifier_.done();
    publish(descriptor, !is_classifying_);
  }
  return false;
}

bool Sequencer::is_busy() const {
  const DescriptorRing& ring = context_.ring;
  return is_classifying_ || ring.end() - ring.retired() > proposed_.published() ||
         publisher_.is_waiting() || is_loading() || context_.bypass.is_busy();
}

bool Sequencer::drain() {
  if (!context_.bypass.retire()) return false;
  cancel_speculation();
  return resume() && publisher_.await_idle();
}

void Sequencer::jump_to(Instance instance) {
  CHECK(proposed_.published() == 0);
  sequenced_ = instance;
  proposed_.clear();
  publisher_.on_state_changed();
}

/// The instances since the last value concerned other replicas, or nobody.
void Sequencer::publish_cut(Cut& cut) {
  CHECK(is_between_values());
  cancel_speculation();
  sequenced_ = cut.through;
  Descriptor& descriptor = context_.ring.next();
  descriptor.recipient = {.instance = cut.through};
  descriptor.seals = &cut;
  descriptor.received = taken_at_;
  publisher_.publish();
}

void Sequencer::begin_loading(WaitingCommands* commands) {
  CHECK(proposed_.published() == 0);
  is_classifying_ = false;
  value_ = {};
  publisher_.begin_loading(commands, sequenced_);
}

void Sequencer::take(Delivery&& delivery, Nanos waits_since, Nanos now) {
  DCHECK(is_between_values());
  taken_at_ = now;
  waits_since_ = waits_since;
  if (delivery.kind == DeliveryKind::kDecided || delivery.kind == DeliveryKind::kDirect) {
    // The learner hears only later that some partitions have stopped concerning the replica.
    if (concerns_replica(delivery.value)) take_ordered(std::move(delivery));
  } else if (context_.state.is_given) {
    return;  // Another group has taken over, so the state is outdated. Clients ask again.
  } else if (delivery.kind == DeliveryKind::kProposed) {
    if (!is_loading()) proposed_.add(std::move(delivery), now);
  } else {
    take_unordered(std::move(delivery));
  }
}

void Sequencer::take_ordered(Delivery&& delivery) {
  sequenced_ = delivery.instance;
  recent_.insert(delivery.value.id);
  if (confirm(delivery)) return;
  cancel_speculation();
  if (delivery.value.membership() &&
      context_.state.versions.active().rules().has_named_sessions()) {
    sessions_.follow_founding(raw(consensus::founding_in(delivery.bytes.bytes())));
  }
  if (!open_ordered(std::move(delivery))) return publish_empty();
  prepare_replies();
  enforce_settings();
  BatchIndex index;
  if (!find_usable_index(index) || !sessions_.accepts(index.runs)) return classify_ordered();
  const CreditGate::Review credit = review_credit(index);
  if (credit == CreditGate::Review::kClassifier) return classify_ordered();
  proposed_.on_decided(sequenced_, !has_writes(index.runs));
  sessions_.admit(index.runs, activity_of(value_.delivery));
  if (value_.is_positioned) context_.options.local_reads->forget(value_.delivery.value.id);
  Descriptor& descriptor = describe_indexed(index);
  if (credit == CreditGate::Review::kCredit) credit_.take_reviewed(descriptor);
  publish(descriptor, true);
}

inline CreditGate::Review Sequencer::review_credit(const BatchIndex& index) {
  const consensus::PartitionMask mask = value_.delivery.value.mask;
  if (!credit_.applies_to(mask)) return CreditGate::Review::kNothing;
  if (placer_.has_other_classes(index, mask)) return CreditGate::Review::kClassifier;
  return credit_.review(value_.delivery.bytes.bytes(), index);
}

void Sequencer::classify_ordered() {
  const BatchClassifier::Job job{.activity = activity_of(value_.delivery),
                                 .is_positioned = value_.is_positioned};
  if (!begin_classifying(job)) return publish_empty();
  proposed_.on_decided(sequenced_, false);
}

/// A decided value that is no batch still gets a descriptor, because that moves executed() on.
void Sequencer::publish_empty() {
  proposed_.on_decided(sequenced_, false);
  counters_[WorkerCounter::kDropMalformedValue].add(value_.delivery.value.membership() ? 0 : 1);
  value_.header = nullptr;
  publish(begin_descriptor(), true);
}

/// Reads and queries see only decided state.
void Sequencer::take_unordered(Delivery&& delivery) {
  using Purpose = BatchClassifier::Purpose;
  const bool is_query = delivery.kind == DeliveryKind::kQuery;
  if (is_query) counters_[WorkerCounter::kQueries].add();
  if (!open(std::move(delivery))) return;
  if (is_query) {
    cancel_speculation();
    const bool is_known = recent_.contains(value_.delivery.value.id);
    begin_classifying({.purpose = is_known ? Purpose::kQueryOfSequenced : Purpose::kQuery});
    return;
  }
  counters_[WorkerCounter::kReads].add(value_.header->count);
  enforce_settings();
  BatchIndex index;
  if (!find_usable_index(index) || !index.runs.empty()) {
    cancel_speculation();
    begin_classifying({.purpose = Purpose::kReads});
    return;
  }
  Descriptor& descriptor = describe_indexed(index);
  // An escape could still undo what the workers have, so reads do not pass guesses.
  if (proposed_.published() != 0 && !publisher_.has_guesses() && descriptor.guesses.all() == 0 &&
      context_.bypass.publish(context_.ring, proposed_.published(), context_.ownership.version())) {
    counters_[WorkerCounter::kReadsBypassing].add(value_.commands);
    value_ = {};
    return;
  }
  cancel_speculation();
  publish(descriptor, true);
}

/// Returns true if the workers already have the decided value as a proposed one.
bool Sequencer::confirm(const Delivery& delivery) {
  const std::uint64_t position = context_.ring.end() - proposed_.published();
  if (!proposed_.confirm(delivery)) return false;
  Descriptor& descriptor = context_.ring.at(position);
  DCHECK(is_proposed(descriptor));
  if (context_.options.local_reads != nullptr)
    context_.options.local_reads->forget(delivery.value.id);
  sessions_.admit(descriptor.runs, activity_of(delivery));
  sessions_.end_batch();
  proposed_.on_decided(delivery.instance, !has_writes(descriptor.runs));
  descriptor.ends_value = true;
  descriptor.waits_since = waits_since_;
  descriptor.state.store(Descriptor::State::kDecided, std::memory_order_release);
  return true;
}

void Sequencer::cancel_speculation() {
  if (proposed_.published() == 0) return;
  DescriptorRing& ring = context_.ring;
  for (std::uint64_t at = ring.end() - proposed_.published(); at != ring.end(); ++at) {
    DCHECK(is_proposed(ring.at(at)));
    sessions_.cancel_speculation(ring.at(at).runs);
    ring.at(at).state.store(Descriptor::State::kCancelled, std::memory_order_release);
  }
  proposed_.on_cancelled();
}

std::uint32_t Sequencer::speculate(Nanos now) {
  DCHECK(is_between_values());
  if (now >= proposed_.deadline()) {
    cancel_speculation();
    proposed_.clear();
  }
  const std::uint32_t before = proposed_.published();
  for (const Delivery* next; (next = proposed_.next()) != nullptr && publisher_.is_ready();) {
    if (!concerns_replica(next->value)) {
      proposed_.drop_next();
    } else if (publish_proposed(*next)) {
      proposed_.on_published();
    } else {
      proposed_.block();
    }
  }
  return proposed_.published() - std::min(before, proposed_.published());
}

bool Sequencer::publish_proposed(const Delivery& delivery) {
  BatchIndex index;
  bool is_published = open(Delivery(delivery)) && find_usable_index(index) &&
                      (speculate_ == Speculate::kEverything || !has_writes(index.runs)) &&
                      sessions_.accepts(index.runs) &&
                      review_credit(index) == CreditGate::Review::kNothing;
  if (is_published) {
    prepare_replies();
    enforce_settings();
    is_published = !value_.has_revoked;
  }
  if (is_published) {
    CHECK(find_index(value_.delivery.bytes.bytes(), index));
    Descriptor& descriptor = describe_indexed(index);
    descriptor.recipient.instance = delivery.instance;
    is_published = publisher_.publish_proposed();
    is_published ? sessions_.speculate(index.runs) : descriptor.clear();
  }
  value_ = {};
  return is_published;
}

/// Makes it the open value, and unpacks it. One that cannot be unpacked stays as it is. Returns
/// false if its header is wrong.
bool Sequencer::open(Delivery&& delivery) {
  value_ = {.delivery = std::move(delivery)};
  dataplane::Slice& bytes = value_.delivery.bytes;
  if (BatchUnpacker::packed(bytes.bytes())) {
    counters_[WorkerCounter::kPacked].add();
    dataplane::Slice unpacked = unpacker_.unpack(bytes.bytes());
    if (unpacked) bytes = std::move(unpacked);
  }
  // A batch may wait long for its classes, and the network needs its buffers back.
  if (is_loading()) bytes = dataplane::copy_to_heap(bytes.bytes());
  value_.header = checked_header(value_.delivery);
  if (value_.header == nullptr) bytes.reset();
  value_.commands = value_.header != nullptr ? value_.header->count.get() : 0;
  return value_.header != nullptr;
}

inline bool Sequencer::open_ordered(Delivery&& delivery) {
  if (delivery.value.membership()) delivery.bytes.reset();  // They are no batch.
  const bool is_open = open(std::move(delivery));
  value_.is_ordered = true;
  value_.replying = false;
  return is_open;
}

/// Decides whether this replica answers the open value. If a client of this process has made a
/// positioned batch for it, that replaces the value. It has the same writes in the same order, so
/// the state does not depend on it.
void Sequencer::prepare_replies() {
  value_.replying = replies_to(value_.delivery);
  consensus::LocalReads* const local = context_.options.local_reads;
  if (local == nullptr) return;
  Delivery& delivery = value_.delivery;
  dataplane::Slice bytes = local->positioned_batch(
      {value_.header->reply_address, value_.header->reply_port}, delivery.value.id);
  if (!bytes) return;
  delivery.bytes = std::move(bytes);
  value_.header = checked_header(delivery);
  CHECK(value_.header != nullptr);
  value_.replying = value_.is_positioned = true;
}

inline void Sequencer::enforce_settings() {
  if (!context_.state.settings.is_in_use()) return;
  dataplane::Slice& bytes = value_.delivery.bytes;
  value_.has_revoked = enforcer_.review_batch(bytes) == SettingsEnforcer::Finding::kHasRevoked;
  value_.header = reinterpret_cast<const BatchHeader*>(bytes.data());
}

/// Returns false if the open value has to go to the classifier.
inline bool Sequencer::find_usable_index(BatchIndex& index) const {
  return !value_.has_revoked && !classifier_.is_needed_for(value_.delivery.value.mask) &&
         find_index(value_.delivery.bytes.bytes(), index);
}

/// The clients of a batch that cannot be unpacked are told so.
bool Sequencer::begin_classifying(const BatchClassifier::Job& job) {
  const std::span<const std::byte> bytes = value_.delivery.bytes.bytes();
  if (BatchUnpacker::packed(bytes)) {
    is_classifying_ = classifier_.begin_unreadable(value_.header->count);
    counters_[WorkerCounter::kRefusedPacked].add(is_classifying_ ? 1 : 0);
  } else {
    is_classifying_ = classifier_.begin(bytes, value_.delivery.value.mask, job);
  }
  if (!is_classifying_) value_.delivery.bytes.reset();
  return is_classifying_;
}

Descriptor& Sequencer::begin_descriptor() {
  Descriptor& descriptor = context_.ring.next();
  const Delivery& delivery = value_.delivery;
  const bool is_read = delivery.kind == DeliveryKind::kRead;
  const consensus::PartitionMask held = context_.held_partitions();
  descriptor.recipient = {
      .value = delivery.value.id,
      .to = {},
      // Reads name an instance up to which nothing else concerned the replica.
      .instance = is_read ? std::max(sequenced_, delivery.instance) : sequenced_,
      .stale = is_read && delivery.instance != Instance{},
      .partitions = held == consensus::kAllPartitions ? std::uint8_t{0} : pack_run(held)};
  // A single worker gains nothing from a guess, except the bound on growth that speculation needs.
  placer_.allow_guesses(!is_loading() && (publisher_.has_several_owners() ||
                                          delivery.kind == DeliveryKind::kProposed));
  placer_.allow_partial_state(is_loading());
  // A batch of reads goes to one group only, so its client must hear if that was the wrong one.
  placer_.skip_other_groups(context_.has_other_groups() && is_stream_mask(delivery.value.mask) &&
                            !is_read);
  descriptor.commands = 0;
  if (const BatchHeader* const header = value_.header) {
    descriptor.recipient.to = {header->reply_address, header->reply_port};
    descriptor.commands = value_.commands;
    if (value_.is_positioned) descriptor.recipient.value.sequence |= kPositionedBit;
  }
  descriptor.replying = value_.replying;
  descriptor.batch = delivery.bytes;
  descriptor.received = delivery.received;
  descriptor.waits_since = waits_since_;
  return descriptor;
}

Descriptor& Sequencer::describe_indexed(const BatchIndex& index) {
  Descriptor& descriptor = begin_descriptor();
  descriptor.first_command = 0;
  descriptor.first_offset = sizeof(BatchHeader);
  descriptor.commands_end = index.commands_end;
  descriptor.entries = index.entries;
  descriptor.runs = index.runs;
  descriptor.declared_services = index.footer.services;
  descriptor.growth = {
      index.footer.services, ordinary_growth(index.commands_end, index.entries.size()),
      (index.footer.services & kOutputsBit) != 0, static_cast<std::uint32_t>(index.entries.size())};
  placer_.complete_index(descriptor, index, value_.delivery.value.mask);
  if (!sessions_.names().records().empty() && context_.stops_names_in_execution()) {
    for (const SessionRun& run : index.runs) {
      const auto named =
          run.count != 0 ? sessions_.named_run(run.session, run.first) : std::nullopt;
      if (named) descriptor.named_runs.push_back(*named);
    }
  }
  descriptor.is_raced = value_.delivery.may_race && can_race(descriptor);
  counters_[WorkerCounter::kRaced].add(descriptor.is_raced ? 1 : 0);
  return descriptor;
}

/// A batch with reads has to wait for its replier anyway. Outputs raise their hints after the
/// replies, and a client must notice if the replier has died without sending those.
bool Sequencer::can_race(const Descriptor& descriptor) const {
  if (descriptor.replying || value_.header->replier == kNoReplica || is_loading()) return false;
  const DescriptorRing& ring = context_.ring;
  std::size_t writes = 0;
  for (const SessionRun& run : descriptor.runs) writes += run.count;
  return writes == descriptor.entries.size() && !descriptor.growth.has_outputs &&
         ring.end() - ring.retired() <= proposed_.published() + consensus::kRaceBacklogMax;
}

void Sequencer::publish(Descriptor& descriptor, bool is_last) {
  DCHECK(proposed_.published() == 0 && is_last != is_classifying_);
  descriptor.is_ordered = value_.is_ordered;
  descriptor.ends_value = is_last && value_.is_ordered;
  if (value_.delivery.kind == DeliveryKind::kQuery) {
    descriptor.ends_query = is_last;
    counters_[has_answers(descriptor) ? WorkerCounter::kQueriesAnswered
                                      : WorkerCounter::kQueriesUnanswered]
        .add();
  }
  if (is_last) {
    sessions_.end_batch();
    value_.delivery.bytes.reset();
  }
  publisher_.publish();
}

/// Old reads are not replayed, because one that has crashed the service would do so at every start.
/// A client that still waits for their batch sends a query. No query can answer a carried read, so
/// those of the key-value store are replayed.
bool Sequencer::replies_to(const Delivery& delivery) {
  const std::uint16_t replier = value_.header->replier;
  if (delivery.kind == DeliveryKind::kDirect) return replier != kNoReplica;
  if (delivery.is_replayed && classifier_.has_reads_to_pass_over(value_.delivery.bytes.bytes()))
    return false;
  return replier == kAnyReplica || replier == context_.options.replies.replica ||
         names_replier(delivery.value.mask, context_.options.replies.replica);
}

bool Sequencer::concerns_replica(const consensus::Value& value) const {
  if (context_.held_partitions() == consensus::kAllPartitions) return true;
  return intersects(value.mask, context_.held_partitions()) && !context_.state.is_given;
}

/// A session has to end in all partitions or in none, and these admit different commands of it. So
/// in a cluster that was founded with partitions, only keep-alives count as activity.
Instance Sequencer::activity_of(const Delivery& delivery) const {
  const consensus::PartitionMask mask = delivery.value.mask;
  const bool is_whole_stream = is_stream_mask(mask) && contains(mask, consensus::kAllSlices) &&
                               context_.state.versions.active().rules().can_grow();
  const bool is_seen_by_all = mask == consensus::kAllPartitions || is_whole_stream;
  return context_.options.partitions == 1 && is_seen_by_all ? delivery.instance : Instance{};
}

}  // namespace annulus::statemachine
