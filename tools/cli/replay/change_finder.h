// Finds the flushes of the key-value store, or the changes of one key. It compares the key before
// and after each command, so it sees what scripts did, and nothing that was rolled back.
#pragma once

#include <deque>
#include <optional>
#include <string>

#include "tools/cli/replay/command_finder.h"

namespace annulus::tools {

class ChangeFinder final : public CommandFinder, private statemachine::kv::CommandObserver {
 public:
  /// `service` is the id of the store. Without a key, it finds the flushes of all databases.
  ChangeFinder(std::uint8_t service, std::uint8_t database, const std::optional<std::string>& key);

  void begin(const RecordedBatch& batch, ReplayedGroups::Group& group) override;
  void end() override;

 private:
  void before_command(const statemachine::Command& command,
                      const statemachine::CommandHeader* group) override;
  void on_flush(statemachine::kv::SpaceMask databases) override;
  void before_long_command(std::span<const std::byte> body);
  void finish_command();
  std::optional<std::uint64_t> content_hash() const;

  const std::uint8_t service_;
  std::string stored_key_;  // empty if it finds flushes
  ReplayedGroups::Group* group_ = nullptr;
  std::span<const statemachine::Command> commands_;
  std::deque<std::uint32_t> long_commands_;  // of the batch, which may still be executed

  // The command that is being executed.
  std::optional<std::uint32_t> current_;
  std::optional<std::uint64_t> hash_before_;
  std::span<const std::byte> part_;       // its body, or that of its current part
  std::span<const std::byte> long_body_;  // Only its addresses are valid.
  std::string long_name_;
};

}  // namespace annulus::tools
