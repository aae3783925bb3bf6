// A root in memory: where the image and the pieces of each unit lie. A store keeps its own up to
// date, and a loader reads those of peers in the same way as a store reads its own at the start.
#pragma once

#include <cstdint>
#include <optional>
#include <span>
#include <vector>

#include "recovery/store/store_format.h"
#include "statemachine/storage/storage_link.h"

namespace annulus::recovery {

struct StoredUnit {
  bool is_stored = false;  // Otherwise it is as in a new service.
  UnitRecord record{};
  std::vector<Extent> image;
  std::vector<Extent> pieces;  // in their order

  std::optional<statemachine::ClassSummary> summary() const;
  void set_summary(const std::optional<statemachine::ClassSummary>& summary);
};

std::uint64_t bytes_of(const std::vector<Extent>& extents);

struct Catalog {
  explicit Catalog(std::uint32_t unit_count) : units(unit_count) {}

  /// Lists an extent of an image, a piece or dependencies.
  void add(std::uint32_t unit, const Extent& extent);
  /// Takes out the unit's image and its pieces up to `cut`, and appends them to `removed`.
  void remove_through(std::uint32_t unit, std::uint64_t cut, std::vector<Extent>& removed);
  /// Takes out the dependencies of cuts that have no pieces left.
  void remove_unused_dependencies(std::vector<Extent>& removed);
  std::vector<Extent> all_extents() const;
  /// Estimates what new images of all units would take.
  std::uint64_t live_bytes() const;
  /// What the engine needs to know of it.
  statemachine::RootToLoad to_load(bool uses_dependency_log) const;

  consensus::Instance through{};
  std::uint64_t order_bytes = 0;
  std::vector<std::byte> directory;
  std::vector<StoredUnit> units;
  std::vector<Extent> dependencies;
  std::uint64_t image_bytes = 0;
  std::uint64_t piece_bytes = 0;
  std::uint64_t extents = 0;
};

/// Makes a catalog of a root's index and parts. It does no reading itself.
class CatalogReader {
 public:
  /// Fails if the bytes are no index.
  static Result<std::vector<Extent>> parse_index(std::span<const std::byte> index);

  explicit CatalogReader(const statemachine::UnitTable& units)
      : table_(units), catalog_(units.count()) {}
  /// Takes the parts in the order of the index. Fails if the root does not fit the services.
  Status add(const Extent& part, std::span<const std::byte> bytes);
  Catalog take(consensus::Instance through, std::uint64_t order_bytes);

 private:
  const statemachine::UnitTable& table_;
  Catalog catalog_;
};

template <typename T>
std::span<const T> items_of(std::span<const std::byte> bytes) {
  return {reinterpret_cast<const T*>(bytes.data()), bytes.size() / sizeof(T)};
}

}  // namespace annulus::recovery
