// Makes a catalog durable: it writes the root's parts and its index, and once these are on disk,
// the head that the newest root does not use. So a crash or a failed write costs only the root that
// was being written.
#pragma once

#include <cstdint>
#include <optional>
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

  /// All extents of the catalog are durable. `added` are those that the last call did not have.
  void begin(const Catalog& catalog, std::uint64_t cut, const std::vector<Extent>& added,
             const consensus::OrderMark& mark);
  /// Returns true when the root has become durable.
  bool poll();
  /// A write has failed.
  void abandon();

 private:
  enum class Stage : std::uint8_t { kIdle, kParts, kHead };

  void write_part(Pack& pack, ExtentKind kind, std::span<const std::byte> bytes,
                  std::size_t item_bytes);

  const statemachine::UnitTable& units_;
  ExtentWriter& writer_;
  SpaceMap& space_;
  const std::uint32_t pack_bytes_;
  RootHead head_;
  std::vector<Extent> parts_;  // of head_, its index included
  bool rewrites_manifests_ = false;

  Stage stage_ = Stage::kIdle;
  RootHead next_head_{};
  std::vector<Extent> next_parts_;  // that were written for it
  bool keeps_manifests_ = false;
  std::uint64_t writes_awaited_ = 0;
};

}  // namespace annulus::recovery
