#include "services/redis/combinations/combination_sampler.h"

#include <algorithm>
#include <cctype>
#include <utility>

#include "services/kv/combinations/key_pattern.h"
#include "services/kv/kv_tag.h"
#include "services/redis/combinations/named_keys.h"
#include "statemachine/conditional_group.h"

namespace annulus::statemachine::kv {
namespace {

/// It ends before the first digit, where an id may begin.
std::uint64_t signature_of(std::string_view text) {
  constexpr std::size_t kBytesMax = 32;
  std::uint64_t signature = 1;
  for (const char c : text.substr(0, kBytesMax)) {
    if (c >= '0' && c <= '9') break;
    signature = signature * 33 + static_cast<std::uint8_t>(c);
  }
  return signature;
}

std::string upper_case_name(std::string_view command) {
  std::string name(command);
  for (char& each : name) each = static_cast<char>(std::toupper(each));
  return name;
}

std::string_view redis_name_of(KvOp op) {
  if (op == KvOp::kMove) return "rename";
  if (op == KvOp::kCopy) return "copy";
  return op == KvOp::kPutMany ? "msetnx" : "watch";
}

bool is_write(Bytes body) {
  if (redis::is_redis_body(body)) {
    const redis::ParsedBody parsed(body);
    return parsed.valid() && parsed.command().has(redis::kWrites);
  }
  KvCommand command;
  return decode(body, command) == CommandStatus::kOk && !read_only(command.op);
}

}  // namespace

void CombinationSampler::start(std::string_view command) {
  command_ = command;
  keys_.clear();
  text_.clear();
  databases_ = 0;
}

void CombinationSampler::note(const KvCommand& command, bool is_in_transaction) {
  start(redis_name_of(command.op));
  for_each_named_key(command, [this](auto space, auto name) { add(space, name); });
  is_transaction_dependent_ |= is_in_transaction && keys_.size() > 1;
  end();
}

/// This follows PartitionLayout::needs() and WriteDemand::needs_one_group.
void CombinationSampler::note(const AtomicHead& head, std::span<const AtomicCommand> parts,
                              std::uint8_t service) {
  const bool is_watched = conditional(head) && !has_local_conditions(head);
  const bool is_dependent = std::exchange(is_transaction_dependent_, false) || is_watched;
  const std::string_view unbounded = std::exchange(unbounded_command_, {});
  if (is_dependent) {
    start(is_watched ? "watch" : "multi");
  } else if (!unbounded.empty() && all_or_nothing(head) && !has_local_conditions(head)) {
    start(transaction_name_.assign(kUnboundedTransaction).append(unbounded));
  } else {
    return;
  }
  for (const AtomicCommand& part : parts) {
    if (!is_dependent && part.service == service && !is_write(part.body)) continue;
    bool has_keys = false;
    if (part.service == service) {
      for_each_named_key(part.body, [&](auto space, auto name) {
        add(space, name);
        has_keys = true;
      });
    }
    if (has_keys) continue;
    const bool needs_all_groups =
        part.service == service && (!redis::is_redis_body(part.body) || redis::spreads(part.body));
    needs_all_groups ? add_every_key(command_) : add(kInternalSpace, {});
  }
  end();
}

void CombinationSampler::begin(const redis::ParsedBody& parsed, bool is_in_transaction) {
  const redis::CommandInfo& command = parsed.command();
  start(command.name);
  // A translated command comes as a Redis body only below the levels at which a cluster splits.
  if (command.has(redis::kInternal) || command.has(redis::kAllPartitions) ||
      command.execute == nullptr || command.group == "pubsub") {
    return;
  }
  for_each_named_key(parsed, [this](auto space, auto name) { add(space, name); });
  if (keys_.empty()) add(kInternalSpace, {});
  if (command.name == "swapdb") add_every_key(command.name);
  is_transaction_dependent_ |=
      is_in_transaction && (keys_.size() > 1 || command.may_touch_any_key(parsed.arguments()));
}

void CombinationSampler::add(std::uint8_t space, std::string_view name) {
  if (name.size() > kKeyBytesMax) return;
  std::string_view tag;
  if (space != kInternalSpace) {
    databases_ |= static_cast<std::uint16_t>(mask_of_space(space));
    tag = as_text(hash_tag(as_bytes(name)));
    // A tag has the same class in every database, which is that of its name in database 0.
    if (tag.size() != name.size()) space = 0;
  }
  if (!keys_.empty() && keys_[0].space == space && text_of(keys_[0]) == tag) return;
  if (keys_.size() == kKeysMax) sample();
  keys_.push_back(
      {space, static_cast<std::uint32_t>(text_.size()), static_cast<std::uint32_t>(tag.size())});
  text_.append(tag);
}

void CombinationSampler::add_every_key(std::string_view command) {
  const std::uint32_t weight = weight_of(signature_of(command));
  if (weight == 0) return;
  const std::string name = upper_case_name(command) + (command == command_ ? "" : " in a script");
  shared_.add({std::string(kEveryKey)}, 0, name, weight);
}

std::uint32_t CombinationSampler::weight_of(std::uint64_t signature) {
  return kinds_[(signature * 0x9e3779b97f4a7c15 >> 40U) % kKinds].next_weight(shared_.second());
}

/// Leaves only the first key.
void CombinationSampler::sample() {
  std::uint64_t signature = signature_of(command_);
  for (const Tag& key : keys_) signature += signature_of(text_of(key));
  if (const std::uint32_t weight = weight_of(signature); weight != 0) {
    std::vector<std::string> patterns;
    for (const Tag& key : keys_) {
      if (key.space == kInternalSpace) continue;
      // The keys of a long command mostly have one pattern, and the record sorts what it is given.
      std::string pattern = pattern_of_key(text_of(key));
      if (patterns.empty() || patterns.back() != pattern) patterns.push_back(std::move(pattern));
    }
    shared_.add(std::move(patterns), databases_, upper_case_name(command_), weight);
  }
  keys_.resize(1);
  text_.resize(keys_[0].bytes);
}

}  // namespace annulus::statemachine::kv
