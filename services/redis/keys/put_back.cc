#include "services/redis/keys/put_back.h"

#include <algorithm>
#include <array>

#include "services/redis/body.h"
#include "services/redis/families.h"
#include "services/redis/sorted_sets/sorted_set_calls.h"

namespace annulus::statemachine::kv::redis {
namespace {

constexpr std::size_t kFirstPutBack = 4;

bool has_valid_scores(const Call& call) {
  double score = 0;
  for (std::size_t i = kFirstPutBack; i < call.size(); i += 2) {
    if (i + 1 == call.size() || !parse_double(call[i], score)) return false;
  }
  return true;
}

/// A member that has been added again in the meantime keeps its newer score.
void put_back_members(Call& call, Collection& items) {
  SortedSet set(items);
  for (std::size_t i = kFirstPutBack; i < call.size(); i += 2) {
    double score = 0;
    if (parse_double(call[i], score) && !set.find(call[i + 1])) set.insert(call[i + 1], score);
  }
  call.notify(kSortedSetEvents, "zadd", call[1]);
}

void put_back_elements(Call& call, Collection& list, bool is_left) {
  for (const std::string_view element : call.arguments().subspan(kFirstPutBack)) {
    list.insert(is_left ? 0 : list.size(), {{}, element});
  }
  call.notify(kListEvents, is_left ? "lpush" : "rpush", call[1]);
}

void put_back(Call& call) {
  if (!call.keys().rules().returns_elements()) return call.error("ERR it needs feature level 8");
  const bool is_scored = call.is(3, "scored");
  const bool is_left = call.is(3, "left");
  std::int64_t time = 0;
  if (!parse_integer(call[2], time) || time < 0 || time > kTimeMax ||
      !(is_scored ? has_valid_scores(call) : is_left || call.is(3, "right"))) {
    return call.error(kSyntaxError);
  }
  Collection* const items = call.open(1, is_scored ? KvType::kSortedSet : KvType::kList);
  if (items == nullptr) return;
  if (const auto expiry = static_cast<Expiry>(time); items->empty() && expiry != kNoExpiry) {
    if (expiry <= call.keys().now()) return call.reply().ok();
    items->set_expiry(expiry);
  }
  is_scored ? put_back_members(call, *items) : put_back_elements(call, *items, is_left);
  call.reply().ok();
}

/// The growth of a new key includes its expiry time.
std::uint32_t put_back_growth(Arguments arguments) {
  const std::uint64_t items = equals_ignoring_case(arguments[3], "scored")
                                  ? growth_of_puts(arguments, kFirstPutBack + 1, 2)
                                  : growth_by_size(arguments);
  return static_cast<std::uint32_t>(
      std::min<std::uint64_t>(items + Call::kNewKeyGrowth, kUnboundedGrowth - 1));
}

// clang-format off
constexpr auto kPutBackCommands = std::to_array<CommandInfo>({
    {kPutBackCommand, -5, kWrites | kInternal | kNotInScripts, kFirstKey, put_back, "0.9.0",
     "generic", "Undo a blocking pop whose client has left", put_back_growth},
});
// clang-format on

}  // namespace

void write_expiry_note(Call& call, std::string_view key) {
  if (!call.may_block() || !call.command().has(kBlocking) ||
      !call.keys().rules().returns_elements()) {
    return;
  }
  if (const Expiry expiry = call.keys().expiry_of(key); expiry != kNoExpiry) {
    call.reply().integer(static_cast<std::int64_t>(expiry));
  }
}

std::span<const CommandInfo> put_back_commands() { return kPutBackCommands; }

}  // namespace annulus::statemachine::kv::redis
