// Merges the replies to commands that concern several groups of replicas. It keeps the reply of
// each group until all of them have answered. The client's core owns it.
#pragma once

#include <bit>
#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <unordered_map>
#include <vector>

#include "consensus/wire/long_reply_messages.h"
#include "statemachine/partition_map.h"

namespace annulus::statemachine {

/// The status of a part whose bytes have yet to be fetched.
constexpr CommandStatus kOfferedPart{consensus::kOfferStatus};

class ReplyMerger {
 public:
  /// A command: the value that it is in, and which one of it.
  struct Place {
    std::uint64_t value = 0;
    std::uint32_t command = 0;
    /// The two highest bits tell batches of reads from values, and must not be shifted out.
    std::uint64_t key() const { return std::rotl(value, 2) * kCommandsPerBatchMax + command; }
  };

  struct Command {
    std::vector<PartitionMap::Part> parts;
    consensus::Instance as_of{};  // all of them
    std::unique_ptr<std::byte[]> body;
    std::uint32_t bytes = 0;
    std::uint8_t service = 0;
  };

  explicit ReplyMerger(PartitionMap& map) : map_(map) {}

  /// Keeps the body of a command that is not in its value, for it came in pieces.
  void keep_body(Place place, std::uint8_t service, std::unique_ptr<std::byte[]> body,
                 std::uint32_t bytes) {
    Command& command = commands_[place.key()];
    command.body = std::move(body);
    command.service = service;
    command.bytes = bytes;
  }

  /// Whether add() would have a use for an answer of these partitions.
  bool wants(Place place, consensus::Instance as_of, consensus::PartitionMask partitions) const;
  /// Takes what a replica has answered that holds `part.partitions`. The answer of all, once it is
  /// the last; valid until the next call. `service` and `body` are the command's. `as_of`: of a
  /// read, the instance that it was answered at; 0 of a write, whose answer never changes. If any
  /// part is kOfferedPart, so is the answer: the caller fetches those of take_answered(), and
  /// merges them.
  std::optional<PartitionMap::Answer> add(
      Place place, std::uint8_t service, std::span<const std::byte> body, consensus::Instance as_of,
      PartitionMap::Part&& part, std::uint32_t reply_bytes_max = kReplyBytesMax,
      consensus::PartitionMask needed = consensus::kAllPartitions);
  /// The partitions whose answers to the command it has.
  consensus::PartitionMask answered(Place place) const;
  Command take_answered() { return std::move(answered_); }
  PartitionMap::Answer merge(const Command& command, std::uint8_t service,
                             std::span<const std::byte> body, std::uint32_t reply_bytes_max);
  /// Frees the memory of the last answer.
  void release() {
    answered_ = {};
    map_.release();
  }
  /// It is in another value from now on, which is answered anew: answers as of two places in the
  /// order do not fit each other.
  void move(Place from, Place to);
  void forget(Place place) {
    if (!commands_.empty()) commands_.erase(place.key());
  }

 private:
  PartitionMap& map_;
  std::unordered_map<std::uint64_t, Command> commands_;
  Command answered_;  // last
};

}  // namespace annulus::statemachine
