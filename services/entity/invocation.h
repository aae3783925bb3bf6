// What one call of EntityService::execute() or on_timer() may do, and what it has done so far. The
// executor sets it up, and the contexts of the call's entities enforce it.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <stdexcept>
#include <string>
#include <vector>

#include "services/entity/entity_counters.h"
#include "statemachine/entity_service.h"

namespace annulus::statemachine::entity {

using OpenEntities = std::span<const std::unique_ptr<OpenEntity>>;

/// One call of Context::count(), which waits for the decision of its command.
struct PendingCount {
  u32le index;
  u64le amount;
};

struct Invocation {
  explicit Invocation(EntityCounters& its_counters) : counters(its_counters) {}

  /// Ends the call. The refusal stays in force even if the author catches the exception.
  [[noreturn]] void refuse(CommandStatus status, const std::string& why) {
    if (!refusal) refusal.emplace(status, why);
    throw std::runtime_error(why);
  }
  void require_write(const char* method) {
    if (!writes) refuse_write(method);
  }
  void require_size(const char* what, std::size_t bytes, std::size_t bytes_max) {
    if (bytes > bytes_max) refuse(CommandStatus::kTooLarge, describe_size(what, bytes, bytes_max));
  }
  /// Takes the weights of a collection before and after a change, and returns the difference. The
  /// exact growth is known only at the end, but a loop must not fill the memory until then.
  std::int64_t note_growth(std::uint64_t before, std::uint64_t after) {
    constexpr std::int64_t kExcessBytesMax = 2 * EntityService::kMessageBytesMax;
    const auto change = static_cast<std::int64_t>(after - before);
    item_growth += change;
    if (item_growth > growth_max + kExcessBytesMax) {
      has_outgrown = true;
      refuse(CommandStatus::kTooLarge, describe_growth());
    }
    return change;
  }

  /// Refuses the call unless the feature level has this rule.
  void require_rule(const char* method, bool (Rules::*rule)() const);
  /// Whether the call's changes stay if it ends with this status.
  bool keeps_changes_after(CommandStatus status) const {
    using enum CommandStatus;
    return status == kOk || (keeps_changes && !refusal &&
                             (status == kRefused || status == kNotFound || status == kMalformed ||
                              status == kWrongType));
  }

  [[noreturn]] void refuse_write(const char* method);
  std::string describe_growth() const;
  static std::string describe_size(const char* what, std::size_t bytes, std::size_t bytes_max);

  EntityCounters& counters;
  OpenEntities entities;
  bool writes = false;
  Rules rules;
  std::uint16_t version = 1;
  std::int64_t growth_max = 0;

  std::int64_t item_growth = 0;  // of maps, timers and events
  std::int64_t map_growth = 0;
  bool has_outgrown = false;  // It has failed because it adds more than `growth_max`.
  bool keeps_changes = false;
  std::optional<EntityService::Reply> refusal;
  std::vector<PendingCount> counts;                     // of all calls of the current command
  std::vector<std::shared_ptr<const void>> kept_alive;  // see ByteMap::keep_alive()
};

/// Puts a name of any bytes into quotes, in a form that is safe for a log.
std::string quoted_name(std::string_view name);

}  // namespace annulus::statemachine::entity
