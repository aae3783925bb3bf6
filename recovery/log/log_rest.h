// Reads what a start has left out of an acceptor's log, while the acceptor runs. One pass goes
// forward from the beginning, which a trim and a replica that was long away need first. A restarted
// replica needs the end, so while anybody waits, further passes go back from there. Polled by the
// log.
#pragma once

#include <cstdint>
#include <optional>
#include <vector>

#include "recovery/log/log_pass.h"
#include "recovery/log/log_scan.h"

namespace annulus::recovery {

class LogRest {
 public:
  static constexpr std::uint32_t kReadsMax = LogPass::kReadsMax;
  static constexpr std::uint64_t kMemoryBytes = (kReadsMax + 1) * LogPass::kReadBytes;

  /// Notes what it finds in `index` and `reach`. It has kMemoryBytes of `memory` for its transfers.
  LogRest(const LogIdentity& identity, const LogScan& scan, LogIndex& index, LogReach& reach,
          std::byte* memory);

  /// Starts reads from the beginning until `depth` are under way, and with `is_awaited` one from
  /// the end. It uses kReadsMax + 1 tokens from `token` on.
  void start(LogRing& ring, std::uint32_t token, std::uint32_t depth, bool is_awaited);
  /// Takes a finished read, and returns how many bytes it should have had.
  std::int64_t done(std::uint32_t index);
  /// Indexes the blocks that have been read. Returns false once all passes are complete.
  bool advance();

  bool is_reading() const { return front_.is_reading() || (back_ && back_->is_reading()); }
  /// Whether the index has the last record of the instance, or will never have any.
  bool knows(Instance instance) const {
    return instance >= known_from_.instance || front_.knows(instance) ||
           (back_ && back_->knows(instance));
  }
  void trim(Instance below);
  /// How many blocks it has been through.
  std::uint64_t blocks() const {
    return front_.walked() - begin_ + (left_out_.block - known_from_.block);
  }
  std::uint64_t noted_below() const { return front_.noted_below(); }
  /// Nothing that it reads is of this instance or a later one.
  Instance below() const { return left_out_.instance; }
  /// In the order of the log.
  std::vector<DamagedBlocks> damage() const;

 private:
  void end_back_pass();

  const LogPass::Log log_;
  const std::span<std::byte> memory_;
  const std::uint64_t begin_;
  const LogPass::Border left_out_;  // where the start began to read
  LogPass::Border known_from_;      // It moves back with each pass from the end.
  Instance first_;
  LogPass front_;
  std::optional<LogPass> back_;
  bool may_go_back_ = true;
  std::vector<DamagedBlocks> damage_behind_;  // of known_from_
};

}  // namespace annulus::recovery
