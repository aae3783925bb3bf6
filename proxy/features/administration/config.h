// CONFIG GET and CONFIG SET, over the proxy's Settings and the fixed parameters that describe it.
#pragma once

#include "proxy/cluster/settings_sync.h"
#include "proxy/features/administration/info.h"

namespace annulus::proxy {

/// Returns whether one of the patterns of a CONFIG GET matches `parameter`.
bool asks_for(redis::Arguments arguments, std::string_view parameter);
void config_get(const SharedState& shared, redis::Arguments arguments, const StoreFacts& store,
                RespWriter& writer);
Settings::Change plan_config_set(const SharedState& shared, redis::Arguments arguments);
/// Returns the change of notify-keyspace-events to `letters`, which plan_config_set() has accepted.
SettingsSync::Edit events_edit(std::string_view letters);
/// `name` is a valid maxmemory-policy.
SettingsSync::Edit policy_edit(std::string_view name);

}  // namespace annulus::proxy
