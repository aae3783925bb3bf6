#include "tools/cli/replay/change_finder.h"

#include <bit>
#include <functional>

#include "services/kv_service/kv_description.h"

namespace annulus::tools {
namespace {

namespace kv = statemachine::kv;
using statemachine::LongHead;

const LongHead* long_head_of(const statemachine::Command& command) {
  return system_body<LongHead>(command, statemachine::SystemCommand::kLong);
}

kv::KvOp operation_of(std::span<const std::byte> body) {
  return body.empty() ? kv::KvOp{} : static_cast<kv::KvOp>(body[0]);
}

/// Proxies translate related Redis commands into one operation, which is named after the commonest.
std::string name_of_write(std::uint8_t service, std::span<const std::byte> body) {
  using enum kv::KvOp;
  static const std::map<kv::KvOp, const char*> kNames{{kPut, "SET"},
                                                      {kPutTimed, "SET"},
                                                      {kCompareAndSet, "SET"},
                                                      {kPutMany, "MSET"},
                                                      {kRemove, "DEL"},
                                                      {kRemoveMany, "DEL"},
                                                      {kCompareAndRemove, "DEL"},
                                                      {kReadAndRemove, "GETDEL"},
                                                      {kIncrement, "INCRBY"},
                                                      {kAddDecimal, "INCRBYFLOAT"},
                                                      {kAppend, "APPEND"},
                                                      {kWriteRange, "SETRANGE"},
                                                      {kWriteBit, "SETBIT"},
                                                      {kExpire, "EXPIRE"},
                                                      {kCompareAndExpire, "EXPIRE"},
                                                      {kReadAndExpire, "GETEX"},
                                                      {kMove, "RENAME"},
                                                      {kCopy, "COPY"},
                                                      {kTime, "expiry"}};
  if (service == statemachine::kSystemService) return "a transaction";
  const auto found = kNames.find(operation_of(body));
  return found != kNames.end() ? found->second : kv::describe_command(body);
}

std::string databases_text(kv::SpaceMask databases) {
  if (databases == kv::kAllDatabases) return "all databases";
  std::string text;
  for (; databases != 0; databases &= databases - 1) {
    text.append(text.empty() ? "database " : " and ");
    text.append(std::to_string(std::countr_zero(databases)));
  }
  return text;
}

}  // namespace

ChangeFinder::ChangeFinder(std::uint8_t service, std::uint8_t database,
                           const std::optional<std::string>& key)
    : service_(service) {
  if (key) stored_key_ = kv::StoredKey(database, *key).text();
}

void ChangeFinder::begin(const RecordedBatch& batch, ReplayedGroups::Group& group) {
  group_ = &group;
  commands_ = batch.commands();
  long_commands_.clear();
  for (std::uint32_t i = 0; i < commands_.size(); ++i) {
    const LongHead* const head = long_head_of(commands_[i]);
    if (head == nullptr || was_executed(group, *commands_[i].header)) continue;
    if (head->service == service_ || head->service == statemachine::kSystemService) {
      long_commands_.push_back(i);
    }
  }
  hash_before_ = content_hash();
  group.store->set_observer(this);
}

void ChangeFinder::end() {
  finish_command();
  group_->store->set_observer(nullptr);
}

/// It covers the type, the value and the expiry time. Returns nothing if the group lacks the key.
std::optional<std::uint64_t> ChangeFinder::content_hash() const {
  if (stored_key_.empty()) return std::nullopt;
  const kv::KvTable& table = std::as_const(*group_->store).table();
  const kv::Bytes key = kv::as_bytes(stored_key_);
  const kv::KvEntry* const entry = table.find(table.locate(table.place_hash(key)), key);
  return entry != nullptr ? std::optional(entry->hash) : std::nullopt;
}

void ChangeFinder::before_command(const statemachine::Command& command,
                                  const statemachine::CommandHeader* group) {
  const statemachine::CommandHeader* const header = group != nullptr ? group : command.header;
  part_ = command.body;
  if (header == nullptr) return before_long_command(command.body);
  std::uint32_t index = current_.value_or(0);
  while (index < commands_.size() && commands_[index].header != header) ++index;
  if (index == commands_.size() || index == current_) return;
  finish_command();
  current_ = index;
}

/// A command that came in pieces has no header, and neither have its parts. An eviction without a
/// header frees space for the current command.
void ChangeFinder::before_long_command(std::span<const std::byte> body) {
  const bool is_further_part = std::less()(long_body_.data(), body.data()) &&
                               std::less()(body.data(), long_body_.data() + long_body_.size());
  if (is_further_part || operation_of(body) == kv::KvOp::kEvict) return;
  for (; !long_commands_.empty(); long_commands_.pop_front()) {
    const std::uint32_t index = long_commands_.front();
    if (index <= current_ || !was_executed(*group_, *commands_[index].header)) continue;
    finish_command();
    current_ = index;
    const LongHead& head = *long_head_of(commands_[index]);
    constexpr std::size_t kHeadBytes =
        sizeof(statemachine::AtomicHead) + sizeof(statemachine::AtomicPart);
    long_body_ = head.service == service_ ? body : std::span(body.data(), head.total - kHeadBytes);
    long_name_ = name_of_write(head.service, body);
    return;
  }
}

/// A proxy may send FLUSHALL as an atomic group, so this names the part.
void ChangeFinder::on_flush(kv::SpaceMask databases) {
  if (!stored_key_.empty() && (!hash_before_ || content_hash())) return;
  found(current_.value_or(0),
        databases_text(databases) + " flushed by " + name_of_write(service_, part_));
}

void ChangeFinder::finish_command() {
  const std::optional<std::uint64_t> hash = content_hash();
  // Splits and tag rules move keys while no command of the store is current, and that is no change.
  if (current_ && hash != hash_before_) {
    const char* const change = !hash ? "removed by " : hash_before_ ? "changed by " : "created by ";
    const statemachine::Command& command = commands_[*current_];
    found(*current_,
          change + (long_body_.empty() ? name_of_write(command.header->service, command.body)
                                       : long_name_));
  }
  current_.reset();
  hash_before_ = hash;
  long_body_ = {};
}

}  // namespace annulus::tools
