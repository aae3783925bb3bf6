#include "statemachine/execution/checkpointing/tail_writer.h"

#include <cstring>
#include <numeric>
#include <utility>
#include <vector>

#include "statemachine/execution/checkpointing/tail_review.h"

namespace annulus::statemachine {
namespace {

/// A record may exceed its command by this share of the allowance for free, which is 1 KiB by
/// default. So a class does not need an image for a tick of its clock or for a short answer.
constexpr std::uint64_t kFreeShareOfAllowance = 32'768;

}  // namespace

TailWriter::TailWriter(ExecutionContext& context, std::uint32_t worker)
    : context_(context),
      link_(context.storage),
      router_(context.make_router()),
      allowance_bytes_(context.options.cut_allowance_bytes),
      free_bytes_(allowance_bytes_ / kFreeShareOfAllowance),
      worker_(worker) {}

/// Returns null if the record is to be left out.
inline std::byte* TailWriter::reserve(std::uint32_t unit, RecordKind kind, ClassId id,
                                      std::size_t bytes) {
  const Recipient& batch = descriptor_->recipient;
  const RecordHead head{.bytes = static_cast<std::uint32_t>(bytes),
                        .instance = static_cast<std::uint32_t>(batch.instance - cut_->after),
                        .key_class = raw(id),
                        .kind = kind,
                        .partitions = batch.partitions,
                        .zero = 0};
  unreported_bytes_ += head.size();
  if (unreported_bytes_ >= kBytesPerReport) [[unlikely]] {
    link_.recorded_bytes.fetch_add(std::exchange(unreported_bytes_, 0), std::memory_order_relaxed);
    link_.whole_service_bytes.fetch_add(std::exchange(unreported_whole_service_bytes_, 0),
                                        std::memory_order_relaxed);
  }
  TailPiece& piece = cut_->pieces[unit];
  piece.bytes += head.size();
  if (piece.bytes > piece.review_at) [[unlikely]] {
    review_open_tail(context_, piece, unit);
  }
  return piece.is_incomplete ? nullptr : begin_record(piece.append(head.size()), head);
}

/// A worker appends before any other one can depend on its write, so the lock puts the records of a
/// whole service into an order in which they can be replayed.
inline void TailWriter::append(RecordKind kind, ClassId id, std::span<const std::byte> head,
                               std::span<const std::byte> body) {
  const std::uint32_t unit = link_.units.unit_of(id);
  TailPiece& piece = cut_->pieces[unit];
  const bool is_shared = link_.units.storage(service_of(id)) == nullptr;
  while (is_shared && piece.lock.exchange(true, std::memory_order_acquire)) {
  }
  if (std::byte* const place = reserve(unit, kind, id, head.size() + body.size())) {
    std::memcpy(place, head.data(), head.size());
    if (!body.empty()) std::memcpy(place + head.size(), body.data(), body.size());
  }
  if (!is_shared) return;
  piece.lock.store(false, std::memory_order_release);
  unreported_whole_service_bytes_ += sizeof(RecordHead) + head.size() + body.size();
}

/// Returns false if the record is to be left out. Once a class owes an image, its records are of no
/// use. A whole service keeps all of them, since its image would cost a pause.
bool TailWriter::charge(ClassId id, std::uint64_t bytes) {
  const std::uint32_t unit = link_.units.unit_of(id);
  if (link_.units.is_whole_service(unit)) return true;
  ImageCopy& image = link_.images[unit];
  if (!image.is_owed() &&
      cut_->charged_bytes.fetch_add(bytes, std::memory_order_relaxed) + bytes <= allowance_bytes_) {
    return true;
  }
  cut_->pieces[unit].is_incomplete = true;
  image.owe();
  return false;
}

/// A whole service is replayed with its own checks of its limit, so it refuses the same writes.
inline bool TailWriter::is_refused(std::uint8_t service, CommandStatus status) const {
  return status == CommandStatus::kOtherPartition ||
         (status == CommandStatus::kNoSpace && link_.units.storage(service) != nullptr);
}

bool TailWriter::record_command(ClassId home, const Command& command, CommandStatus status) {
  if (is_refused(service_of(home), status)) [[unlikely]] {
    add_changes(service_of(home), command, status, nullptr);
    return false;
  }
  append(RecordKind::kCommand, home, std::as_bytes(std::span{command.header, 1}), command.body);
  return true;
}

void TailWriter::add_answer(ClassId home, const CachedAnswer& answer, const std::byte* reply) {
  if (answer.bytes > free_bytes_ && !charge(home, answer.bytes)) return;
  append(RecordKind::kAnswer, home, std::as_bytes(std::span{&answer, 1}), {reply, answer.bytes});
}

void TailWriter::add_changes(std::uint8_t service, const Command& command, CommandStatus status,
                             const KeyClasses* part) {
  ClassStorage* const storage = link_.units.storage(service);
  const Route route = storage == nullptr ? Route{} : router_.route({service, command.body});
  const bool spans_classes = route.first_class != route.last_class;
  if (spans_classes) {
    return add_effects(service, command, status, part != nullptr ? *part : KeyClasses{});
  }
  if (is_refused(service, status)) {
    if (status != CommandStatus::kNoSpace) return;
    return add_effects(service, command, status, {route.first_class, route.last_class});
  }
  const WriteHead head{.header = command.header != nullptr ? *command.header : CommandHeader{},
                       .first_class = part != nullptr ? part->first : 0,
                       .last_class = part != nullptr ? part->last : 0,
                       .has_header = command.header != nullptr ? 1U : 0U,
                       .is_part = part != nullptr ? 1U : 0U};
  append(RecordKind::kWrite, class_id(service, route.first_class),
         std::as_bytes(std::span{&head, 1}), command.body);
}

void TailWriter::add_effects(std::uint8_t service, const Command& command, CommandStatus status,
                             const KeyClasses& classes) {
  effects_ = {.service = service, .command_bytes = command.body.size()};
  link_.units.storage(service)->record_effects(worker_, command, status, classes, *this);
}

void TailWriter::hold_changes(std::uint8_t service, const Command& command, CommandStatus status,
                              HeldChanges& held) {
  ClassStorage* const storage = link_.units.storage(service);
  const Route route = storage == nullptr ? Route{} : router_.route({service, command.body});
  const bool spans_classes = storage != nullptr && route.first_class != route.last_class;
  held.begin(
      {.command = command, .service = service, .status = status, .has_effects = spans_classes});
  if (spans_classes) storage->record_effects(worker_, command, status, {}, held);
}

void TailWriter::add_held(const HeldChanges& held, std::size_t index) {
  const HeldChanges::Write& write = held[index];
  if (!write.has_effects) return add_changes(write.service, write.command, write.status, nullptr);
  effects_ = {.service = write.service, .command_bytes = write.command.body.size()};
  held.replay_effects(index, *this);
}

void TailWriter::retract(const AtomicCommand& write) {
  effects_ = {.service = write.service};
  const Route route = router_.route(write);
  // Other workers may be using the classes of the route that the write does not list.
  std::vector<std::uint32_t> classes;
  if (route.first_class == route.last_class ||
      !router_.owned(write.service)->list_classes({nullptr, write.body}, classes)) {
    classes.resize(route.last_class - route.first_class + 1);
    std::iota(classes.begin(), classes.end(), route.first_class);
  }
  for (const std::uint32_t key_class : classes) copy_instead(key_class);
}

/// Returns false if the effect is to be left out.
bool TailWriter::charge_effect(std::uint32_t key_class, std::size_t bytes) {
  if (std::exchange(effects_.key_class, key_class) != key_class) effects_.bytes = 0;
  effects_.bytes += bytes;
  return effects_.bytes <= free_bytes_ + effects_.command_bytes ||
         charge(class_id(effects_.service, key_class), bytes);
}

std::span<std::byte> TailWriter::add(std::uint32_t key_class, std::uint32_t bytes) {
  if (!charge_effect(key_class, bytes)) return {};
  const ClassId id = class_id(effects_.service, key_class);
  std::byte* const place = reserve(link_.units.unit_of(id), RecordKind::kEffect, id, bytes);
  return {place, place != nullptr ? bytes : 0};
}

bool TailWriter::add_write(std::uint32_t key_class, std::span<const std::byte> body) {
  const WriteHead head{};
  if (charge_effect(key_class, sizeof head + body.size())) {
    append(RecordKind::kWrite, class_id(effects_.service, key_class),
           std::as_bytes(std::span{&head, 1}), body);
  }
  return true;
}

bool TailWriter::copy_instead(std::uint32_t key_class) {
  const std::uint32_t unit = link_.units.unit_of(class_id(effects_.service, key_class));
  cut_->pieces[unit].is_incomplete = true;
  link_.images[unit].owe();
  return true;
}

}  // namespace annulus::statemachine
