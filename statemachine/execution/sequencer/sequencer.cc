#include "statemachine/execution/sequencer/sequencer.h"

#include <algorithm>
#include <utility>

#include "dataplane/defect.h"
#include "statemachine/batch/stream_mask.h"
#include "statemachine/batch/stream_reads.h"
#include "statemachine/execution/speculation/speculation.h"

namespace annulus::statemachine {

using consensus::Delivery;
using consensus::DeliveryKind;
using consensus::Instance;

namespace {

/// Null unless the batch says of itself what was voted on.
const BatchHeader* checked_header(const Delivery& delivery) {
  if (delivery.bytes.size() < sizeof(BatchHeader)) return nullptr;
  const auto* header = reinterpret_cast<const BatchHeader*>(delivery.bytes.data());
  const consensus::ValueId& id = delivery.value.id;
  const bool agrees = header->proposer == raw(id.proposer) && header->epoch == id.epoch &&
                      header->sequence == id.sequence && header->mask == raw(delivery.value.mask);
  return agrees ? header : nullptr;
}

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
      classifier_(context, placer_, system, counters),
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
  sequenced_ = instance;
  proposed_.clear();
  publisher_.on_state_changed();
}

/// The instances since the last value concerned other replicas, or nobody.
void Sequencer::publish_cut(Cut& cut) {
  if (!DEFECT(kSpeculationCopied)) cancel_speculation();
  sequenced_ = cut.through;
  Descriptor& descriptor = context_.ring.next();
  descriptor.recipient = {.instance = cut.through};
  descriptor.seals = &cut;
  publisher_.publish();
}

void Sequencer::begin_loading(WaitingCommands* commands, const MemoryBudget& room) {
  is_classifying_ = false;
  value_ = {};
  publisher_.begin_loading(commands, room, sequenced_);
}

void Sequencer::set_importer(std::unique_ptr<Importer> importer) {
  importer_ = std::move(importer);
  if (importer_ != nullptr && sequenced_ >= importer_->through()) finish_import();
}

void Sequencer::finish_import() {
  std::exchange(importer_, nullptr)->finish();
  publisher_.on_state_changed();
}

void Sequencer::take(Delivery&& delivery, bool is_backlogged, Nanos now) {
  if (delivery.kind == DeliveryKind::kDecided || delivery.kind == DeliveryKind::kDirect) {
    // The learner hears only later that some partitions have stopped concerning the replica.
    if (concerns_replica(delivery.value)) take_ordered(std::move(delivery), is_backlogged);
  } else if (importer_ != nullptr || context_.state.is_given) {
    return;  // The state is not that of any one instance yet, or is outdated. Clients ask again.
  } else if (delivery.kind == DeliveryKind::kProposed) {
    if (!is_loading()) proposed_.add(std::move(delivery), now);
  } else {
    take_unordered(std::move(delivery));
  }
}

void Sequencer::take_ordered(Delivery&& delivery, bool is_backlogged) {
  sequenced_ = delivery.instance;
  recent_.insert(delivery.value.id);
  if (confirm(delivery)) return;
  cancel_speculation();
  if (importer_ != nullptr && sequenced_ > importer_->through()) finish_import();
  const Instance activity = activity_of(delivery);
  const bool is_membership = delivery.value.membership();
  if (is_membership) delivery.bytes.reset();  // They are no batch.
  const bool is_open = open(std::move(delivery), DEFECT(kPackedRefusedIfBusy) && is_backlogged) &&
                       !(DEFECT(kReplicaSkipsWrite) && is_backlogged);
  value_.is_ordered = true;
  value_.replying = is_open && importer_ == nullptr && replies_to(value_.delivery);
  if (is_open && importer_ == nullptr) add_positioned_reads();
  BatchIndex index;
  const bool is_indexed = is_open && may_use_index() && importer_ == nullptr &&
                          find_index(value_.delivery.bytes.bytes(), index) &&
                          sessions_.accepts(index.runs);
  proposed_.on_decided(sequenced_, is_indexed && !has_writes(index.runs));
  if (is_indexed) {
    sessions_.admit(index.runs, activity);
    if (value_.is_positioned) context_.options.local_reads->forget(value_.delivery.value.id);
    publish(describe_indexed(index), true);
  } else if (!is_open || !begin_classifying({.activity = activity,
                                             .importer = importer_.get(),
                                             .is_positioned = value_.is_positioned})) {
    // An empty descriptor moves executed() on.
    counters_[WorkerCounter::kDropMalformedValue].add(is_membership ? 0 : 1);
    value_.header = nullptr;
    publish(begin_descriptor(), true);
  }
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
  BatchIndex index;
  if (!may_use_index() || !find_index(value_.delivery.bytes.bytes(), index) ||
      !index.runs.empty()) {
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
  bool is_published = open(Delivery(delivery)) && may_use_index() &&
                      find_index(value_.delivery.bytes.bytes(), index) &&
                      (speculate_ == Speculate::kEverything || !has_writes(index.runs)) &&
                      sessions_.accepts(index.runs);
  if (is_published) {
    value_.replying = replies_to(delivery);
    add_positioned_reads();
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
bool Sequencer::open(Delivery&& delivery, bool refuses_packed) {
  value_ = {.delivery = std::move(delivery)};
  dataplane::Slice& bytes = value_.delivery.bytes;
  if (BatchUnpacker::packed(bytes.bytes())) {
    counters_[WorkerCounter::kPacked].add();
    dataplane::Slice unpacked =
        refuses_packed ? dataplane::Slice() : unpacker_.unpack(bytes.bytes());
    if (unpacked) bytes = std::move(unpacked);
  }
  // A batch may wait long for its classes, and the network needs its buffers back.
  if (is_loading()) bytes = dataplane::copy_to_heap(bytes.bytes());
  value_.header = checked_header(value_.delivery);
  if (value_.header == nullptr) bytes.reset();
  value_.commands = value_.header != nullptr ? value_.header->count.get() : 0;
  return value_.header != nullptr;
}

/// Replaces the open value by its positioned batch, if a client of this process has made one. That
/// has the same writes in the same order, so the state does not depend on it.
void Sequencer::add_positioned_reads() {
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

/// A client of an earlier release does not know that a cluster with one partition can be split. It
/// would take the answer of one group for that of all.
bool Sequencer::is_refused() const {
  return context_.options.has_slices && context_.has_other_groups() &&
         !is_stream_mask(value_.delivery.value.mask);
}

bool Sequencer::has_other_tag_rules() const {
  const consensus::PartitionMask mask = value_.delivery.value.mask;
  return is_stream_mask(mask) && tag_rules_version_of(mask) != context_.state.tag_rules.version;
}

/// The clients of a batch that cannot be unpacked are told so.
bool Sequencer::begin_classifying(BatchClassifier::Job job) {
  job.is_refused = is_refused();
  job.has_other_tag_rules = has_other_tag_rules();
  job.is_skipped =
      (job.has_other_tag_rules && context_.has_other_groups()) ||
      (context_.state.fence.is_up() && job.purpose != BatchClassifier::Purpose::kReads);
  const std::span<const std::byte> bytes = value_.delivery.bytes.bytes();
  if (BatchUnpacker::packed(bytes)) {
    is_classifying_ = classifier_.begin_unreadable(value_.header->count);
    counters_[WorkerCounter::kRefusedPacked].add(is_classifying_ ? 1 : 0);
  } else {
    is_classifying_ = classifier_.begin(bytes, job);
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
  // Only a client with a stream mask learns the tag rules.
  const bool ignores_classes =
      index.footer.has_hash_tags() != context_.options.hash_tags ||
      (!context_.state.tag_rules.bytes.empty() && !is_stream_mask(value_.delivery.value.mask));
  if (ignores_classes || index.footer.has_undeclared() || placer_.skips_other_groups()) {
    placer_.place_undeclared(descriptor, ignores_classes);
  }
  return descriptor;
}

void Sequencer::publish(Descriptor& descriptor, bool is_last) {
  descriptor.is_ordered = value_.is_ordered;
  descriptor.ends_value = is_last && value_.is_ordered;
  if (value_.delivery.kind == DeliveryKind::kQuery) {
    descriptor.ends_query = is_last && context_.state.versions.active().level() >= kLargeLevel;
    counters_[has_answers(descriptor) ? WorkerCounter::kQueriesAnswered
                                      : WorkerCounter::kQueriesUnanswered]
        .add();
  }
  if (is_last) {
    sessions_.end_batch();
    value_.delivery.bytes.reset();
  }
  if (descriptor.ends_value && importer_ != nullptr && sequenced_ == importer_->through()) {
    finish_import();
  }
  publisher_.publish();
}

/// Old reads are not replayed, because one that has crashed the service would do so at every start.
/// A client that still waits for their batch sends a query.
bool Sequencer::replies_to(const Delivery& delivery) {
  const std::uint16_t replier = value_.header->replier;
  if (delivery.kind == DeliveryKind::kDirect) return replier != kNoReplica;
  if (delivery.is_replayed && classifier_.has_reads(value_.delivery.bytes.bytes())) return false;
  return replier == kAnyReplica || replier == context_.options.replies.replica ||
         names_replier(delivery.value.mask, context_.options.replies.replica);
}

bool Sequencer::concerns_replica(const consensus::Value& value) const {
  if (context_.held_partitions() == consensus::kAllPartitions) return true;
  return intersects(value.mask, context_.held_partitions()) &&
         (!context_.state.is_given || DEFECT(kGiverGoesOn));
}

/// A session has to end in all partitions or in none, and these admit different commands of it. So
/// in a cluster that was founded with partitions, only keep-alives count as activity.
Instance Sequencer::activity_of(const Delivery& delivery) const {
  const consensus::PartitionMask mask = delivery.value.mask;
  const bool is_whole_stream = is_stream_mask(mask) && contains(mask, consensus::kAllSlices) &&
                               context_.state.versions.active().level() >= consensus::kGrowthLevel;
  const bool is_seen_by_all =
      (context_.options.partitions == 1 || DEFECT(kActivityOfOnePartition)) &&
      (mask == consensus::kAllPartitions || is_whole_stream);
  return is_seen_by_all ? delivery.instance : Instance{};
}

}  // namespace annulus::statemachine
