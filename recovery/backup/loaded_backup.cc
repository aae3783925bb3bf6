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

/// The time never advances, so no timer of the engine ever fires. What it would send is dropped.
void LoadedBackup::turn() {
  engine_.poll(1, 1);
  while (replies_.front() != nullptr) replies_.pop();
  while (proposals_.front() != nullptr) proposals_.pop();
}

Status LoadedBackup::begin_load(const Catalog& catalog) {
  StorageLink& link = engine_.storage();
  instance_ = catalog.through;
  link.root = catalog.to_load(false);
  CHECK(deliveries_.push({consensus::DeliveryKind::kLoadRoot, instance_}));
  while (link.loads_begun == 0) turn();
  return link.phase == StorageLink::Phase::kRefused ? Error{link.refusal} : Status();
}

Status LoadedBackup::load(const Backup& backup, const GroupRoot& root,
                          const BackupProgress& progress) {
  StorageLink& link = engine_.storage();
  auto catalog = catalog_without_extents(backup, root, link.units);
  if (!catalog) return catalog.error();
  for (const Extent& extent : root.extents) {
    catalog.value().add(link.units.unit_of(statemachine::ClassId{extent.unit.get()}), extent);
  }
  // The values that follow in the same cluster need its count of merges.
  catalog->directory = root.directory;
  if (Status begun = begin_load(*catalog); !begun) {
    return Error{backup.directory() + ": its state cannot be loaded: " + begun.error().message};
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

Status LoadedBackup::copy(LoadedBackup& source) {
  const Status begun = begin_load(source.begin_images());
  return begun ? load_images_of(source) : begun;
}

Status LoadedBackup::take_over(LoadedBackup& givers) {
  StorageLink& link = engine_.storage();
  while (link.need == StorageLink::Need::kNothing) turn();
  CHECK(link.need == StorageLink::Need::kGiversRoot && givers.instance_ == link.merged_at);
  link.root = givers.begin_images().to_load(false);
  link.need = StorageLink::Need::kOffered;
  while (link.need == StorageLink::Need::kOffered) turn();
  return link.phase == StorageLink::Phase::kRefused ? Error{link.refusal} : load_images_of(givers);
}

/// Loads the units that the engine waits for, from the images that the source has begun.
Status LoadedBackup::load_images_of(LoadedBackup& source) {
  using Kind = LoadStep::Kind;
  StorageLink& link = engine_.storage();
  Status status;
  for (std::uint32_t unit = 0; unit < link.units.count(); ++unit) {
    const auto take_part = [&](std::span<std::byte> stored) {
      return take_step({Kind::kImage, unit, stored.subspan(sizeof Extent::hash)});
    };
    if (status && link.root.units[unit].is_stored) {
      status = take_step({Kind::kBegin, unit});
      if (status) status = source.read_image(unit, take_part);
      if (status) status = take_step({Kind::kImageEnd, unit});
      if (status) status = take_step({Kind::kEnd, unit});
    }
    source.engine_.storage().end_image(unit);
  }
  while (status && link.phase != StorageLink::Phase::kRunning) turn();
  return status;
}

Status LoadedBackup::execute(consensus::Delivery delivery) {
  CHECK(delivery.instance > instance_);
  instance_ = delivery.instance;
  CHECK(deliveries_.push(std::move(delivery)));
  while (engine_.executed() != instance_) {
    turn();
    if (const consensus::Versions* const needed = exchange_.unsupported()) {
      return Error{"the cluster " + support_.refusal(*needed).value_or("has other versions")};
    }
  }
  return {};
}

statemachine::StateHashes LoadedBackup::hashes() {
  statemachine::StateHashes hashes;
  const std::uint64_t ticket = engine_.ask_state_hashes();
  while (!engine_.state_hashes(ticket, hashes)) turn();
  return hashes;
}

/// The catalog lists no extents yet. The caller has to end the image of every unit.
Catalog LoadedBackup::begin_images() {
  StorageLink& link = engine_.storage();
  for (statemachine::ImageCopy& image : link.images) image.want();
  CHECK(deliveries_.push({consensus::DeliveryKind::kCut, instance_}));
  std::unique_ptr<statemachine::Cut> cut;
  while (!link.sealed_cuts.pop(cut)) turn();
  CHECK(cut->images.size() == link.units.count());
  Catalog catalog(link.units.count());
  catalog.through = instance_;
  catalog.directory = cut->directory;
  for (const std::uint32_t unit : cut->images) {
    StoredUnit& stored = catalog.units[unit];
    stored.is_stored = true;
    stored.record.image_cut = kFirstCut;
    stored.record.image_instance = raw(instance_);
    stored.set_summary(cut->pieces[unit].summary);
  }
  return catalog;
}

Result<GroupRoot> LoadedBackup::save(BackupWriter& writer) {
  StorageLink& link = engine_.storage();
  Catalog catalog = begin_images();
  Status status;
  for (std::uint32_t unit = 0; unit < link.units.count(); ++unit) {
    Extent extent{.cut = kFirstCut, .unit = raw(link.units.name(unit)), .kind = ExtentKind::kImage};
    const auto add_extent = [&](std::span<std::byte> stored) {
      extent.bytes = static_cast<std::uint32_t>(stored.size() - sizeof extent.hash);
      extent.hash = hash_of(extent, stored.subspan(sizeof extent.hash));
      std::memcpy(stored.data(), &extent.hash, sizeof extent.hash);
      catalog.add(unit, extent);
      return writer.add(extent, stored);
    };
    if (status) status = read_image(unit, add_extent);
    link.end_image(unit);
  }
  if (!status) return status.error();
  return GroupRoot::of(catalog, link.units);
}

Status LoadedBackup::read_image(std::uint32_t unit, const ImageSink& sink) {
  StorageLink& link = engine_.storage();
  statemachine::ImageCopy& image = link.images[unit];
  pack_.resize(StoreOptions{}.pack_bytes);
  const std::span<std::byte> room = std::span{pack_}.subspan(sizeof Extent::hash);
  while (image.progress() == statemachine::ImageCopy::Progress::kCopying) {
    std::size_t used = 0;
    while (const std::size_t count = image.read(room.subspan(used), used != 0)) used += count;
    if (used == 0) break;
    if (Status taken = sink({pack_.data(), sizeof Extent::hash + used}); !taken) return taken;
  }
  if (image.progress() == statemachine::ImageCopy::Progress::kDone) return {};
  return Error{link.units.describe(link.units.name(unit)) +
               " cannot be saved; raise the service's memory_mb"};
}

}  // namespace annulus::recovery
