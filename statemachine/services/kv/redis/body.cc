#include "statemachine/services/kv/redis/body.h"

#include <algorithm>

#include "statemachine/batch/batch_index.h"
#include "statemachine/services/kv/kv_key_space.h"
#include "statemachine/services/kv/redis/command_table.h"

namespace annulus::statemachine::kv::redis {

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

std::uint32_t growth_of(const CommandInfo& command, Arguments arguments) {
  if (command.execute == nullptr) return command.has(kWrites) ? kUnboundedGrowth : 0;
  if (command.growth != nullptr) return command.growth(arguments);
  return command.has(kDenyOom) ? growth_by_size(arguments) : 0;
}

std::uint32_t growth_by_size(Arguments arguments) {
  return static_cast<std::uint32_t>(
      std::min<std::uint64_t>(ordinary_growth(body_bytes(arguments)), kUnboundedGrowth - 1));
}

ParsedBody::ParsedBody(Bytes body) {
  if (body.size() < sizeof(BodyHead)) return;
  head_ = reinterpret_cast<const BodyHead*>(body.data());
  if (head_->op != kRedisOp || (head_->flags & ~(kResp3 | kMayBlock | kHasWaited)) != 0 ||
      head_->database >= kDatabases || head_->zero != 0 || head_->time > kTimeMax ||
      !split(body.subspan(sizeof(BodyHead)))) {
    return;
  }
  const CommandInfo* const command = find_command(arguments_);
  if (command != nullptr && command->runs_on_replicas() && command->accepts(arguments_.size())) {
    command_ = command;
  }
}

bool ParsedBody::split(Bytes rest) {
  std::size_t count = 0;
  for (; !rest.empty(); ++count) {
    if (rest.size() < sizeof(u32le)) return false;
    const std::uint32_t bytes = *reinterpret_cast<const u32le*>(rest.data());
    if (rest.size() - sizeof(u32le) < bytes) return false;
    const std::string_view argument = as_text(rest.subspan(sizeof(u32le), bytes));
    rest = rest.subspan(sizeof(u32le) + bytes);
    if (count < few_.size()) {
      few_[count] = argument;
      continue;
    }
    if (many_.empty()) many_.assign(few_.begin(), few_.end());
    many_.push_back(argument);
  }
  arguments_ = many_.empty() ? Arguments(few_.data(), count) : Arguments(many_);
  return true;
}

}  // namespace annulus::statemachine::kv::redis
