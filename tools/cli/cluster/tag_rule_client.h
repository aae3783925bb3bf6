// A session with a running cluster, through which the command line orders the commands about tag
// rules. All calls block.
#pragma once

#include <memory>
#include <vector>

#include "statemachine/batch/tagged_service.h"
#include "statemachine/blocking_client.h"
#include "statemachine/client/tag_rule_changer.h"
#include "tools/cli/cluster/tag_commands.h"

namespace annulus::tools {

class TagRuleClient {
 public:
  /// Connects, and reads the rules. It must succeed before any other call.
  Status open(const Config& config);

  /// The rules as open() has read them.
  const std::vector<TagRule>& rules() const { return rules_; }
  Result<std::vector<TagRuleSize>> measure(const std::vector<TagRule>& rules);
  /// Fails if the rules have changed since open(). `is_forced` allows a longer pause.
  Status replace(const std::vector<TagRule>& rules, bool is_forced);

 private:
  Result<std::vector<std::byte>> call(statemachine::TagRuleAction action, std::uint64_t number,
                                      const std::vector<TagRule>& rules);

  dataplane::TscClock clock_;
  std::unique_ptr<dataplane::Transport> transport_;
  std::unique_ptr<statemachine::BlockingClient> client_;
  std::unique_ptr<statemachine::TagRuleChanger> changer_;
  std::uint16_t version_ = 0;
  std::vector<TagRule> rules_;
};

}  // namespace annulus::tools
