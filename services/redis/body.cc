#include "services/redis/body.h"

#include <algorithm>

#include "services/kv/kv_key_space.h"
#include "services/kv/table/kv_entry.h"
#include "services/redis/command_table.h"
#include "statemachine/batch/batch_index.h"

namespace annulus::statemachine::kv::redis {
namespace {

std::uint32_t growth_of_body(std::size_t bytes) {
  return static_cast<std::uint32_t>(
      std::min<std::uint64_t>(ordinary_growth(bytes), kUnboundedGrowth - 1));
}

/// Takes one argument off the front of `rest`. Returns false if none is there.
bool take_argument(Bytes& rest, std::string_view& argument) {
  if (rest.size() < sizeof(u32le)) return false;
  const std::size_t end = sizeof(u32le) + reinterpret_cast<const u32le*>(rest.data())->get();
  if (rest.size() < end) return false;
  argument = as_text(rest.first(end).subspan(sizeof(u32le)));
  rest = rest.subspan(end);
  return true;
}

}  // namespace

std::size_t body_bytes(Arguments arguments) {
  std::size_t bytes = sizeof(BodyHead);
  for (const std::string_view argument : arguments) bytes += sizeof(u32le) + argument.size();
  return bytes;
}

void encode(const BodyHead& head, Arguments arguments, std::span<std::byte> body) {
  DCHECK(body.size() == body_bytes(arguments));
  std::byte* to = detail::write(body.data(), head);
  for (const std::string_view argument : arguments) {
    to = detail::write(to, u32le{static_cast<std::uint32_t>(argument.size())});
    to = detail::write(to, as_bytes(argument));
  }
}

std::uint32_t growth_of(const CommandInfo& command, Arguments arguments, Rules rules) {
  if (command.execute == nullptr) return command.has(kWrites) ? kUnboundedGrowth : 0;
  if (command.growth == nullptr) return command.has(kDenyOom) ? growth_by_size(arguments) : 0;
  const std::uint32_t growth = command.growth(arguments);
  // The commands of hashes give times only to fields.
  if (!command.has(kSetsExpiry) || command.group == "hash" || growth == 0 ||
      growth == kUnboundedGrowth) {
    return growth;
  }
  std::int64_t sum = growth;
  for_each_key(command, arguments, [&](const Key&) { sum += index_weight_at(rules); });
  return static_cast<std::uint32_t>(std::min<std::int64_t>(sum, kUnboundedGrowth - 1));
}

std::uint32_t growth_by_size(Arguments arguments) { return growth_of_body(body_bytes(arguments)); }

std::uint32_t ParsedBody::growth(Rules rules) const {
  const bool is_by_size = command_->execute != nullptr && command_->growth == nullptr;
  if (!is_by_size) return growth_of(*command_, arguments_, rules);
  return command_->has(kDenyOom) ? growth_of_body(body_.size()) : 0;
}

void ParsedBody::parse(Bytes body) {
  body_ = body;
  command_ = nullptr;
  if (body.size() < sizeof(BodyHead) || head().op != kRedisOp || head().database >= kDatabases ||
      head().time > kTimeMax || !split(body.subspan(sizeof(BodyHead)))) {
    return;
  }
  const bool has_settings =
      head().flags > (kResp3 | kMayBlock | kHasWaited) || head().event_classes != 0;
  if (has_settings && !accept_settings()) return;
  const CommandInfo* const command = find_command(arguments_);
  if (command != nullptr && command->runs_on_replicas() && command->accepts(arguments_.size())) {
    command_ = command;
  }
}

/// Takes the permissions off the arguments. Returns false if the body is malformed.
[[gnu::noinline]] bool ParsedBody::accept_settings() {
  if ((head().flags & kRestricted) != 0) arguments_ = arguments_.first(arguments_.size() - 1);
  if (!has_events()) return head().event_classes <= BodyHead::kNoUse && !has_outputs();
  const CommandInfo* const command = find_command(arguments_);
  return command != nullptr && command->has(kWrites);
}

inline bool ParsedBody::split(Bytes rest) {
  for (std::string_view& argument : few_) {
    if (!take_argument(rest, argument)) return false;
    if (!rest.empty()) continue;
    arguments_ = {few_.data(), &argument + 1};
    return true;
  }
  return split_many(rest);
}

[[gnu::noinline]] bool ParsedBody::split_many(Bytes rest) {
  many_.assign(few_.begin(), few_.end());
  while (!rest.empty()) {
    if (!take_argument(rest, many_.emplace_back())) return false;
  }
  arguments_ = many_;
  return true;
}

}  // namespace annulus::statemachine::kv::redis
