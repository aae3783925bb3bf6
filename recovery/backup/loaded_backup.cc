#include "recovery/backup/loaded_backup.h"

#include <cstring>
#include <memory>
#include <utility>

#include "recovery/backup/restored_store.h"
#include "recovery/store/store_options.h"

namespace annulus::recovery {
namespace {

using statemachine::LoadResult;
using statemachine::LoadStep;
using statemachine::StorageLink;

/// The saved images begin a new store.
constexpr std::uint64_t kFirstCut = 1;

}  // namespace

/// The time never advances, so no timer of the engine ever fires.
void LoadedBackup::turn() { engine_.poll(1, 1); }

Status LoadedBackup::load(const Backup& backup, const GroupRoot& root,
                          const BackupProgress& progress) {
  StorageLink& link = engine_.storage();
  auto catalog = catalog_without_extents(backup, root, link.units);
  if (!catalog) return catalog.error();
  for (const Extent& extent : root.extents) {
    catalog.value().add(link.units.unit_of(statemachine::ClassId{extent.unit.get()}), extent);
  }
  instance_ = catalog->through;
  link.root = catalog->to_load(false);
  CHECK(deliveries_.push({consensus::DeliveryKind::kLoadRoot, instance_}));
  while (link.loads_begun == 0) turn();
  if (link.phase == StorageLink::Phase::kRefused) {
    return Error{backup.directory() + ": its state cannot be loaded: " + link.refusal};
  }
  for (std::uint32_t unit = 0; unit < link.units.count(); ++unit) {
    if (!catalog->units[unit].is_stored) continue;
    if (Status loaded = load_unit(backup, unit, catalog->units[unit], progress); !loaded) {
      return Error{backup.directory() + ": " + link.units.describe(link.units.name(unit)) +
                   " cannot be loaded: " + loaded.error().message};
    }
  }
  while (link.phase != StorageLink::Phase::kRunning) turn();
  return {};
}

Status LoadedBackup::load_unit(const Backup& backup, std::uint32_t unit, const StoredUnit& stored,
                               const BackupProgress& progress) {
  using Kind = LoadStep::Kind;
  const auto take_extents = [&](Kind kind, const std::vector<Extent>& extents) -> Status {
    for (const Extent& extent : extents) {
      const auto bytes = read_backup_extent(backup.directory(), extent);
      if (!bytes) return backup.damaged(bytes.error());
      Status taken = take_step({.kind = kind,
                                .unit = unit,
                                .bytes = std::span{*bytes}.subspan(sizeof extent.hash),
                                .piece_after = consensus::Instance{extent.after.get()},
                                .after = consensus::Instance{stored.record.image_instance.get()},
                                .through = instance_});
      if (!taken) return taken;
      progress(extent.bytes);
    }
    return {};
  };
  Status status = take_step({Kind::kBegin, unit});
  if (status) status = take_extents(Kind::kImage, stored.image);
  if (status) status = take_step({Kind::kImageEnd, unit});
  if (status) status = take_extents(Kind::kTail, stored.pieces);
  return status ? take_step({Kind::kEnd, unit}) : status;
}

Status LoadedBackup::take_step(LoadStep step) {
  StorageLink::LoadRings& rings = engine_.storage().load_rings[0];
  CHECK(rings.steps.push(std::move(step)));
  LoadResult result;
  while (!rings.results.pop(result)) turn();
  if (result.outcome == LoadResult::Outcome::kMismatch) {
    return Error{"it does not match its hash; use the program that the cluster ran"};
  }
  return result.outcome == LoadResult::Outcome::kDone ? Status() : Error{result.error};
}

Result<GroupRoot> LoadedBackup::save(BackupWriter& writer) {
  StorageLink& link = engine_.storage();
  for (statemachine::ImageCopy& image : link.images) image.want();
  CHECK(deliveries_.push({consensus::DeliveryKind::kCut, instance_}));
  std::unique_ptr<statemachine::Cut> cut;
  while (!link.sealed_cuts.pop(cut)) turn();
  CHECK(cut->images.size() == link.units.count());
  Catalog catalog(link.units.count());
  catalog.directory = cut->directory;
  Status status;
  for (const std::uint32_t unit : cut->images) {
    StoredUnit& stored = catalog.units[unit];
    stored.is_stored = true;
    stored.record.image_cut = kFirstCut;
    stored.record.image_instance = raw(instance_);
    stored.set_summary(cut->pieces[unit].summary);
    if (status) status = save_image(unit, writer, catalog);
    link.end_image(unit);
  }
  if (!status) return status.error();
  return GroupRoot::of(catalog, link.units);
}

Status LoadedBackup::save_image(std::uint32_t unit, BackupWriter& writer, Catalog& catalog) {
  StorageLink& link = engine_.storage();
  statemachine::ImageCopy& image = link.images[unit];
  Extent extent{.cut = kFirstCut, .unit = raw(link.units.name(unit)), .kind = ExtentKind::kImage};
  std::vector<std::byte> stored(StoreOptions{}.pack_bytes);
  const std::span<std::byte> room = std::span{stored}.subspan(sizeof extent.hash);
  while (image.progress() == statemachine::ImageCopy::Progress::kCopying) {
    std::size_t used = 0;
    while (const std::size_t count = image.read(room.subspan(used), used != 0)) used += count;
    if (used == 0) break;
    extent.bytes = static_cast<std::uint32_t>(used);
    extent.hash = hash_of(extent, room.first(used));
    std::memcpy(stored.data(), &extent.hash, sizeof extent.hash);
    Status added = writer.add(extent, std::span{stored}.first(sizeof extent.hash + used));
    if (!added) return added;
    catalog.add(unit, extent);
  }
  if (image.progress() == statemachine::ImageCopy::Progress::kDone) return {};
  return Error{link.units.describe(link.units.name(unit)) +
               " cannot be saved; raise the service's memory_mb"};
}

}  // namespace annulus::recovery
