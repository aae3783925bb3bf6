// Packs extents into large writes, finds room for them, and tells when they are durable.
#pragma once

#include <cstdint>
#include <deque>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "recovery/store/space_map.h"
#include "recovery/store/store_disk.h"

namespace annulus::recovery {

/// Extents that are written together.
class Pack {
 public:
  explicit Pack(std::uint32_t bytes) : capacity_(bytes) {}

  bool empty() const { return extents_.empty(); }
  /// Makes `bytes` bytes of aligned `memory` the only extent of an empty pack, without a copy. The
  /// memory starts with 8 bytes for their hash, and goes on to the end of their last block.
  void adopt(const Extent& extent, std::shared_ptr<std::byte> memory, std::size_t bytes);
  /// Where the bytes of the next extent go. Its size is a multiple of 8, and may be 0.
  std::span<std::byte> room();
  /// The first `bytes` of room() become an extent with the name and kind of `extent`.
  void add(Extent extent, std::size_t bytes);
  /// Copies as many whole items as fit, and returns the bytes that are left.
  std::span<const std::byte> add(const Extent& extent, std::span<const std::byte> bytes,
                                 std::size_t item_bytes = 8);

 private:
  friend class ExtentWriter;

  std::uint32_t capacity_;
  std::shared_ptr<Io> io_;
  std::size_t used_ = 0;
  std::vector<Extent> extents_;
};

class ExtentWriter {
 public:
  /// Both outlive it.
  ExtentWriter(StoreDisk& disk, SpaceMap& space) : disk_(disk), space_(space) {}

  std::size_t writes_under_way() const { return writes_.size(); }
  /// Empties the pack, and appends its extents to `written`. The caller has to release them.
  void write(Pack& pack, std::vector<Extent>& written);
  /// Writes a block that is not allocated.
  void write(std::shared_ptr<Io> io);

  /// Counts the writes that were begun. All of them are durable once has_written() says so.
  std::uint64_t begun() const { return begun_; }
  bool has_written(std::uint64_t count) const { return count <= begun_ - writes_.size(); }
  std::uint64_t bytes_written() const { return bytes_written_; }

  /// Returns why a write has failed since the last call, if one has. Nothing that was under way
  /// may be relied on then.
  std::optional<std::string> poll();
  bool has_failed() const { return failure_.has_value(); }

 private:
  StoreDisk& disk_;
  SpaceMap& space_;
  std::deque<std::shared_ptr<Io>> writes_;
  std::uint64_t begun_ = 0;
  std::uint64_t bytes_written_ = 0;
  std::optional<std::string> failure_;
};

}  // namespace annulus::recovery
