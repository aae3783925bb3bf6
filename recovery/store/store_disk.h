// Shares one Disk among the store's writer, the loader, the scrubber and the peers that read from
// it. Each transfer has memory of its own, which lives until the disk is done with it.
#pragma once

#include <array>
#include <cstdint>
#include <deque>
#include <memory>
#include <span>

#include "dataplane/clock.h"
#include "recovery/disk.h"
#include "recovery/store/store_format.h"

namespace annulus::recovery {

/// A read or write of some bytes of a state file, here or at a peer.
struct Io {
  enum class State : std::uint8_t {
    kPending,
    kDone,
    kFailed,  // by the disk
    kLost,    // The peer is gone, or no longer has that root.
  };

  /// Has memory for all blocks that the bytes lie in.
  Io(std::uint64_t its_offset, std::uint64_t its_bytes)
      : offset(its_offset), bytes(its_bytes), memory(aligned(block_bytes())) {}
  /// Writes from aligned memory that is long enough for all blocks that the bytes lie in.
  Io(std::shared_ptr<std::byte> its_memory, std::uint64_t its_bytes)
      : offset(0), bytes(its_bytes), memory(std::move(its_memory)) {}
  explicit Io(const Extent& extent) : Io(extent.offset, extent.end() - extent.offset) {}

  std::uint64_t block_bytes() const {
    return blocks_of(offset % kBlockBytes + bytes) * kBlockBytes;
  }
  std::span<std::byte> data() const { return {memory.get() + offset % kBlockBytes, bytes}; }
  /// The bytes of the extent that was read, or what has become of them.
  Result<std::span<const std::byte>> content(const Extent& extent) const;
  /// The read must be done.
  Result<std::span<const std::byte>> unverified_content() const {
    return std::span<const std::byte>(data().subspan(sizeof(Extent::hash)));
  }

  std::uint64_t offset;
  std::uint64_t bytes;
  std::shared_ptr<std::byte> memory;
  bool is_write = false;
  bool is_background = false;  // The core need not spin until it is done.
  State state = State::kPending;
  int error = 0;  // an errno, or 0 if only a part was transferred
};

/// Where extents can be read.
class ExtentSource {
 public:
  virtual void start(std::shared_ptr<Io> io) = 0;

 protected:
  ~ExtentSource() = default;
};

/// A core polls for the completion of background transfers at this interval.
constexpr Nanos kBackgroundPollEvery = 100 * kMicrosecond;

class StoreDisk final : public ExtentSource {
 public:
  /// The disk has been attached to no memory in particular.
  explicit StoreDisk(std::unique_ptr<Disk> disk) : disk_(std::move(disk)) {}
  ~StoreDisk() { close(); }

  /// No other method may be called afterwards.
  void close() { disk_.reset(); }
  Disk& disk() const { return *disk_; }
  void start(std::shared_ptr<Io> io) override;
  /// Begins transfers, and notes those that are done.
  void poll();
  bool is_busy() const { return running_count_ != 0 || !waiting_.empty(); }
  bool has_only_background_transfers() const {
    return running_count_ == background_count_ && waiting_.empty();
  }
  std::uint64_t transfers_begun() const { return transfers_begun_; }

 private:
  std::unique_ptr<Disk> disk_;
  std::uint64_t transfers_begun_ = 0;
  std::array<std::shared_ptr<Io>, Disk::kTransfersMax> running_;  // by token
  std::uint32_t running_count_ = 0;
  std::uint32_t background_count_ = 0;  // of those
  std::deque<std::shared_ptr<Io>> waiting_;
};

/// Blocks until the extent is read.
Io read_now(Disk& disk, const Extent& extent);

/// For a replica without a disk, while it gives its state to another one.
std::unique_ptr<Disk> make_memory_disk();

}  // namespace annulus::recovery
