// Makes a catalog durable: it writes the root's parts and its index, and once these are on disk,
// the head that the newest root does not use. So a crash or a failed write costs only the root that
// was being written.
#pragma once

#include <cstdint>
#include <deque>
#include <span>
#include <vector>

#include "recovery/store/catalog.h"
#include "recovery/store/extent_writer.h"

namespace annulus::recovery {

/// What a state file has at the start.
struct FoundRoot {
  RootHead head{};  // Its revision is the highest of both heads. The index is empty without a root.
  std::vector<Extent> parts;
  /// The blocks of a checkpoint of an earlier release, which stay until a root has replaced it.
  std::vector<Extent> old_checkpoint;
};

class RootWriter {
 public:
  /// The references outlive it.
  RootWriter(FoundRoot found, const statemachine::UnitTable& units, ExtentWriter& writer,
             SpaceMap& space, std::uint32_t pack_bytes);

  /// The newest one on disk.
  const RootHead& head() const { return head_; }
  bool is_writing() const { return stage_ != Stage::kIdle; }
  /// The next root writes all its manifests anew.
  void distrust_manifests() { rewrites_manifests_ = true; }

  /// The heads that are begun from now on have this identity.
  void set_founding(consensus::FoundingId founding) { founding_ = founding; }

  /// All extents of the catalog are durable. `added` are those that the last call did not have.
  /// The catalog must not change while is_writing().
  void begin(const Catalog& catalog, std::uint64_t cut, std::vector<Extent> added,
             const consensus::OrderMark& mark);
  /// Writes at most one pack of the parts. Returns true when the root has become durable.
  bool poll(bool may_write);
  /// A write has failed.
  void abandon();

 private:
  enum class Stage : std::uint8_t { kIdle, kPacking, kParts, kHead };
  struct Unwritten {
    ExtentKind kind{};
    std::span<const std::byte> bytes;
    std::size_t item_bytes = 0;  // No item is split between extents.
  };

  void list(const std::vector<Extent>& extents);
  void write_pack();
  void write_index();

  const statemachine::UnitTable& units_;
  ExtentWriter& writer_;
  SpaceMap& space_;
  const std::uint32_t pack_bytes_;
  RootHead head_;
  consensus::FoundingId founding_{head_.founding.get()};
  std::vector<Extent> parts_;  // of head_, its index included
  bool rewrites_manifests_ = false;

  Stage stage_ = Stage::kIdle;
  RootHead next_head_{};
  std::vector<Extent> next_parts_;  // that were written for it
  std::vector<UnitRecord> records_;
  std::vector<Extent> added_;
  std::deque<Unwritten> unwritten_;  // refers to the catalog, records_ and added_
  bool keeps_manifests_ = false;
  std::uint64_t writes_awaited_ = 0;
};

}  // namespace annulus::recovery
