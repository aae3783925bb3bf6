#include "statemachine/execution/loading/unit_builder.h"

#include <algorithm>
#include <string>
#include <utility>

#include "dataplane/hash.h"
#include "statemachine/execution/loading/load_support.h"
#include "statemachine/execution/worker/costly_calls.h"

namespace annulus::statemachine {

using consensus::Instance;

namespace {

const Error kMalformedRecord{"a record is malformed"};
/// No record is longer than a command with the longest body, or than a very large segment.
constexpr std::size_t kRecordBytesMax = 1U << 30U;

/// The size of the record that `bytes` begins with, as far as that can be told yet.
std::size_t record_size(std::span<const std::byte> bytes) {
  if (bytes.size() < sizeof(RecordHead)) return sizeof(RecordHead);
  return reinterpret_cast<const RecordHead*>(bytes.data())->size();
}

/// The tail of an entity service is replayed in slices, because its commands are costly.
LoadStep first_slice(const ExecutionContext& context, LoadStep step) {
  constexpr std::size_t kSliceBytes = 4'096;
  if (step.kind != LoadStep::Kind::kTail || step.unit == kSystemUnit) return step;
  const OwnedService* const owned =
      context.services[service_of(context.storage.units.name(step.unit))]->owned();
  if (owned == nullptr || owned->entity_counters() == nullptr) return step;
  step.bytes = step.bytes.first(std::min(step.bytes.size(), kSliceBytes));
  return step;
}

/// A step that takes several turns is verified in the first.
bool verify_once(LoadStep& step) {
  const auto checksum = std::exchange(step.checksum, std::nullopt);
  return !checksum || dataplane::hash_bytes(step.bytes, checksum->seed) == checksum->hash;
}

}  // namespace

std::uint32_t UnitBuilder::take_steps() {
  caller_.set_mode(ServiceCaller::Mode::kLoading);
  caller_.trace().set_instances(instances_);
  std::uint32_t steps = 0;
  costly_calls = 0;
  for (std::uint64_t bytes = 0; bytes < context_.options.install_bytes_per_turn; ++steps) {
    LoadStep* const step = rings_.steps.front();
    if (step == nullptr || costly_calls >= kCostlyCallsPerTurn) break;
    std::atomic<bool>& latch = progress_.latches[step->unit];
    if (latch.exchange(true, std::memory_order_acquire)) break;
    if (frees_before(*step)) {
      latch.store(false, std::memory_order_release);
      return steps + 1;
    }
    const LoadStep slice = first_slice(context_, *step);
    LoadResult result =
        verify_once(*step) ? take(slice) : LoadResult{LoadResult::Outcome::kDamaged};
    latch.store(false, std::memory_order_release);
    if (result.outcome != LoadResult::Outcome::kDone) unfinished_.erase(step->unit);
    bytes += slice.bytes.size() + 1;
    step->bytes = step->bytes.subspan(slice.bytes.size());
    if (result.outcome == LoadResult::Outcome::kDone && !step->bytes.empty()) continue;
    rings_.steps.pop();
    CHECK(rings_.results.push(std::move(result)));
  }
  return steps;
}

/// What a tail removes is freed before more is replayed, because nothing else bounds its memory.
/// Returns true if that has taken this turn.
bool UnitBuilder::frees_before(const LoadStep& step) {
  using Kind = LoadStep::Kind;
  if (step.kind != Kind::kTail && step.kind != Kind::kEnd) return false;
  if (step.unit == kSystemUnit || !unfinished_.contains(step.unit)) return false;
  const ClassId id = context_.storage.units.name(step.unit);
  ClassStorage* const storage = context_.storage.units.storage(service_of(id));
  return storage != nullptr && storage->free_some(key_class_of(id));
}

LoadResult UnitBuilder::take(const LoadStep& step) {
  using Kind = LoadStep::Kind;
  if (step.kind == Kind::kDependencies) {
    progress_.dependencies.add_stored(context_.storage.units, step.bytes);
    return {};
  }
  if (step.kind == Kind::kBegin) {
    unfinished_[step.unit] = {};
    clear_unit(context_, step.unit, worker_);
    return {};
  }
  const auto found = unfinished_.find(step.unit);
  if (found == unfinished_.end()) return {};
  const ClassId id = context_.storage.units.name(step.unit);
  LoadSupport* const support =
      step.unit == kSystemUnit ? nullptr : load_support_of(context_.storage.units, service_of(id));
  Status status;
  if (step.kind == Kind::kImage || step.kind == Kind::kTail) {
    status = read_records(step, found->second);
  } else if (!found->second.partial_record.empty()) {
    status = kMalformedRecord;
  } else if (step.kind == Kind::kImageEnd) {
    status = end_image(step.unit, std::exchange(found->second, {}));
    if (support != nullptr) {
      support->begin_replay(key_class_of(id), context_.storage.root.units[step.unit].weight());
    }
    if (status && context_.storage.root.uses_dependency_log) progress_.add({step.unit, false});
  } else {
    if (support != nullptr) support->end_replay(worker_, key_class_of(id));
    if (!matches_root(context_.storage, step.unit)) return {LoadResult::Outcome::kMismatch};
    unfinished_.erase(found);
    progress_.add({step.unit, true});
  }
  if (status) return {};
  return {LoadResult::Outcome::kRefused, status.error().message};
}

void clear_unit(ExecutionContext& context, std::uint32_t unit, std::uint32_t worker) {
  const ClassId id = context.storage.units.name(unit);
  const std::uint8_t service = service_of(id);
  AnswerCache& answers = context.state.answers;
  if (context.storage.units.is_whole_service(unit)) {
    for (std::uint32_t i = 0; answers.has_class(class_id(service, i)); ++i) {
      answers.clear(class_id(service, i));
    }
    return context.executing[service]->segments().clear();
  }
  answers.clear(id);
  if (unit == kSystemUnit) return;
  SegmentStore& store = context.services[service]->segments();
  for (const SegmentId segment : store.segments_of(key_class_of(id))) store.destroy(segment);
  CHECK(context.storage.units.storage(service)->load_class(worker, key_class_of(id), {}, {}).ok());
}

Status UnitBuilder::read_records(const LoadStep& step, Unfinished& unit) {
  std::vector<std::byte>& partial = unit.partial_record;
  Status status;
  caller_.replay_under(&versions_);
  for (std::span<const std::byte> rest = step.bytes; status && !rest.empty();) {
    if (const std::size_t size = record_size(rest); partial.empty() && size <= rest.size()) {
      status = apply(step, *reinterpret_cast<const RecordHead*>(rest.data()), unit);
      rest = rest.subspan(size);
      continue;
    }
    const std::size_t count = std::min(record_size(partial) - partial.size(), rest.size());
    partial.insert(partial.end(), rest.data(), rest.data() + count);
    rest = rest.subspan(count);
    if (record_size(partial) > kRecordBytesMax) status = kMalformedRecord;
    if (partial.size() != record_size(partial)) continue;
    status = apply(step, *reinterpret_cast<const RecordHead*>(partial.data()), unit);
    replay_queued();
    partial.clear();
  }
  replay_queued();
  caller_.replay_under(nullptr);
  return status;
}

Status UnitBuilder::apply(const LoadStep& step, const RecordHead& record, Unfinished& unit) {
  const ClassId id{record.key_class.get()};
  const std::span<const std::byte> payload = record.payload();
  const bool is_image = step.kind == LoadStep::Kind::kImage;
  if (is_image && record.kind == RecordKind::kSegment && step.unit != kSystemUnit) {
    return install(service_of(context_.storage.units.name(step.unit)), payload, unit);
  }
  if (context_.storage.units.unit_of(id) != step.unit) return kMalformedRecord;
  const Instance instance = step.piece_after + record.instance;
  if (!is_image && (instance <= step.after || instance > step.through)) return {};
  if (record.kind == RecordKind::kCommand || record.kind == RecordKind::kWrite) {
    if (Status supported = use_versions_of(instance); !supported) return supported;
  }
  if (record.kind == RecordKind::kAnswer) {
    const auto* const answer = reinterpret_cast<const CachedAnswer*>(payload.data());
    if (payload.size() < sizeof *answer || payload.size() != sizeof *answer + answer->bytes) {
      return kMalformedRecord;
    }
    keep_answer(id, *answer, answer->reply().data());
  } else if (is_image && record.kind == RecordKind::kAnswerBytes &&
             payload.size() == sizeof(u64le) && context_.state.answers.has_class(id)) {
    context_.state.answers.reserve(id, *reinterpret_cast<const u64le*>(payload.data()));
  } else if (is_image && record.kind == RecordKind::kExtra) {
    unit.extra.assign(payload.begin(), payload.end());
  } else if (is_image || step.unit == kSystemUnit || !replay(record, instance)) {
    return kMalformedRecord;
  }
  return {};
}

/// The service checks the segment at once, while it is in the cache.
Status UnitBuilder::install(std::uint8_t service, std::span<const std::byte> segment,
                            Unfinished& unit) {
  Service& owner = *context_.executing[service];
  if (Status sound = owner.segments().verify(segment); !sound) return sound;
  const std::optional<SegmentId> id = owner.segments().install(segment);
  if (!id) return Error{"there is too little memory for it; raise the service's memory_mb"};
  unit.segments.push_back(*id);
  return owner.on_segment_installed(*id);
}

Status UnitBuilder::use_versions_of(Instance instance) {
  const VersionHistory& history = context_.state.versions;
  const consensus::Versions versions = history.at(instance);
  const consensus::VersionSupport& support = context_.options.support;
  if (versions != versions_) {
    replay_queued();
    versions_ = versions;
    are_versions_supported_ = support.includes(versions);
  }
  return are_versions_supported_ ? Status() : Error{"its tail " + *support.refusal(versions)};
}

bool UnitBuilder::replay(const RecordHead& record, Instance instance) {
  const ClassId id{record.key_class.get()};
  const std::uint8_t service = service_of(id);
  const std::span<const std::byte> payload = record.payload();
  if (record.kind == RecordKind::kCommand && payload.size() >= sizeof(CommandHeader)) {
    if (queued_ == commands_.size()) replay_queued();
    records_[queued_] = &record;
    instances_[queued_] = instance;
    commands_[queued_++] = {reinterpret_cast<const CommandHeader*>(payload.data()),
                            payload.subspan(sizeof(CommandHeader))};
    return true;
  }
  if (record.kind == RecordKind::kEffect) {
    replay_queued();
    ClassStorage* const storage = context_.storage.units.storage(service);
    return storage != nullptr && storage->apply_effect(worker_, key_class_of(id), payload);
  }
  if (record.kind != RecordKind::kWrite || payload.size() < sizeof(WriteHead)) return false;
  replay_queued();
  const auto& head = *reinterpret_cast<const WriteHead*>(payload.data());
  const Command command{head.has_header != 0 ? &head.header : nullptr,
                        payload.subspan(sizeof head)};
  instances_[0] = instance;
  if (head.is_part == 0) {
    caller_.execute(service, {&command, 1});
  } else if (context_.executing[service]->owned() != nullptr) {
    caller_.execute_part(service, command, {head.first_class, head.last_class}, false);
  }
  return true;
}

void UnitBuilder::replay_queued() {
  if (queued_ == 0) return;
  const std::uint32_t count = std::exchange(queued_, 0);
  const Replies& replies =
      caller_.execute(service_of(ClassId{records_[0]->key_class.get()}), {commands_.data(), count});
  for (std::uint32_t i = 0; i < count; ++i) {
    const Replies::Entry& reply = replies.entries()[i];
    const CachedAnswer answer{.session = commands_[i].header->session,
                              .sequence = write_name(*commands_[i].header).sequence,
                              .bytes = reply.bytes,
                              .status = reply.status,
                              .partitions = records_[i]->partitions,
                              .zero = 0};
    keep_answer(ClassId{records_[i]->key_class.get()}, answer, replies.bytes(reply).data());
  }
}

void UnitBuilder::keep_answer(ClassId home, const CachedAnswer& answer, const std::byte* reply) {
  EngineState& state = context_.state;
  if (!state.sessions.floors().is_needed(answer.session, answer.sequence)) return;
  // A later version of a whole service may have fewer classes.
  state.answers.keep(state.answers.has_class(home) ? home : class_id(service_of(home), 0), answer,
                     reply);
}

Status UnitBuilder::end_image(std::uint32_t unit, const Unfinished& image) {
  if (unit == kSystemUnit) return {};
  const ClassId id = context_.storage.units.name(unit);
  Service& service = *context_.executing[service_of(id)];
  ClassStorage* const storage = context_.storage.units.storage(service_of(id));
  if (storage == nullptr) return service.on_segments_installed();
  for (const SegmentId segment : image.segments) {
    if (service.segments().key_class(segment) == key_class_of(id)) continue;
    for (const SegmentId each : image.segments) service.segments().destroy(each);
    return Error{"it has a segment of another key class"};
  }
  return storage->load_class(worker_, key_class_of(id), image.segments, image.extra);
}

/// Commands that ran early have taken the class beyond the root.
bool matches_root(const StorageLink& link, std::uint32_t unit) {
  const RootToLoad& root = link.root;
  const std::optional<ClassSummary>& expected = root.units[unit].summary;
  if (!expected || root.uses_dependency_log) return true;
  const ClassId id = link.units.name(unit);
  ClassStorage& storage = *link.units.storage(service_of(id));
  return storage.summarize(key_class_of(id), nullptr) == *expected;
}

}  // namespace annulus::statemachine
