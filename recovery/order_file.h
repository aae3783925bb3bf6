// The order log of one replica (statemachine/order_log.h), in a file beside its checkpoint.
//
// Two areas, written in turn: with each checkpoint that begins the other one does, once the newest
// that is whole does not need what lies there. Every block names the one before it by its checksum,
// so that reading ends where a write was lost or torn, or where something older lies. It is written
// behind the worker: what it lacks then at its end, the acceptors have.
#pragma once

#include <atomic>
#include <cstdint>
#include <memory>
#include <optional>
#include <vector>

#include "recovery/disk.h"
#include "recovery/log/acceptor_log.h"
#include "recovery/store/checkpoint_format.h"
#include "statemachine/order_log.h"

namespace annulus::recovery {

struct OrderBlock {
  u64le checksum;  // XXH3 of the rest of the block
  u64le before;    // that of the block before; of an area's first one: where the other area went on
                   // here, or 0
  u32le magic;
  u32le used;  // bytes that follow. Only the last block has room left
};
static_assert(sizeof(OrderBlock) == 24);
constexpr std::uint32_t kOrderMagic = 0x4452524f;  // "ORRD"
constexpr std::uint32_t kOrderPayload = kBlockBytes - sizeof(OrderBlock);

/// In the first block of an area. What follows in the others is records, each with its length
/// (u64le) before it.
struct OrderHead {
  u64le cluster;
  u32le node;
  u32le version;
  u64le revision;  // of two areas the higher one counts
  u64le after;     // records are of what came after this instance
};
constexpr std::uint32_t kOrderVersion = 1;

class OrderFile final : public statemachine::OrderLog {
 public:
  static constexpr std::uint64_t kBytes = std::uint64_t{128} << 20;

  /// `held`: the instance of the newest whole checkpoint, from which the replica starts.
  static Result<std::unique_ptr<OrderFile>> open(
      std::unique_ptr<Disk> disk, const CheckpointIdentity& identity,
      std::shared_ptr<const std::atomic<std::uint64_t>> held,
      void (*tell)(const std::string& text) = tell_on_stderr);
  ~OrderFile() override;

  std::span<const std::byte> next() override;
  void begin(consensus::Instance executed, bool anew) override;
  void append(std::span<const std::byte> record) override;
  void stop() override { stopped_ = true; }
  Nanos poll(Nanos now) override;

  /// What it takes for as long as it lives.
  static constexpr std::uint64_t memory_bytes() {
    return kWaitingBytes + std::uint64_t{kWriteBlocks} * kBlockBytes;
  }

 private:
  static constexpr std::uint32_t kWriteBlocks = 64;
  static constexpr std::uint32_t kReadBlocks = 64;
  static constexpr std::uint64_t kWaitingBytes = std::uint64_t{4} << 20;

  struct Area {
    OrderHead head;
    std::uint64_t before = 0;
    std::uint64_t checksum = 0;  // of its head's block; 0: it has none
  };
  /// Where the next byte is read.
  struct Place {
    std::uint32_t area = 0;
    std::uint64_t block = 0;  // in the area
    std::uint32_t offset = 0;
    std::uint64_t before = 0;  // checksum of the block before
  };
  /// Another area goes on from where `waiting_` has got to then.
  struct Switch {
    std::uint64_t at = 0;
    std::uint64_t after = 0;
    bool joined = false;  // to the area before
  };

  OrderFile(std::unique_ptr<Disk> disk, const CheckpointIdentity& identity,
            std::shared_ptr<const std::atomic<std::uint64_t>> held,
            void (*tell)(const std::string& text));
  std::uint64_t area_blocks() const { return disk_->bytes() / kBlockBytes / 2; }
  std::uint64_t offset_of(std::uint32_t area, std::uint64_t block) const {
    return (area * area_blocks() + block) * kBlockBytes;
  }
  OrderBlock& block(std::uint32_t index) {
    return *reinterpret_cast<OrderBlock*>(memory_ + std::size_t{index} * kBlockBytes);
  }
  static std::byte* payload(OrderBlock& block) { return reinterpret_cast<std::byte*>(&block + 1); }
  void read_heads();
  bool find_start();
  const OrderBlock* current();
  const OrderBlock* read(const Place& place);
  bool take(std::span<std::byte> into);
  void end_reading();
  void clear(OrderBlock& block) const;
  void seal(std::uint32_t index);
  std::uint32_t change_area();
  std::uint32_t fill();
  void write();
  void written();
  void fail(const std::string& what);

  std::unique_ptr<Disk> disk_;
  const CheckpointIdentity identity_;
  const std::shared_ptr<const std::atomic<std::uint64_t>> held_;
  void (*const tell_)(const std::string& text);
  std::byte* memory_ = nullptr;  // the blocks being written; before that, those being read
  std::array<Area, 2> areas_;
  std::uint64_t revision_ = 0;

  // While it is read.
  bool reading_ = false;
  Place place_;
  Place whole_;             // up to there all records are
  std::uint64_t last_ = 0;  // instance
  std::uint32_t read_area_ = 0;
  std::uint64_t read_from_ = 0;  // blocks that are in memory
  std::uint64_t read_below_ = 0;
  std::vector<std::byte> record_;

  // Then. The first block in memory is the last one of the area, which has room left.
  std::uint32_t area_ = 0;
  std::uint64_t tail_ = 0;
  std::uint64_t before_ = 0;                    // checksum of the block before that
  bool clean_ = false;                          // that block is on disk as it is in memory
  const std::unique_ptr<std::byte[]> waiting_;  // a ring
  std::uint64_t waiting_from_ = 0;
  std::uint64_t waiting_below_ = 0;
  std::optional<Switch> switch_;
  bool stopped_ = true;
  bool failed_ = false;
  std::uint32_t writing_ = 0;  // blocks
  Nanos write_at_ = kNever;
};

}  // namespace annulus::recovery
