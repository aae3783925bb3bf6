// The worker's part in what it keeps of the order on its disk (order_log.h): it says what each
// value had to do with, and after a start goes over that.
#include <algorithm>
#include <cstring>

#include "statemachine/on_demand_restore.h"
#include "statemachine/worker.h"

namespace annulus::statemachine {

using consensus::Instance;

namespace {
/// More than a value of usual commands has to say, many times.
constexpr std::uint32_t kRecordBytesMax = 256u << 10;
}  // namespace

void Worker::keep_order(std::unique_ptr<OrderLog> log, const RecoveryMode& mode) {
  order_ = std::move(log);
  order_record_.reset(new std::byte[kRecordBytesMax]);
  old_commands_.resize(kCommandsPerBatchMax);
  if (mode.recalls) {
    recall(mode);
  } else {
    order_->begin(executed(), true);
  }
}

// --- While values are executed

/// How a command is kept. None: no order log can say what it has to do with.
std::optional<OrderedAs> Worker::ordered_as(const Command& command, std::uint64_t& growth) {
  touches_.clear();
  const std::uint8_t id = command.header->service;
  if (command.header->flags != 0) return OrderedAs::kNothing;
  if (id == kSystemService) {
    const auto kind =
        static_cast<SystemCommand>(command.body.empty() ? std::byte{0} : command.body[0]);
    if (command.body.empty()) return OrderedAs::kNothing;
    const bool divides = division_ != nullptr && division_->divides(command);
    if (kind == SystemCommand::kDivide && !divides) return OrderedAs::kNothing;
    if (kind == SystemCommand::kLimit) {
      // Recovery applies it ahead of the old commands, which is right only if there are none.
      const bool first = restore_ == nullptr && installed() == Instance{} &&
                         counters_[WorkerCounter::kExecuted].get() == 0 &&
                         (sections_ == nullptr || sections_->empty()) &&
                         command.header->session == 0;
      return first || !limits_.is_barrier(command) ? std::optional(OrderedAs::kBody) : std::nullopt;
    }
    if (kind != SystemCommand::kAtomic) {
      const bool of_sessions =
          kind >= SystemCommand::kOpenSession && kind <= SystemCommand::kKeepAlive;
      return of_sessions ? std::optional(OrderedAs::kBody) : std::nullopt;
    }
  } else if (service(id) == nullptr) {
    return OrderedAs::kNothing;
  } else if (const OnDemandState* state = on_demand(id); state && state->moves_on(command)) {
    return OrderedAs::kBody;
  }
  const std::optional<Parts> parts = parts_of(command);
  for (std::uint32_t i = 0; parts && i < parts->count; ++i) {
    const std::uint8_t part = parts_[i].service;
    const std::size_t first = touches_.size();
    if (const OnDemandState* state = on_demand(part)) {
      if (!state->touches_of({nullptr, parts_[i].body}, touches_, growth)) return {};
    } else {
      touches_.push_back({part, Touch::Kind::kService});
    }
    for (Touch& each : std::span(touches_).subspan(first)) each.service = part;
  }
  return OrderedAs::kTouches;
}

OnDemandState* Worker::on_demand(std::uint8_t id) const {
  OwnedService* const owned = service(id) == nullptr ? nullptr : service(id)->owned();
  return owned == nullptr ? nullptr : owned->on_demand();
}

/// Of the value whose commands were just parsed.
void Worker::note_order(const OpenValue& value, std::uint32_t count) {
  std::byte* const bytes = order_record_.get();
  auto* const batch = reinterpret_cast<BatchHeader*>(bytes + sizeof(OrderRecord));
  *batch = *value.header;
  std::uint64_t growth = 0;
  std::uint16_t kept = 0;
  std::uint32_t at = sizeof(OrderRecord) + sizeof(BatchHeader);
  for (const Command& command : std::span(commands_).first(count)) {
    if ((command.header->flags & kReadOnly) != 0) continue;
    const std::optional<OrderedAs> as = ordered_as(command, growth);
    if (!as) return order_->stop();
    std::span<const std::byte> body;
    if (*as == OrderedAs::kBody) body = command.body;
    if (*as == OrderedAs::kTouches) body = std::as_bytes(std::span(touches_));
    const auto size = static_cast<std::uint32_t>(body.size());
    if (size > kRecordBytesMax || at + command_bytes(size) > kRecordBytesMax) {
      return order_->stop();
    }
    CommandHeader header = *command.header;
    header.bytes = size;
    header.flags = static_cast<std::uint8_t>(*as);
    std::memcpy(bytes + at, &header, sizeof header);
    std::copy(body.begin(), body.end(), bytes + at + sizeof header);
    std::fill_n(bytes + at + sizeof header + size, padded(size) - size, std::byte{});
    at += command_bytes(size);
    ++kept;
  }
  batch->version = kBatchVersion;
  batch->count = kept;
  const OrderRecord record{raw(value.instance), value.delivery.value.content_hash, growth,
                           raw(value.delivery.order_hash)};
  std::memcpy(bytes, &record, sizeof record);
  order_->append({bytes, at});
}

// --- After a start

/// What it tells of is old from now on: known to have been ordered, and executed beside what is
/// new.
void Worker::recall(const RecoveryMode& mode) {
  std::span<const std::byte> record = order_->next();
  if (record.empty()) return;
  if (restore_ == nullptr) restore(nullptr, mode);
  restore_->begin_old();
  for (; !record.empty(); record = order_->next()) {
    const Instance instance = recall(record);
    if (instance == Instance{}) {
      order_->stop();
      break;
    }
    go_on_from(instance);
    rings_.state->relearning().through = instance;
    rings_.state->relearning().through_hash =
        consensus::OrderHash{reinterpret_cast<const OrderRecord*>(record.data())->order_hash.get()};
  }
  current_ = {};
  restore_->end_old();
}

/// Returns its instance; 0: it is none of this release's.
Instance Worker::recall(std::span<const std::byte> bytes) {
  const auto& record = *reinterpret_cast<const OrderRecord*>(bytes.data());
  std::uint32_t count = 0;
  if (bytes.size() < sizeof record ||
      !parse_batch(bytes.subspan(sizeof record), commands_, count)) {
    return {};
  }
  current_.header = reinterpret_cast<const BatchHeader*>(&record + 1);
  current_.instance = Instance{record.instance.get()};
  restore_->add_old({current_.instance, record.content_hash, record.growth});
  prefetch(0, count);
  for (std::uint32_t i = 0; i < count; ++i) recall(i);
  sessions_.end_batch();
  // Who still waits for what it read there asks for it, and is answered anew.
  const BatchHeader& header = *current_.header;
  recent_.insert({consensus::NodeId{header.proposer.get()}, header.epoch, header.sequence}, {});
  return current_.instance;
}

/// What concerns sessions and clocks happens now.
void Worker::recall(std::uint32_t index) {
  CommandHeader header = *commands_[index].header;
  const std::span<const std::byte> body = commands_[index].body;
  const auto as = static_cast<OrderedAs>(std::exchange(header.flags, std::uint8_t{0}));
  commands_[index].header = &header;
  if (as == OrderedAs::kTouches) {
    const auto admitted = sessions_.admit(header, activity(current_));
    const bool executed = admitted.admission == SessionTable::Admission::kExecute;
    if (executed && restore_->again(current_.instance)) {
      sessions_.record_as(header, admitted.place, restore_->answers().sessions);
    } else if (executed) {
      sessions_.put_off(admitted.place);
    }
    const auto* const touches = reinterpret_cast<const Touch*>(body.data());
    return restore_->add_old(executed, {touches, body.size() / sizeof(Touch)});
  }
  bool ticked = false;
  if (as == OrderedAs::kBody && header.service == kSystemService) {
    run_system(index);
  } else if (as == OrderedAs::kBody) {
    const std::size_t before = restore_->ticks(header.service);
    move_on(index);
    ticked = restore_->ticks(header.service) != before;
  }
  restore_->add_old(ticked, {});
}

}  // namespace annulus::statemachine
