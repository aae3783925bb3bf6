#include "services/redis/keys/repeated_keys.h"

#include <algorithm>
#include <string>
#include <vector>

#include "services/kv/work_meter.h"
#include "services/redis/keys/key_transfer.h"

namespace annulus::statemachine::kv::redis {

bool accepts_repeated_keys(Call& call) {
  constexpr std::size_t kFreeReadings = 4;
  if (call.size() <= 1 + kFreeReadings || !call.keys().rules().bounds_commands()) return true;
  std::vector<std::string_view> names;
  for_each_key(call.command(), call.arguments(),
               [&names](const Key& key) { names.push_back(key.name); });
  count_sorting(names.size());
  std::ranges::sort(names);
  std::uint64_t repeated_bytes = 0;
  for (auto run = names.begin(); run != names.end();) {
    const std::string_view name = *run;
    const auto next = std::find_if(run, names.end(), [name](auto other) { return other != name; });
    const auto readings = static_cast<std::uint64_t>(next - run);
    run = next;
    const KvEntry* const entry = readings > kFreeReadings ? find_entry(call.keys(), name) : nullptr;
    if (entry == nullptr) continue;
    repeated_bytes += (readings - kFreeReadings) * static_cast<std::uint64_t>(entry_weight(*entry));
    if (repeated_bytes <= kRepeatedBytesMax) continue;
    call.limit_error("ERR a key is named " + std::to_string(readings) + " times: the keys that '" +
                     std::string(call.command().name) + "' reads for the fifth time or more may " +
                     "have " + std::to_string(kRepeatedBytesMax) +
                     " bytes together; name each key once");
    return false;
  }
  return true;
}

}  // namespace annulus::statemachine::kv::redis
