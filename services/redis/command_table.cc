#include "services/redis/command_table.h"

#include <algorithm>
#include <array>
#include <atomic>
#include <cstring>
#include <vector>

#include "dataplane/result.h"
#include "services/redis/families.h"

namespace annulus::statemachine::kv::redis {
namespace {

// clang-format off
constexpr std::array kFamilies = {
    string_commands,
    expiry_commands,
    key_commands,
    database_commands,
    dump_commands,
    snapshot_commands,
    restore_commands,
    put_back_commands,
    bit_commands,
    object_commands,
    proxy_commands,
    hash_commands,
    field_expiry_commands,
    script_commands,
    function_commands,
    list_commands,
    set_commands,
    sorted_set_algebra_commands,
    sorted_set_member_commands,
    sorted_set_pop_commands,
    sorted_set_range_commands,
    geo_member_commands,
    geo_search_commands,
    hyperloglog_commands,
    stream_commands,
    stream_read_commands,
    stream_group_commands,
    stream_claim_commands,
    stream_info_commands,
    sort_commands,
    pubsub_commands,
    notification_commands,
    settings_commands,
};
// clang-format on

/// The first and the last bytes of a name, which are all of it up to kWholeNameBytes. Setting bit 5
/// of each makes letters lower case, and lets a few other characters look alike.
constexpr std::size_t kWholeNameBytes = 8;
inline std::uint64_t name_key_of(std::string_view name) {
  const auto ends = [name](auto part) {
    std::array<decltype(part), 2> both{};
    std::memcpy(both.data(), name.data(), sizeof(part));
    std::memcpy(&both[1], name.data() + name.size() - sizeof(part), sizeof(part));
    return both[0] | std::uint64_t{both[1]} << 32U | 0x2020202020202020U;
  };
  if (name.size() >= sizeof(std::uint32_t)) return ends(std::uint32_t{});
  return name.size() >= sizeof(std::uint16_t) ? ends(std::uint16_t{}) : 0;
}

/// Open addressing, at most a quarter full, so that nearly every search ends at its first slot.
class CommandTable {
 public:
  [[gnu::noinline]] CommandTable() {
    for (const auto family : kFamilies) {
      for (const CommandInfo& command : family()) add(command);
    }
    CHECK(commands_.size() <= kSlots / 4);
  }

  std::span<const CommandInfo* const> all() const { return commands_; }

  const CommandInfo* find(std::string_view name) const { return slots_[slot_of(name)].command; }
  /// Finds nearly all short names without a call, and returns null for the others.
  const CommandInfo* find_quickly(std::string_view name) const {
    const std::uint64_t key = name_key_of(name);
    const Slot& first = slots_[home_of(key)];
    return first.key == key && first.exact_bytes == name.size() ? first.command : nullptr;
  }

 private:
  static constexpr std::size_t kSlotBits = 11;
  static constexpr std::size_t kSlots = std::size_t{1} << kSlotBits;

  struct Slot {
    std::uint64_t key = 0;
    /// The length of the name, if that and the key match no other text.
    std::size_t exact_bytes = SIZE_MAX;
    const CommandInfo* command = nullptr;
  };

  static std::size_t home_of(std::uint64_t key) {
    return key * 0x9e3779b97f4a7c15 >> (64 - kSlotBits);
  }

  void add(const CommandInfo& command) {
    if (!command.has(kInternal)) commands_.push_back(&command);
    if (command.is_subcommand()) return;
    const std::string_view name = command.name;
    CHECK(find(name) == nullptr);
    const bool is_exact = name.size() <= kWholeNameBytes &&
                          std::ranges::all_of(name, [](char c) { return c >= 'a' && c <= 'z'; });
    slots_[slot_of(name)] = {name_key_of(name), is_exact ? name.size() : SIZE_MAX, &command};
  }

  /// The slot that has the name, or else the empty one where it belongs.
  [[gnu::noinline]] std::size_t slot_of(std::string_view name) const {
    const std::uint64_t key = name_key_of(name);
    std::size_t at = home_of(key);
    for (; slots_[at].command != nullptr; at = (at + 1) % kSlots) {
      const Slot& slot = slots_[at];
      if (slot.key == key &&
          (slot.exact_bytes == name.size() || equals_ignoring_case(slot.command->name, name))) {
        break;
      }
    }
    return at;
  }

  std::vector<const CommandInfo*> commands_;
  std::array<Slot, kSlots> slots_{};
};

/// It is set once the table is built, so that a lookup needs no guard.
constinit std::atomic<const CommandTable*> built_table{nullptr};

const CommandTable& command_table() {
  static const CommandTable kTable;
  if (built_table.load(std::memory_order_relaxed) == nullptr) {
    built_table.store(&kTable, std::memory_order_release);
  }
  return kTable;
}

inline const CommandInfo* find_quickly(std::string_view name) {
  const CommandTable* const table = built_table.load(std::memory_order_acquire);
  return table == nullptr ? nullptr : table->find_quickly(name);
}

[[gnu::noinline]] const CommandInfo* find_any_name(std::string_view name) {
  return command_table().find(name);
}

[[gnu::noinline]] const CommandInfo* find_any_command(Arguments arguments) {
  const CommandInfo* const command = arguments.empty() ? nullptr : find_any_name(arguments[0]);
  if (command == nullptr || !command->is_container() || arguments.size() < 2) return command;
  return find_subcommand(*command, arguments[1]);
}

}  // namespace

std::span<const CommandInfo* const> all_commands() { return command_table().all(); }

const CommandInfo* find_command(std::string_view name) {
  const CommandInfo* const command = find_quickly(name);
  return command != nullptr ? command : find_any_name(name);
}

[[gnu::noinline]] const CommandInfo* find_subcommand(const CommandInfo& container,
                                                     std::string_view name) {
  const std::size_t prefix = container.name.size();
  for (const CommandInfo* command : all_commands()) {
    if (command->name.size() == prefix + 1 + name.size() && command->name[prefix] == '|' &&
        command->name.starts_with(container.name) &&
        equals_ignoring_case(command->name.substr(prefix + 1), name)) {
      return command;
    }
  }
  return nullptr;
}

const CommandInfo* find_command(Arguments arguments) {
  const CommandInfo* const command = arguments.empty() ? nullptr : find_quickly(arguments[0]);
  return command != nullptr && !command->is_container() ? command : find_any_command(arguments);
}

}  // namespace annulus::statemachine::kv::redis
