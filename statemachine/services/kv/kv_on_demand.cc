// Copying and reading back key class by key class, and which of them a command has to do with.
// Where somebody watches keys, changes are counted for all classes together: such a state is copied
// as of one instance, and read back whole before anything is executed.
#include <algorithm>

#include "statemachine/services/kv/kv.h"

namespace annulus::statemachine::kv {

bool KvService::prepare_segments(std::uint64_t /*bytes*/) {
  watched_ = table_.watched();
  return true;
}

Status KvService::before_segments_copied() {
  prepare_segments(0);
  return {};
}

std::uint64_t KvService::refusals() const {
  std::uint64_t sum = 0;
  for (const auto& owner : owners_) sum += owner->refusals();
  return sum;
}

void KvService::begin_on_demand(std::uint64_t weight) {
  if (static_cast<std::int64_t>(weight) > with_headroom(table_.reserved())) {
    exit_for_lack_of_memory(name(), reserved_bytes(), weight);
  }
  set_weight(static_cast<std::int64_t>(weight));
}

void KvService::execute_again(std::span<const Command> commands, const KeyClasses& classes,
                              Replies& replies) {
  const std::int64_t weight = total_weight();
  owners_[0]->execute_part(commands, classes, replies);
  set_weight(weight);
}

Status KvService::on_class_installed(std::uint32_t key_class, std::span<const SegmentId> segments) {
  std::int64_t weight = 0;  // is counted already
  return table_.adopt_class(key_class, segments, weight);
}

Status KvService::on_class_fetched(std::uint32_t key_class, std::span<const SegmentId> segments) {
  std::int64_t weight = total_weight();
  Status status = table_.adopt_class(key_class, segments, weight);
  set_weight(weight);
  return status;
}

bool KvService::moves_on(const Command& command) const {
  if (command.body.size() < sizeof(KvHead)) return false;
  const auto& head = *reinterpret_cast<const KvHead*>(command.body.data());
  return static_cast<KvOp>(head.op) == KvOp::kTime && (head.flags & kWatch) == 0;
}

void KvService::tidy(const KeyClasses& classes, bool again) {
  const std::int64_t weight = total_weight();
  owners_[0]->tidy(classes);
  if (again) set_weight(weight);
}

bool KvService::classes_of(const Command& command, std::vector<std::uint32_t>& classes) const {
  KvCommand decoded;
  if (decode(command.body, decoded) != CommandStatus::kOk) return true;
  switch (decoded.op) {
    case KvOp::kStatus:
    case KvOp::kCountExpiring:
      return true;
    case KvOp::kTime:
    case KvOp::kSetOffset:
    case KvOp::kCount:
    case KvOp::kClear:
    case KvOp::kScan:
    case KvOp::kVersions:
    case KvOp::kUnchanged:
      return false;
    default:
      break;
  }
  const auto add = [this, &classes](Bytes key) {
    const std::uint32_t key_class = class_of(table_.place_hash(key));
    if (held_.has(key_class)) classes.push_back(key_class);
  };
  if (!decoded.key.empty()) {
    add(decoded.key);
    return true;
  }
  Bytes key;
  Bytes value;
  for (ItemReader items(decoded); items.next(key, value);) add(key);
  return true;
}

bool KvService::blind(const Command& command) const {
  KvCommand decoded;
  if (decode(command.body, decoded) != CommandStatus::kOk) return false;
  const bool puts = decoded.op == KvOp::kPut || decoded.op == KvOp::kPutTimed;
  return puts && (decoded.flags & (kNotExists | kExists | kReturnOld)) == 0 &&
         held_.has(class_of(table_.place_hash(decoded.key)));
}

/// Where an entry comes to end, or what ends is asked for, the clock has to do with it; and what it
/// removes follows from the whole class.
bool KvService::touches_of(const Command& command, std::vector<Touch>& touches,
                           std::uint64_t& growth) const {
  KvCommand decoded;
  if (decode(command.body, decoded) != CommandStatus::kOk) return true;
  const auto touch = [this, &touches](Touch::Kind kind, Bytes key) {
    const std::uint64_t hash = table_.place_hash(key);
    if (!held_.has(class_of(hash))) return;
    touches.push_back({0, kind, static_cast<std::uint16_t>(class_of(hash)),
                       kind == Touch::Kind::kKey ? position_of(hash) : 0});
  };
  Touch::Kind kind = Touch::Kind::kKey;
  switch (decoded.op) {
    case KvOp::kStatus:
    case KvOp::kCountExpiring:  // an answer that sessions keep has to be the same everywhere
      return command.header != nullptr && (command.header->flags & kReadOnly) != 0;
    case KvOp::kTime:
    case KvOp::kSetOffset:
    case KvOp::kCount:
    case KvOp::kClear:
    case KvOp::kScan:
    case KvOp::kVersions:
    case KvOp::kUnchanged:
      return false;
    case KvOp::kPutTimed:
    case KvOp::kExpire:
    case KvOp::kReadAndExpire:
    case KvOp::kExpiry:
    case KvOp::kMove:
    case KvOp::kCopy:
    case KvOp::kCompareAndExpire:
      kind = Touch::Kind::kClass;
      break;
    default:
      break;
  }
  growth += growth_of(decoded);
  if (!decoded.key.empty()) {
    touch(kind, decoded.key);
    return true;
  }
  Bytes key;
  Bytes value;
  for (ItemReader items(decoded); items.next(key, value);) touch(kind, key);
  return true;
}

}  // namespace annulus::statemachine::kv
