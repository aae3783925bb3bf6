// Reads key classes of a replica's newest checkpoint while the replica executes already. On the
// worker's core, by a way to the disk of its own.
#pragma once

#include <array>
#include <memory>
#include <vector>

#include "dataplane/mapping.h"
#include "recovery/disk.h"
#include "recovery/store/checkpoint_format.h"
#include "statemachine/on_demand.h"

namespace annulus::recovery {

class CheckpointReader final : public statemachine::StoredSegments {
 public:
  /// `segments` are listed by that checkpoint, which stays until they are read.
  static Result<std::unique_ptr<CheckpointReader>> make(std::unique_ptr<Disk> disk,
                                                        std::vector<CheckpointSegment> segments,
                                                        consensus::Instance answered);
  ~CheckpointReader() override;

  const std::string& name() const override { return disk_->name(); }
  std::span<const Segment> list() const override { return list_; }
  consensus::Instance answered() const override { return answered_; }
  bool begin(std::uint32_t index) override;
  Reading front(std::span<const std::byte>& bytes) override;
  std::string damage() const override { return damage_; }
  void pop() override;

 private:
  static constexpr std::uint32_t kDepth = 16;
  /// One segment under way, in a buffer of its own.
  struct Read {
    std::uint32_t index = 0;
    std::uint32_t wanted = 0;
    std::int64_t result = 0;
    bool done = false;
  };

  CheckpointReader(std::unique_ptr<Disk> disk, std::vector<CheckpointSegment> segments,
                   consensus::Instance answered);
  std::byte* buffer(std::uint64_t number) {
    return memory_.data() + number % kDepth * buffer_bytes_;
  }

  std::unique_ptr<Disk> disk_;
  const std::vector<CheckpointSegment> segments_;
  const consensus::Instance answered_;
  std::vector<Segment> list_;
  const std::uint64_t buffer_bytes_;  // of the longest segment
  dataplane::Mapping memory_;         // kDepth buffers
  std::array<Read, kDepth> reads_;    // a ring: by number, modulo its size
  std::uint64_t first_ = 0;
  std::uint64_t next_ = 0;
  std::string damage_;
};

}  // namespace annulus::recovery
