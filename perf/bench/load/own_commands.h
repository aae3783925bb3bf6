// What a Load sends to a user's service, and how it judges the replies. Only the service knows what
// a reply must be, so this checks that the service has understood and executed each command.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <utility>

#include "perf/bench/load/command_file.h"
#include "statemachine/client.h"

namespace annulus::bench {

class OwnCommands {
 public:
  /// A kind of command that the load does not have needs no file.
  OwnCommands(std::optional<CommandFile> writes, std::optional<CommandFile> reads)
      : writes_(std::move(writes)), reads_(std::move(reads)) {}

  /// Reads enough for `count` commands that arrive at random, of which `read_percent` are reads.
  Status read_ahead(double count, std::uint32_t read_percent, int stop_descriptor);
  CommandFile& file(bool is_read) { return is_read ? *reads_ : *writes_; }

  /// Returns false if the reply voids the step. fault() then tells why.
  bool judge(bool is_read, std::uint64_t number, const statemachine::Completion& completion);
  const Error& fault() const { return fault_; }
  /// Says how many commands the service has declined, which may be cheaper than the others.
  std::string summary() const;

 private:
  std::optional<CommandFile> writes_;
  std::optional<CommandFile> reads_;
  std::uint64_t answered_ = 0;
  std::uint64_t declined_ = 0;
  Error fault_;
};

}  // namespace annulus::bench
