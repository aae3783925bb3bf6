#include "recovery/store/catalog.h"

#include <algorithm>
#include <utility>

namespace annulus::recovery {
namespace {

bool is_plausible(const Extent& extent) {
  return extent.bytes <= kExtentBytesMax && extent.offset % 8 == 0 && extent.offset >> 62U == 0;
}

/// A weight that is too large for its bits is left out.
std::uint32_t index_weight_bits(std::optional<std::uint64_t> weight) {
  if (!weight) return 0;
  const std::uint64_t units =
      (*weight + UnitRecord::kIndexWeightUnit - 1) / UnitRecord::kIndexWeightUnit;
  const std::uint64_t bits = units << UnitRecord::kIndexWeightShift | UnitRecord::kHasIndexWeight;
  return bits <= UINT32_MAX ? static_cast<std::uint32_t>(bits) : 0;
}

}  // namespace

std::optional<statemachine::ClassSummary> StoredUnit::summary() const {
  if (record.has_summary == 0) return {};
  statemachine::ClassSummary result{.weight = record.weight, .hash = {}};
  result.hash.sum = statemachine::Uint128{record.hash_high.get()} << 64U | record.hash_low.get();
  result.is_plain = (record.has_summary & UnitRecord::kPlain) != 0;
  result.index_weight =
      (record.has_summary >> UnitRecord::kIndexWeightShift) * UnitRecord::kIndexWeightUnit;
  if ((record.has_summary & UnitRecord::kHasIndexWeight) == 0) result.index_weight.reset();
  return result;
}

void StoredUnit::set_summary(const std::optional<statemachine::ClassSummary>& summary) {
  record.has_summary = 0U;
  if (!summary) return;
  record.has_summary = UnitRecord::kSummarized | (summary->is_plain ? UnitRecord::kPlain : 0U) |
                       index_weight_bits(summary->index_weight);
  record.weight = summary->weight;
  record.hash_low = static_cast<std::uint64_t>(summary->hash.sum);
  record.hash_high = static_cast<std::uint64_t>(summary->hash.sum >> 64U);
}

std::uint64_t bytes_of(const std::vector<Extent>& extents) {
  std::uint64_t bytes = 0;
  for (const Extent& extent : extents) bytes += extent.bytes;
  return bytes;
}

void Catalog::add(std::uint32_t unit, const Extent& extent) {
  ++extents;
  if (extent.kind == ExtentKind::kDependencies) return dependencies.push_back(extent);
  const bool is_image = extent.kind == ExtentKind::kImage;
  (is_image ? units[unit].image : units[unit].pieces).push_back(extent);
  (is_image ? image_bytes : piece_bytes) += extent.bytes;
  units[unit].is_stored = true;
}

void Catalog::remove_through(std::uint32_t unit, std::uint64_t cut, std::vector<Extent>& removed) {
  const auto is_removed = [&](const Extent& extent) {
    if (extent.cut > cut) return false;
    (extent.kind == ExtentKind::kImage ? image_bytes : piece_bytes) -= extent.bytes;
    --extents;
    removed.push_back(extent);
    return true;
  };
  std::erase_if(units[unit].image, is_removed);
  std::erase_if(units[unit].pieces, is_removed);
}

void Catalog::remove_unused_dependencies(std::vector<Extent>& removed) {
  if (dependencies.empty()) return;
  std::uint64_t oldest = ~std::uint64_t{0};
  for (const StoredUnit& unit : units) {
    if (!unit.pieces.empty()) oldest = std::min(oldest, unit.pieces.front().cut.get());
  }
  extents -= std::erase_if(dependencies, [&](const Extent& extent) {
    if (extent.cut < oldest) removed.push_back(extent);
    return extent.cut < oldest;
  });
}

std::vector<Extent> Catalog::all_extents() const {
  std::vector<Extent> all = dependencies;
  all.reserve(extents);
  for (const StoredUnit& unit : units) {
    all.insert(all.end(), unit.image.begin(), unit.image.end());
    all.insert(all.end(), unit.pieces.begin(), unit.pieces.end());
  }
  return all;
}

/// A weight leaves out free space and cached answers, and a whole service has none. So a unit
/// counts with at least its last image.
std::uint64_t Catalog::live_bytes() const {
  std::uint64_t bytes = 0;
  for (const StoredUnit& unit : units) {
    bytes += std::max(unit.record.weight.get(), bytes_of(unit.image));
  }
  return bytes;
}

statemachine::RootToLoad Catalog::to_load(bool uses_dependency_log) const {
  statemachine::RootToLoad root{.directory = directory, .uses_dependency_log = uses_dependency_log};
  for (const StoredUnit& unit : units) {
    root.units.push_back({unit.is_stored, unit.summary(), unit.record.weight});
  }
  return root;
}

Result<std::vector<Extent>> CatalogReader::parse_index(std::span<const std::byte> index) {
  const std::span<const Extent> parts = items_of<Extent>(index);
  if (!std::ranges::all_of(parts, is_plausible)) return Error{"its index is malformed"};
  return std::vector<Extent>(parts.begin(), parts.end());
}

/// Manifests are only appended to, so they also list extents that newer images have replaced. The
/// space of those, and of dependencies without pieces, has been used again.
Status CatalogReader::add(const Extent& part, std::span<const std::byte> bytes) {
  using statemachine::ClassId;
  if (part.kind == ExtentKind::kDirectory) {
    catalog_.directory.insert(catalog_.directory.end(), bytes.begin(), bytes.end());
  }
  for (const UnitRecord& record :
       items_of<UnitRecord>(bytes.first(part.kind == ExtentKind::kUnits ? bytes.size() : 0))) {
    const ClassId name{record.unit.get()};
    const std::optional<std::uint32_t> unit = table_.find(name);
    if (!unit) {
      return Error{"it has " + statemachine::UnitTable::describe(name) +
                   ", which this replica does not run, or stores in another way"};
    }
    catalog_.units[*unit].is_stored = true;
    catalog_.units[*unit].record = record;
    if (*unit == statemachine::kSystemUnit || table_.is_whole_service(*unit)) {
      catalog_.units[*unit].set_summary({});
    }
  }
  for (const Extent& extent :
       items_of<Extent>(bytes.first(part.kind == ExtentKind::kManifest ? bytes.size() : 0))) {
    if (!is_plausible(extent)) return Error{"a manifest is malformed"};
    const std::uint32_t unit = table_.unit_of(ClassId{extent.unit.get()});
    const StoredUnit& stored = catalog_.units[unit];
    if (extent.kind == ExtentKind::kDependencies ||
        (stored.is_stored && stored.record.needs(extent))) {
      catalog_.add(unit, extent);
    }
  }
  return {};
}

Catalog CatalogReader::take(consensus::Instance through, std::uint64_t order_bytes) {
  std::vector<Extent> removed;
  catalog_.remove_unused_dependencies(removed);
  catalog_.through = through;
  catalog_.order_bytes = order_bytes;
  return std::move(catalog_);
}

}  // namespace annulus::recovery
