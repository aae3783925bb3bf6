// What `backup find` looks for while a log is replayed.
#pragma once

#include <map>
#include <string>
#include <utility>

#include "statemachine/batch/command_sequence.h"
#include "tools/cli/replay/replayed_groups.h"

namespace annulus::tools {

class CommandFinder : public ReplayedGroups::Observer {
 public:
  /// What commands have done, by their numbers in the batch.
  using Findings = std::map<std::uint32_t, std::string>;

  virtual ~CommandFinder() = default;
  /// Call it after each batch.
  Findings take_findings() { return std::exchange(findings_, {}); }

 protected:
  /// A command that several groups execute is kept once.
  void found(std::uint32_t command, std::string text) {
    findings_.try_emplace(command, std::move(text));
  }
  /// A client may send a write several times, and only the execution makes this true.
  static bool was_executed(ReplayedGroups::Group& group, const statemachine::CommandHeader& write) {
    const std::uint64_t sequence = statemachine::without_grant(write);
    return group.replica.engine().state().sessions.was_executed(write.session, sequence);
  }

 private:
  Findings findings_;
};

}  // namespace annulus::tools
