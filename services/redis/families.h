// The rows of the command table. Each function is defined in the file of its command family.
#pragma once

#include <span>

#include "services/redis/command.h"

namespace annulus::statemachine::kv::redis {

std::span<const CommandInfo> string_commands();
std::span<const CommandInfo> expiry_commands();
std::span<const CommandInfo> key_commands();
std::span<const CommandInfo> database_commands();
std::span<const CommandInfo> dump_commands();
std::span<const CommandInfo> snapshot_commands();
std::span<const CommandInfo> restore_commands();
std::span<const CommandInfo> put_back_commands();
std::span<const CommandInfo> bit_commands();
std::span<const CommandInfo> object_commands();
std::span<const CommandInfo> proxy_commands();
std::span<const CommandInfo> geo_member_commands();
std::span<const CommandInfo> geo_search_commands();
std::span<const CommandInfo> hash_commands();
std::span<const CommandInfo> field_expiry_commands();
std::span<const CommandInfo> hyperloglog_commands();
std::span<const CommandInfo> script_commands();
std::span<const CommandInfo> function_commands();
std::span<const CommandInfo> list_commands();
std::span<const CommandInfo> set_commands();
std::span<const CommandInfo> sorted_set_algebra_commands();
std::span<const CommandInfo> sorted_set_member_commands();
std::span<const CommandInfo> sorted_set_pop_commands();
std::span<const CommandInfo> sorted_set_range_commands();
std::span<const CommandInfo> stream_commands();
std::span<const CommandInfo> stream_read_commands();
std::span<const CommandInfo> stream_group_commands();
std::span<const CommandInfo> stream_claim_commands();
std::span<const CommandInfo> stream_info_commands();
std::span<const CommandInfo> sort_commands();
std::span<const CommandInfo> pubsub_commands();
std::span<const CommandInfo> notification_commands();
std::span<const CommandInfo> settings_commands();

}  // namespace annulus::statemachine::kv::redis
