#include "statemachine/services/kv/redis/command_table.h"

#include <array>
#include <cstring>
#include <vector>

#include "dataplane/result.h"
#include "statemachine/services/kv/redis/families.h"

namespace annulus::statemachine::kv::redis {
namespace {

constexpr std::array kFamilies = {
    hash_commands,
    list_commands,
    set_commands,
    sorted_set_algebra_commands,
    sorted_set_member_commands,
    sorted_set_pop_commands,
    sorted_set_range_commands,
    stream_commands,
    stream_read_commands,
    stream_group_commands,
    stream_claim_commands,
    stream_info_commands,
    sort_commands,
};

/// Open addressing, at most a quarter full, so that nearly every search ends at its first slot.
class CommandTable {
 public:
  CommandTable() {
    for (const auto family : kFamilies) {
      for (const CommandInfo& command : family()) add(command);
    }
    CHECK(commands_.size() <= kSlots / 4);
  }

  std::span<const CommandInfo* const> all() const { return commands_; }

  const CommandInfo* find(std::string_view name) const { return slots_[slot_of(name)]; }

 private:
  static constexpr std::size_t kSlotBits = 11;
  static constexpr std::size_t kSlots = std::size_t{1} << kSlotBits;

  void add(const CommandInfo& command) {
    commands_.push_back(&command);
    if (command.name.find('|') != std::string_view::npos) return;
    CHECK(find(command.name) == nullptr);
    slots_[slot_of(command.name)] = &command;
  }

  /// The slot that has the name, or else the empty one where it belongs.
  std::size_t slot_of(std::string_view name) const {
    constexpr std::size_t kHashedBytesMax = 24;
    std::uint32_t hash = 0;
    for (const char c : name.substr(0, kHashedBytesMax)) {
      hash = hash * 33 + (static_cast<std::uint8_t>(c) | 0x20U);
    }
    std::size_t at = hash * 0x9e3779b1U >> (32 - kSlotBits);
    while (slots_[at] != nullptr && !equals_ignoring_case(slots_[at]->name, name)) {
      at = (at + 1) % kSlots;
    }
    return at;
  }

  std::vector<const CommandInfo*> commands_;
  std::array<const CommandInfo*, kSlots> slots_{};
};

const CommandTable& command_table() {
  static const CommandTable kTable;
  return kTable;
}

}  // namespace

std::span<const CommandInfo* const> all_commands() { return command_table().all(); }

const CommandInfo* find_command(std::string_view name) { return command_table().find(name); }

const CommandInfo* find_subcommand(const CommandInfo& container, std::string_view name) {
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
  const CommandInfo* const command = arguments.empty() ? nullptr : find_command(arguments[0]);
  if (command == nullptr || command->execute != nullptr || arguments.size() < 2) return command;
  return find_subcommand(*command, arguments[1]);
}

}  // namespace annulus::statemachine::kv::redis
