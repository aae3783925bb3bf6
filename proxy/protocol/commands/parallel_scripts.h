// The texts of scripts with the flag declared-keys that have passed through this proxy. With them
// it turns EVAL and EVALSHA into the commands that run beside others. The first use of a text stays
// as it is, so that the replicas store the script for other proxies.
#pragma once

#include <functional>
#include <map>
#include <string>
#include <string_view>
#include <vector>

#include "proxy/protocol/commands/command_table.h"

namespace annulus::proxy {

class ParallelScripts {
 public:
  /// Takes a command of the group "scripting". Returns the arguments to send, which are valid until
  /// the next call.
  redis::Arguments rewrite(const CommandInfo& command, redis::Arguments arguments);

 private:
  struct Known {
    std::string text;
    bool only_reads;
  };

  /// Returns the script if it was known already.
  const Known* learn(std::string_view text);
  const Known* find(std::string_view digest) const;

  std::map<std::string, Known, std::less<>> by_digest_;
  std::size_t text_bytes_ = 0;
  std::vector<std::string_view> rewritten_;
};

}  // namespace annulus::proxy
