// What the replicas of several partitions have answered to commands that concern all of them, until
// each has answered. Part of the client.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <unordered_map>
#include <vector>

#include "statemachine/partition_map.h"

namespace annulus::statemachine {

class Gathering {
 public:
  /// A command: the value that it is in, and which one of it.
  struct Place {
    std::uint64_t value = 0;
    std::uint32_t command = 0;
    std::uint64_t key() const { return value * kCommandsPerBatchMax + command; }
  };

  explicit Gathering(PartitionMap& map) : map_(map) {}

  /// Keeps the body of a command that is not in its value, for it came in pieces.
  void keep_body(Place place, std::uint8_t service, std::unique_ptr<std::byte[]> body,
                 std::uint32_t bytes) {
    Command& command = commands_[place.key()];
    command.body = std::move(body);
    command.service = service;
    command.bytes = bytes;
  }

  /// Takes what a replica has answered that holds `part.partitions`. The answer of all, once it is
  /// the last; valid until the next call. `service` and `body` are the command's. `as_of`: of a
  /// read, the instance that it was answered at; 0 of a write, whose answer never changes.
  std::optional<PartitionMap::Answer> add(Place place, std::uint8_t service,
                                          std::span<const std::byte> body,
                                          consensus::Instance as_of, PartitionMap::Part&& part);
  /// It is in another value from now on, which is answered anew: answers as of two places in the
  /// order do not fit each other.
  void move(Place from, Place to);
  void forget(Place place) { commands_.erase(place.key()); }

 private:
  struct Command {
    std::vector<PartitionMap::Part> parts;
    consensus::Instance as_of{};  // all of them
    std::unique_ptr<std::byte[]> body;
    std::uint32_t bytes = 0;
    std::uint8_t service = 0;
  };

  PartitionMap& map_;
  std::unordered_map<std::uint64_t, Command> commands_;
  Command answered_;  // last
};

}  // namespace annulus::statemachine
