#include "statemachine/execution/sequencer/division.h"

#include <algorithm>
#include <bit>

namespace annulus::statemachine {
namespace {

using consensus::Instance;
using consensus::PartitionMask;
using Need = StorageLink::Need;

/// In place of a service whose state other replicas have. It still takes a peer's state of before
/// that was so.
class Elsewhere final : public Service {
 public:
  explicit Elsewhere(Service& service) : service_(service) {}
  const char* name() const override { return service_.name(); }
  void footprint(std::span<const std::byte> body, Footprint& into) const override {
    service_.footprint(body, into);
  }
  void execute(std::span<const Command> commands, Replies& replies) override {
    for (std::size_t i = 0; i < commands.size(); ++i) replies.done(CommandStatus::kOtherPartition);
  }
  SegmentStore& segments() override { return service_.segments(); }
  Status on_segment_installed(SegmentId id) override { return service_.on_segment_installed(id); }
  Status on_segments_installed() override { return service_.on_segments_installed(); }
  std::uint32_t key_classes() const override { return 0; }
  void hashes(std::span<ContentHash>) const override {}
  void recompute_hashes(std::span<ContentHash>) const override {}

 private:
  Service& service_;
};

/// The borders that would lie between some of these partitions.
std::uint64_t between(PartitionMask partitions) { return raw(partitions) & raw(partitions) << 1; }

}  // namespace

Division::Division(ExecutionContext& context, consensus::PartitionBoard& board)
    : context_(context), board_(board) {
  CHECK(context.options.partitions <= kPartitionsMax &&
        context.options.starts.size() == context.services.size());
  for (Service* const service : context.services) {
    refusing_.push_back(service == nullptr ? nullptr : std::make_unique<Elsewhere>(*service));
  }
  follow_state({});
}

Nanos Division::poll(InternalProposal& proposal, Nanos now) {
  const consensus::PartitionBoard::Assigned assigned = board_.assigned();
  const consensus::GroupMerge& merge = assigned.merge;
  DivideState body{static_cast<std::uint8_t>(SystemCommand::kDivide),
                   {.number = merge.number},
                   assigned.borders};
  if (merge.is_under_way()) {
    body.merge.givers = consensus::pack_run(merge.givers);
    body.merge.takers = consensus::pack_run(merge.takers);
  }
  static const CommandHeader kOwn{.service = kSystemService};
  const std::span<const DivideState> bodies(&body, 1);
  if (!is_due({&kOwn, std::as_bytes(bodies)})) return propose_at_ = kNever;
  propose_at_ =
      std::min(propose_at_, now + (merge.is_under_way() ? 0 : context_.options.split_delay));
  if (now < propose_at_) return propose_at_;
  if (proposal.undecided()) return kNever;
  proposal.propose(bodies, now,
                   merge.is_under_way() ? consensus::kMergeMask : consensus::kAllPartitions);
  return kNever;
}

/// Null unless it is a kDivide of a replica. What a client submits has a session.
const DivideState* Division::parse(const Command& command) const {
  const CommandHeader& header = *command.header;
  const bool own = header.service == kSystemService && header.flags == 0 && header.session == 0;
  if (!own || command.body.size() != sizeof(DivideState)) return nullptr;
  const auto* const body = reinterpret_cast<const DivideState*>(command.body.data());
  return SystemCommand{body->kind} == SystemCommand::kDivide && body->merge.zero == 0 ? body
                                                                                      : nullptr;
}

bool Division::is_due(const Command& command) const {
  const DivideState* const body = parse(command);
  if (body == nullptr) return false;
  if (is_unsplit() && !context_.state.versions.active().rules().can_grow()) return false;
  if (body->merge.givers != 0) return body->merge.number == context_.state.merges + 1;
  return body->merge.number == context_.state.merges && (body->borders & between(held_)) != 0;
}

bool Division::knows_side(const DivideState& body) const {
  const PartitionMask own = board_.assigned().own;
  return (body.borders & between(held_)) == 0 ||
         (contains(held_, own) && (body.borders & between(own)) == 0);
}

/// After a merge that its state has not been through, a replica's partitions may lie on both sides.
bool Division::can_execute(const Command& command) const {
  const DivideState& body = *parse(command);
  const consensus::PartitionBoard::Assigned assigned = board_.assigned();
  const int finished = assigned.merge.number - (assigned.merge.is_under_way() ? 1 : 0);
  const int heard = body.merge.givers != 0 ? assigned.merge.number : finished;
  if (assigned.own == PartitionMask{} || heard < body.merge.number) return false;
  return knows_side(body) || finished > context_.state.merges;
}

bool Division::execute(const Command& command, Instance instance) {
  const bool was_due = is_due(command);
  const DivideState* const body = parse(command);
  if (was_due && !knows_side(*body)) {
    need_ = Need::kLaterRoot;
  } else if (was_due) {
    if (const PartitionMask side = side_after(*body); side != held_) divide(side, instance);
    if (body->merge.givers != 0) begin_merge(*body, instance);
  }
  if (need_ == Need::kNothing) publish(instance);
  return was_due;
}

/// Before the first split the learner must pass on every value, as those of earlier releases do.
void Division::publish(Instance instance) {
  board_.hold({held_, is_unsplit() ? Instance{} : instance});
}

/// The replica's own partitions may be fewer than its side has: then another command follows.
PartitionMask Division::side_after(const DivideState& body) const {
  const std::uint64_t own = raw(board_.assigned().own);
  std::uint64_t side = raw(held_);
  for (std::uint64_t left = body.borders & between(held_); left != 0; left &= left - 1) {
    const std::uint64_t below = raw(first_partitions(std::countr_zero(left)));
    side &= (own & below) != 0 ? below : ~below;
  }
  return PartitionMask{side};
}

void Division::begin_merge(const DivideState& body, Instance instance) {
  const consensus::GroupMerge now = board_.assigned().merge;
  givers_ = consensus::unpack_run(body.merge.givers);
  context_.state.merges = body.merge.number;
  const bool takes_part = held_ == givers_ || held_ == consensus::unpack_run(body.merge.takers);
  if (takes_part && (now.number != body.merge.number || !now.is_under_way())) {
    need_ = Need::kLaterRoot;
  } else if (held_ == givers_) {
    keep_answers_of(false, held_);
    context_.state.is_given = true;
  } else if (takes_part) {
    need_ = Need::kGiversRoot;
    context_.storage.merged_at = instance;
  }
}

bool Division::holds(PartitionMask partitions, ClassId id) const {
  const std::uint8_t service = service_of(id);
  return service != kSystemService &&
         context_.layout.classes_in(partitions, service).has(key_class_of(id));
}

/// Each group caches its answer to a command in the same class, whoever holds that. A merge keeps
/// each class of only one group, so the other group's answers go into the directory.
void Division::keep_answers_of(bool is_held, PartitionMask partitions) {
  AnswerCache& answers = context_.state.answers;
  answers.for_each([&](ClassId id, const CachedAnswer& answer) {
    if (id == kSequencerClass || holds(partitions, id) != is_held) return;
    answers.keep(kSequencerClass, answer, answer.reply().data());
  });
}

Status Division::merge(std::span<const std::byte> givers_directory) {
  EngineState& state = context_.state;
  EngineState given(state.sessions.options(), context_.services);
  if (Status loaded = given.load(givers_directory); !loaded) return loaded;
  CHECK(given.is_given && given.merges == state.merges && given.held.partitions == givers_);
  state.sessions.absorb(given.sessions);
  keep_answers_of(true, givers_);
  given.answers.for_each_in(kSequencerClass, [&state](const CachedAnswer& answer) {
    state.answers.keep(kSequencerClass, answer, answer.reply().data());
  });
  const UnitTable& units = context_.storage.units;
  for (std::uint32_t unit = 0; unit < units.count(); ++unit) {
    if (!takes(unit)) continue;
    if (!units.is_whole_service(unit)) state.answers.clear(units.name(unit));
    if (context_.open_cut != nullptr) context_.open_cut->pieces[unit].is_incomplete = true;
  }
  state.held = {PartitionMask{raw(held_) | raw(givers_)}, context_.storage.merged_at};
  follow_state(state.held.since);
  return {};
}

/// Returns true if a service has changed its state.
bool Division::prepare_services(PartitionMask side) {
  if (!context_.state.versions.active().rules().can_grow()) return false;
  bool has_changed = false;
  for (std::size_t id = 0; id < context_.executing.size(); ++id) {
    Service* const service = context_.executing[id];
    const PartitionStarts& starts = context_.options.starts[id];
    if (service == nullptr || service->owned() == nullptr || starts.empty()) continue;
    has_changed |=
        service->owned()->prepare_split(classes_of(starts, service->key_classes(), side));
  }
  return has_changed;
}

void Division::divide(PartitionMask side, Instance instance) {
  // In its first hold(), a service may rearrange the classes that it keeps.
  const bool is_rearranged = prepare_services(side) || is_unsplit();
  context_.state.held = {side, instance};
  const UnitTable& units = context_.storage.units;
  std::vector<KeyClasses> before;
  for (std::size_t id = 0; id < context_.services.size(); ++id) {
    before.push_back(context_.ownership.held(static_cast<std::uint8_t>(id)));
  }
  // This command may also begin a merge. The learner takes partitions that are published as of a
  // merge's instance for the result of that merge, and would then skip the givers' values. So they
  // are published as of the instance before.
  follow_state(instance - 1);
  // No record says that these units were emptied.
  for (std::uint32_t unit = 1; context_.open_cut != nullptr && unit < units.count(); ++unit) {
    const std::uint8_t service = service_of(units.name(unit));
    const std::uint32_t key_class = key_class_of(units.name(unit));
    const bool was_dropped =
        context_.executing[service] != context_.services[service] ||
        (before[service].has(key_class) && !context_.ownership.held(service).has(key_class));
    if (units.is_whole_service(unit) || was_dropped || is_rearranged) {
      context_.open_cut->pieces[unit].is_incomplete = true;
    }
  }
}

void Division::follow_state(Instance instance) {
  need_ = Need::kNothing;
  held_ = is_unsplit() ? consensus::kAllSlices : context_.held_partitions();
  consensus::MergeStanding merges{context_.state.merges};
  for (std::size_t id = 0; id < context_.services.size(); ++id) {
    Service* const service = context_.executing[id] = context_.services[id];
    if (service == nullptr) continue;
    const auto number = static_cast<std::uint8_t>(id);
    const PartitionStarts& starts = context_.options.starts[id];
    const KeyClasses classes = classes_of(starts, service->key_classes(), held_);
    const bool divided = !is_unsplit() && !starts.empty() && service->owned() != nullptr &&
                         service->owned()->hold(classes);
    if (divided) context_.layout.divide(number, *service->owned(), starts);
    context_.held_classes[id] = context_.layout.classes_in(held_, number);
    if (divided && context_.storage.units.storage(number) == nullptr) {
      merges.is_possible = false;
    }
    if (service->owned() != nullptr) {
      const KeyClasses all{0, service->key_classes() - 1};
      context_.ownership.share(number, divided ? classes : all);
    }
    if (divided || intersects(held_, first_partitions(1))) continue;
    service->segments().clear();
    CHECK(service->on_segments_installed().ok());
    context_.executing[id] = refusing_[id].get();
  }
  publish(instance);
  board_.set_merges(merges);
}

}  // namespace annulus::statemachine
