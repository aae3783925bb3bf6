// Finds the writes of any service whose bytes contain a text.
#pragma once

#include <map>
#include <string>
#include <utility>

#include "tools/cli/replay/command_finder.h"

namespace annulus::tools {

class TextFinder final : public CommandFinder {
 public:
  /// `cluster` outlives it.
  TextFinder(const ClusterConfig& cluster, std::string text)
      : cluster_(cluster), text_(std::move(text)) {}

  void begin(const RecordedBatch& batch, ReplayedGroups::Group& group) override;
  void end() override;

 private:
  std::string excerpt_of(const statemachine::Command& command);

  const ClusterConfig& cluster_;
  const std::string text_;
  ReplayedGroups::Group* group_ = nullptr;
  std::span<const statemachine::Command> commands_;
  Findings candidates_;
  /// Excerpts from the pieces of long commands that are still to come, by session and sequence.
  std::map<std::pair<std::uint64_t, std::uint64_t>, std::string> pieces_;
};

}  // namespace annulus::tools
