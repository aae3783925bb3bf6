#include "recovery/store/root_writer.h"

#include <algorithm>
#include <cstring>
#include <iterator>
#include <utility>

namespace annulus::recovery {
namespace {

/// A start reads the manifests one after another, so they are merged when there are so many more
/// than their content needs.
constexpr std::size_t kSmallManifestsMax = 48;

bool is_manifest(const Extent& part) { return part.kind == ExtentKind::kManifest; }

}  // namespace

RootWriter::RootWriter(FoundRoot found, const statemachine::UnitTable& units, ExtentWriter& writer,
                       SpaceMap& space, std::uint32_t pack_bytes)
    : units_(units),
      writer_(writer),
      space_(space),
      pack_bytes_(pack_bytes),
      head_(found.head),
      parts_(std::move(found.parts)) {
  parts_.insert(parts_.end(), found.old_checkpoint.begin(), found.old_checkpoint.end());
}

void RootWriter::begin(const Catalog& catalog, std::uint64_t cut, std::vector<Extent> added,
                       const consensus::OrderMark& mark) {
  next_head_ = {.prefix = head_.prefix,
                .order_bytes = catalog.order_bytes,
                .mark_below = raw(mark.below),
                .mark_hash = raw(mark.hash),
                .index = {.cut = cut},
                .founding = raw(founding_)};
  next_head_.prefix.version = kCheckpointVersion;
  next_head_.prefix.copy = head_.prefix.copy == 0 ? 1 : 0;
  next_head_.prefix.revision = head_.prefix.revision + 1;
  next_head_.prefix.instance = raw(catalog.through);
  records_.clear();
  for (std::uint32_t unit = 0; unit < catalog.units.size(); ++unit) {
    if (!catalog.units[unit].is_stored) continue;
    records_.emplace_back(catalog.units[unit].record).unit = raw(units_.name(unit));
  }
  unwritten_ = {{ExtentKind::kDirectory, catalog.directory, 8},
                {ExtentKind::kUnits, std::as_bytes(std::span{records_}), sizeof(UnitRecord)}};
  const auto manifests = static_cast<std::size_t>(std::ranges::count_if(parts_, is_manifest));
  keeps_manifests_ =
      !std::exchange(rewrites_manifests_, false) &&
      manifests < kSmallManifestsMax + catalog.extents * sizeof(Extent) / pack_bytes_;
  added_ = std::move(added);
  list(keeps_manifests_ ? added_ : catalog.dependencies);
  for (std::size_t unit = 0; !keeps_manifests_ && unit < catalog.units.size(); ++unit) {
    list(catalog.units[unit].image);
    list(catalog.units[unit].pieces);
  }
  stage_ = Stage::kPacking;
  write_pack();
}

void RootWriter::list(const std::vector<Extent>& extents) {
  if (extents.empty()) return;
  unwritten_.push_back({ExtentKind::kManifest, std::as_bytes(std::span{extents}), sizeof(Extent)});
}

/// All that is of one kind becomes one extent of the pack.
void RootWriter::write_pack() {
  Pack pack(pack_bytes_);
  std::size_t used = 0;
  for (bool is_full = false; !is_full && !unwritten_.empty();) {
    auto& [its_kind, bytes, item_bytes] = unwritten_.front();
    const ExtentKind kind = its_kind;
    const std::span<std::byte> room = pack.room().subspan(used);
    const std::size_t count = std::min(bytes.size(), room.size() / item_bytes * item_bytes);
    std::copy_n(bytes.begin(), count, room.begin());
    used += count;
    bytes = bytes.subspan(count);
    is_full = !bytes.empty();
    if (!is_full) unwritten_.pop_front();
    const bool continues = !is_full && !unwritten_.empty() && unwritten_.front().kind == kind;
    if (continues || used == 0) continue;
    pack.add({.cut = next_head_.index.cut, .kind = kind}, std::exchange(used, 0));
  }
  writer_.write(pack, next_parts_);
  if (unwritten_.empty()) write_index();
}

/// A reader needs the units before the manifests, and these in the order of their cuts.
void RootWriter::write_index() {
  const auto new_manifests = std::ranges::find_if(next_parts_, is_manifest);
  std::vector<Extent> index(next_parts_.begin(), new_manifests);
  if (keeps_manifests_) std::ranges::copy_if(parts_, std::back_inserter(index), is_manifest);
  index.insert(index.end(), new_manifests, next_parts_.end());
  const std::span<const std::byte> bytes = std::as_bytes(std::span{index});
  Pack whole(static_cast<std::uint32_t>(blocks_of(bytes.size() + 8) * kBlockBytes));
  whole.add({.cut = next_head_.index.cut, .kind = ExtentKind::kIndex}, bytes, sizeof(Extent));
  writer_.write(whole, next_parts_);
  writes_awaited_ = writer_.begun();
  stage_ = Stage::kParts;
}

bool RootWriter::poll(bool may_write) {
  if (stage_ == Stage::kPacking) {
    if (may_write) write_pack();
    return false;
  }
  if (stage_ == Stage::kIdle || writer_.has_failed()) return false;
  if (!writer_.has_written(writes_awaited_)) return false;
  if (stage_ == Stage::kParts) {
    next_head_.index = next_parts_.back();
    auto io = std::make_shared<Io>(kHeadAt[next_head_.prefix.copy] * kBlockBytes, kBlockBytes);
    std::memset(io->memory.get(), 0, kBlockBytes);
    std::memcpy(io->memory.get(), &next_head_, sizeof next_head_);
    reinterpret_cast<HeadPrefix*>(io->memory.get())->checksum = checksum_of(io->data());
    writer_.write(std::move(io));
    writes_awaited_ = writer_.begun();
    stage_ = Stage::kHead;
    return false;
  }
  std::erase_if(parts_, [this](const Extent& part) {
    if (keeps_manifests_ && is_manifest(part)) return false;
    space_.retire(part, head_.prefix.revision);
    return true;
  });
  parts_.insert(parts_.end(), next_parts_.begin(), next_parts_.end());
  next_parts_.clear();
  head_ = next_head_;
  stage_ = Stage::kIdle;
  return true;
}

/// A head whose write has failed may be on disk all the same, so its parts stay for a while.
void RootWriter::abandon() {
  for (const Extent& part : std::exchange(next_parts_, {})) {
    stage_ == Stage::kHead ? space_.retire(part, head_.prefix.revision)
                           : space_.release(part.offset);
  }
  rewrites_manifests_ = true;
  stage_ = Stage::kIdle;
}

}  // namespace annulus::recovery
