#include "recovery/backup/restored_store.h"

#include <algorithm>
#include <chrono>
#include <thread>

#include "recovery/store/state_file.h"
#include "statemachine/storage/engine_state.h"

namespace annulus::recovery {
namespace {

constexpr std::size_t kRestoreWritesMax = 16;

/// Writes extents and a root, and waits for the disk where a store would go on with its turn.
class BlockingWriter {
 public:
  explicit BlockingWriter(StoreDisk& disk) : disk_(disk), space_(disk.disk().bytes(), {}) {}

  /// An extent is never split, so it keeps its hash.
  Status add(const Extent& extent, std::span<const std::byte> bytes) {
    if (pack_.room().size() < bytes.size()) {
      writer_.write(pack_, written_);
      const std::uint64_t needed = blocks_of(sizeof extent.hash + bytes.size()) * kBlockBytes;
      pack_ = Pack(std::max(kPackBytes, static_cast<std::uint32_t>(needed)));
    }
    std::ranges::copy(bytes, pack_.room().begin());
    pack_.add(extent, bytes.size());
    return wait_for_writes(kRestoreWritesMax);
  }

  /// Lists the extents in `catalog`, and makes that the root.
  Status commit(Catalog& catalog, const statemachine::UnitTable& units,
                const CheckpointIdentity& identity) {
    writer_.write(pack_, written_);
    if (Status done = wait_for_writes(0); !done) return done;
    // The replica numbers its cuts on from that of the root.
    std::uint64_t cut_last = 1;
    for (const StoredUnit& unit : catalog.units) {
      cut_last = std::max(cut_last, unit.record.image_cut.get());
    }
    for (const Extent& extent : written_) {
      catalog.add(units.unit_of(statemachine::ClassId{extent.unit.get()}), extent);
      cut_last = std::max(cut_last, extent.cut.get());
    }
    RootWriter roots(empty_file(nullptr, identity, 0).root, units, writer_, space_, kPackBytes);
    roots.begin(catalog, cut_last, std::move(written_), {});
    while (!roots.poll(true)) {
      if (Status done = wait_for_writes(0); !done) return done;
    }
    return {};
  }

 private:
  static constexpr std::uint32_t kPackBytes = StoreOptions{}.pack_bytes;

  Status wait_for_writes(std::size_t left_max) {
    while (true) {
      disk_.poll();
      if (const auto failure = writer_.poll()) return Error{disk_.disk().name() + ": " + *failure};
      if (writer_.writes_under_way() <= left_max) return {};
      std::this_thread::sleep_for(std::chrono::microseconds(100));
    }
  }

  StoreDisk& disk_;
  SpaceMap space_;
  ExtentWriter writer_{disk_, space_};
  Pack pack_{kPackBytes};
  std::vector<Extent> written_;
};

}  // namespace

Result<Catalog> catalog_without_extents(const Backup& backup, const GroupRoot& root,
                                        const statemachine::UnitTable& units) {
  CatalogReader reader(units);
  if (Status fits = reader.add({.kind = ExtentKind::kUnits}, std::as_bytes(std::span{root.units}));
      !fits) {
    return Error{backup.directory() + ": does not fit this program's services: " +
                 fits.error().message + ". Restore it with the program that the cluster ran"};
  }
  Catalog catalog = reader.take(backup.manifest().instance, 0);
  catalog.directory = root.directory;
  statemachine::EngineState::forget_merges(catalog.directory);
  return catalog;
}

Result<Catalog> write_restored_store(const Backup& backup, const GroupRoot& root,
                                     const statemachine::UnitTable& units,
                                     const CheckpointIdentity& identity, StoreDisk& disk,
                                     const BackupProgress& progress) {
  auto catalog = catalog_without_extents(backup, root, units);
  if (!catalog) return catalog;
  BlockingWriter writer(disk);
  for (const Extent& extent : root.extents) {
    const auto stored = read_backup_extent(backup.directory(), extent);
    if (!stored) return backup.damaged(stored.error());
    if (Status added = writer.add(extent, std::span{*stored}.subspan(sizeof extent.hash)); !added) {
      return added.error();
    }
    progress(extent.bytes);
  }
  if (Status committed = writer.commit(catalog.value(), units, identity); !committed) {
    return committed.error();
  }
  return catalog;
}

}  // namespace annulus::recovery
