#include "statemachine/execution/division.h"

#include <algorithm>
#include <bit>

#include "dataplane/defect.h"

namespace annulus::statemachine {
namespace {

using consensus::PartitionMask;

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
  follow_state();
}

void Division::poll(OwnValue& proposal, Nanos now) const {
  const std::uint16_t borders = board_.assigned().borders;
  if ((borders & between(held_)) == 0 || proposal.undecided()) return;
  const DivideState body{static_cast<std::uint8_t>(SystemCommand::kDivide), {}, borders};
  proposal.propose(std::span(&body, 1), now);
}

std::uint64_t Division::borders_within(const Command& command) const {
  const CommandHeader& header = *command.header;
  // What a client submits has a session.
  const bool own = header.service == kSystemService && header.flags == 0 && header.session == 0;
  if (!own || command.body.size() != sizeof(DivideState)) return 0;
  const auto& body = *reinterpret_cast<const DivideState*>(command.body.data());
  const bool is =
      SystemCommand{body.kind} == SystemCommand::kDivide && body.zero == decltype(body.zero){};
  return is ? body.borders & between(held_) : 0;
}

bool Division::knows_side(const Command& command) const {
  const PartitionMask own = board_.assigned().own;
  return own != PartitionMask{} && contains(held_, own) &&
         (borders_within(command) & between(own)) == 0;
}

/// The replica's own partitions may be fewer than its side has: then another command follows.
void Division::divide(const Command& command, consensus::Instance instance) {
  const std::uint64_t own = raw(board_.assigned().own);
  std::uint64_t side = raw(held_);
  for (std::uint64_t left = borders_within(command); left != 0; left &= left - 1) {
    const std::uint64_t below = raw(first_partitions(std::countr_zero(left)));
    side &= (own & below) != 0 ? below : ~below;
  }
  context_.state.held = {PartitionMask{side}, instance};
  const UnitTable& units = context_.storage.units;
  std::vector<KeyClasses> before;
  for (std::size_t id = 0; id < context_.services.size(); ++id) {
    before.push_back(context_.ownership.held(static_cast<std::uint8_t>(id)));
  }
  follow_state();
  // No record says that these units were emptied.
  for (std::uint32_t unit = 1; context_.open_cut != nullptr && unit < units.count(); ++unit) {
    const std::uint8_t service = service_of(units.name(unit));
    const std::uint32_t key_class = key_class_of(units.name(unit));
    const bool was_dropped =
        context_.executing[service] != context_.services[service] ||
        (before[service].has(key_class) && !context_.ownership.held(service).has(key_class));
    if (units.is_whole_service(unit) || was_dropped) {
      context_.open_cut->pieces[unit].is_incomplete = !DEFECT(kDroppedClassStaysStored);
    }
  }
}

void Division::follow_state() {
  held_ = context_.held_partitions();
  board_.hold({held_, context_.state.held.since});
  for (std::size_t id = 0; id < context_.services.size(); ++id) {
    Service* const service = context_.executing[id] = context_.services[id];
    if (service == nullptr) continue;
    KeyClasses classes = classes_of(context_.options.starts[id], service->key_classes(), held_);
    if (DEFECT(kRangeHeldTwice)) classes.first = 0;
    if (DEFECT(kRangeHeldByNobody)) classes.first += classes.first / 4;
    const bool divided = service->owned() != nullptr && service->owned()->hold(classes);
    if (service->owned() != nullptr) {
      const KeyClasses all{0, service->key_classes() - 1};
      context_.ownership.share(static_cast<std::uint8_t>(id), divided ? classes : all);
    }
    if (divided || intersects(held_, first_partitions(1))) continue;
    service->segments().clear();
    CHECK(service->on_segments_installed().ok());
    context_.executing[id] = refusing_[id].get();
  }
}

}  // namespace annulus::statemachine
