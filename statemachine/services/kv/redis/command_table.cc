#include "statemachine/services/kv/redis/command_table.h"

#include <algorithm>
#include <array>
#include <cstring>
#include <vector>

#include "dataplane/result.h"
#include "statemachine/services/kv/redis/families.h"

namespace annulus::statemachine::kv::redis {
namespace {

// clang-format off
constexpr std::array kFamilies = {
    string_commands,
    expiry_commands,
    key_commands,
    database_commands,
    dump_commands,
    restore_commands,
    bit_commands,
    object_commands,
    proxy_commands,
    hash_commands,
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
};
// clang-format on

/// The first 16 bytes of a name in lower case.
struct NameKey {
  std::uint64_t low = 0;
  std::uint64_t high = 0;
  bool operator==(const NameKey&) const = default;
};

constexpr std::uint64_t fold_case(std::uint64_t word) {
  constexpr std::uint64_t kOnes = 0x0101010101010101ull;
  // Bit 7 of each byte: the byte is at least 'A', and is more than 'Z' (bytes over 127 are
  // neither).
  const std::uint64_t low_bits = word & (0x7f * kOnes);
  const std::uint64_t from_a = low_bits + (0x80 - 'A') * kOnes;
  const std::uint64_t past_z = low_bits + (0x7f - 'Z') * kOnes;
  const std::uint64_t upper = (from_a & ~past_z & ~word) & (0x80 * kOnes);
  return word | (upper >> 2);
}

/// `bytes` (at most 8) at `text` as a word, without reading beyond them.
std::uint64_t load_word(const char* text, std::size_t bytes) {
  std::uint64_t word = 0;
  if (bytes == 8) {
    std::memcpy(&word, text, 8);
  } else if (bytes >= 4) {
    std::uint32_t first = 0, last = 0;
    std::memcpy(&first, text, 4);
    std::memcpy(&last, text + bytes - 4, 4);
    word = first | (std::uint64_t{last} << ((bytes - 4) * 8));
  } else {
    for (std::size_t i = 0; i < bytes; ++i) {
      word |= std::uint64_t{static_cast<std::uint8_t>(text[i])} << (i * 8);
    }
  }
  return word;
}

NameKey name_key_of(std::string_view name) {
  if (name.size() <= 8) return {fold_case(load_word(name.data(), name.size())), 0};
  return {fold_case(load_word(name.data(), 8)),
          fold_case(load_word(name.data() + 8, std::min<std::size_t>(name.size() - 8, 8)))};
}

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

  const CommandInfo* find(std::string_view name) const { return slots_[slot_of(name)].command; }

 private:
  static constexpr std::size_t kSlotBits = 11;
  static constexpr std::size_t kSlots = std::size_t{1} << kSlotBits;

  struct Slot {
    NameKey key;
    const CommandInfo* command = nullptr;
  };

  void add(const CommandInfo& command) {
    if (!command.has(kInternal)) commands_.push_back(&command);
    if (command.is_subcommand()) return;
    CHECK(find(command.name) == nullptr);
    slots_[slot_of(command.name)] = {name_key_of(command.name), &command};
  }

  /// The slot that has the name, or else the empty one where it belongs.
  std::size_t slot_of(std::string_view name) const {
    const NameKey key = name_key_of(name);
    std::size_t at = (key.low + key.high * 31) * 0x9e3779b97f4a7c15 >> (64 - kSlotBits);
    for (; slots_[at].command != nullptr; at = (at + 1) % kSlots) {
      const std::string_view known = slots_[at].command->name;
      if (slots_[at].key == key && known.size() == name.size() &&
          (name.size() <= sizeof(key) || equals_ignoring_case(known, name))) {
        break;
      }
    }
    return at;
  }

  std::vector<const CommandInfo*> commands_;
  std::array<Slot, kSlots> slots_{};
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
  if (command == nullptr || !command->is_container() || arguments.size() < 2) return command;
  return find_subcommand(*command, arguments[1]);
}

}  // namespace annulus::statemachine::kv::redis
