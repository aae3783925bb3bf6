// What the importer of earlier releases' checkpoints needs. Those hold each key class as of another
// instance, so commands are executed again for some classes only.
#include "statemachine/services/kv/kv.h"
#include "statemachine/services/kv/table/kv_rebuild.h"

namespace annulus::statemachine::kv {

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
  owners_[0]->execute_for(commands, classes, replies);
  set_weight(weight);
}

Status KvService::on_class_installed(std::uint32_t key_class, std::span<const SegmentId> segments) {
  std::int64_t weight = 0;  // is counted already
  return adopt_class(table_, key_class, segments, weight);
}

Status KvService::on_class_fetched(std::uint32_t key_class, std::span<const SegmentId> segments) {
  std::int64_t weight = total_weight();
  Status status = adopt_class(table_, key_class, segments, weight);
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

}  // namespace annulus::statemachine::kv
