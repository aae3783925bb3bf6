// The model of the commands for hash fields that expire. Each command has the one form that its
// comment shows, and all times are positive.
#include <algorithm>

#include "tests/history/redis_state.h"

namespace annulus::history::redis {
namespace {

constexpr int kNoSuchField = -2;
constexpr int kNoFieldExpiry = -1;

/// HPEXPIRE key ms FIELDS count field...
std::string hpexpire(Call& call, Hash& hash) {
  Words replies;
  for (std::size_t i = 5; i < call.size(); ++i) {
    const bool exists = hash.contains(call[i]);
    if (exists) call.keys[call[1]].field_expiry[call[i]] = call.now + std::stoull(call[2]);
    replies.push_back(integer(exists ? 1 : kNoSuchField));
  }
  if (std::ranges::count(replies, integer(1)) != 0) call.notify("hexpire");
  return array(replies);
}

/// HSETEX key PX ms FIELDS count field value...
std::string hsetex(Call& call, Hash& hash) {
  for (std::size_t i = 6; i < call.size(); i += 2) {
    hash[call[i]] = call[i + 1];
    call.keys[call[1]].field_expiry[call[i]] = call.now + std::stoull(call[3]);
  }
  call.notify("hset");
  call.notify("hexpire");
  return integer(1);
}

/// HPERSIST key FIELDS 1 field
std::string hpersist(Call& call, Hash& hash) {
  if (!hash.contains(call[4])) return array({integer(kNoSuchField)});
  if (call.keys[call[1]].field_expiry.erase(call[4]) == 0) return array({integer(kNoFieldExpiry)});
  call.notify("hpersist");
  return array({integer(1)});
}

/// HPTTL key FIELDS 1 field
std::string hpttl(Call& call, Hash& hash) {
  if (!hash.contains(call[4])) return array({integer(kNoSuchField)});
  const auto& times = call.keys[call[1]].field_expiry;
  const auto found = times.find(call[4]);
  if (found == times.end()) return array({integer(kNoFieldExpiry)});
  return array({integer(found->second - std::min(found->second, call.now))});
}

constexpr Command kFieldExpiryCommands[] = {
    {"hpexpire", true, typed<Hash, hpexpire>},
    {"hsetex", true, typed<Hash, hsetex>},
    {"hpersist", true, typed<Hash, hpersist>},
    {"hpttl", false, typed<Hash, hpttl>},
};

}  // namespace

std::span<const Command> field_expiry_commands() { return kFieldExpiryCommands; }

}  // namespace annulus::history::redis
