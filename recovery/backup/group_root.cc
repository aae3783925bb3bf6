#include "recovery/backup/group_root.h"

#include <algorithm>
#include <map>

namespace annulus::recovery {
namespace {

/// The units, the extents and the directory follow in this order.
struct GroupRootHead {
  u32le units;
  u32le extents;
  u64le directory_bytes;
};

}  // namespace

GroupRoot GroupRoot::of(const Catalog& catalog, const statemachine::UnitTable& table) {
  GroupRoot root{.directory = catalog.directory};
  for (std::uint32_t number = 0; number < catalog.units.size(); ++number) {
    const StoredUnit& unit = catalog.units[number];
    if (!unit.is_stored) continue;
    root.units.emplace_back(unit.record).unit = raw(table.name(number));
    root.extents.insert(root.extents.end(), unit.image.begin(), unit.image.end());
    root.extents.insert(root.extents.end(), unit.pieces.begin(), unit.pieces.end());
  }
  return root;
}

std::vector<std::byte> GroupRoot::encode() const {
  const GroupRootHead head{static_cast<std::uint32_t>(units.size()),
                           static_cast<std::uint32_t>(extents.size()), directory.size()};
  std::vector<std::byte> bytes;
  for (const std::span<const std::byte> part :
       {std::as_bytes(std::span{&head, 1}), std::as_bytes(std::span{units}),
        std::as_bytes(std::span{extents}), std::span{directory}}) {
    bytes.insert(bytes.end(), part.begin(), part.end());
  }
  return bytes;
}

Result<GroupRoot> GroupRoot::parse(std::span<const std::byte> bytes) {
  const Error malformed{"it is not the root of a group of replicas"};
  if (bytes.size() < sizeof(GroupRootHead)) return malformed;
  const GroupRootHead& head = items_of<GroupRootHead>(bytes).front();
  bytes = bytes.subspan(sizeof head);
  const std::size_t unit_bytes = head.units * sizeof(UnitRecord);
  const std::size_t list_bytes = unit_bytes + head.extents * sizeof(Extent);
  if (list_bytes > bytes.size() || bytes.size() - list_bytes != head.directory_bytes) {
    return malformed;
  }
  const auto units = items_of<UnitRecord>(bytes.first(unit_bytes));
  const auto extents = items_of<Extent>(bytes.first(list_bytes).subspan(unit_bytes));
  std::map<std::uint32_t, const UnitRecord*> records;
  for (const UnitRecord& record : units) records[record.unit] = &record;
  const auto is_sound = [&records](const Extent& extent) {
    const auto record = records.find(extent.unit);
    return extent.bytes != 0 && extent.bytes <= kExtentBytesMax && record != records.end() &&
           record->second->needs(extent);
  };
  if (!std::ranges::all_of(extents, is_sound)) return malformed;
  const std::span<const std::byte> directory = bytes.subspan(list_bytes);
  return GroupRoot{{directory.begin(), directory.end()},
                   {units.begin(), units.end()},
                   {extents.begin(), extents.end()}};
}

bool GroupRoot::has_tail_of(std::uint8_t service) const {
  return std::ranges::any_of(extents, [service](const Extent& extent) {
    return extent.kind == ExtentKind::kPiece &&
           statemachine::service_of(statemachine::ClassId{extent.unit.get()}) == service;
  });
}

std::uint64_t GroupRoot::extent_bytes() const {
  std::uint64_t sum = 0;
  for (const Extent& extent : extents) sum += extent.bytes;
  return sum;
}

}  // namespace annulus::recovery
