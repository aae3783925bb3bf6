// What a replica reads from a store, which may be a peer's: the parts of a root, the session
// directory, and the records of images and tails.
#include <array>
#include <cstring>
#include <vector>

#include "recovery/store/catalog.h"
#include "statemachine/storage/records.h"
#include "tests/support/engine_replica.h"

namespace annulus::statemachine {
namespace {

using Input = std::span<const std::byte>;

void read_catalog(const UnitTable& units, Input records, Input manifest) {
  using recovery::ExtentKind;
  (void)recovery::CatalogReader::parse_index(manifest);
  recovery::CatalogReader reader(units);
  if (reader.add({.kind = ExtentKind::kUnits}, records) &&
      reader.add({.kind = ExtentKind::kManifest}, manifest)) {
    (void)reader.take({}, 0);
  }
}

/// Loads one unit. The first record gets a right head, so that most inputs reach a service.
void load_unit(Replica& replica, std::uint32_t unit, RecordKind kind, Input payload, Input rest) {
  using Kind = LoadStep::Kind;
  RootToLoad root{.units = std::vector<RootToLoad::Unit>(replica.storage().units.count())};
  root.units[unit].is_stored = true;
  CHECK(replica.begin_load(std::move(root), Instance{1}));
  std::vector<std::byte> records;
  append_record(records, kind, replica.storage().units.name(unit), payload);
  reinterpret_cast<RecordHead*>(records.data())->instance = 1;
  records.insert(records.end(), rest.begin(), rest.end());
  const bool is_image = kind == RecordKind::kSegment || kind == RecordKind::kExtra;
  StorageLink::LoadRings& rings = replica.storage().load_rings[0];
  for (LoadStep step : {LoadStep{Kind::kBegin, unit},
                        {Kind::kImage, unit, is_image ? records : Input()},
                        {Kind::kImageEnd, unit},
                        {Kind::kTail, unit, is_image ? Input() : records, {}, {}, Instance{1}},
                        {Kind::kEnd, unit}}) {
    CHECK(rings.steps.push(std::move(step)));
    for (LoadResult result; !rings.results.pop(result);) replica.turn();
  }
  replica.poll();
}

}  // namespace
}  // namespace annulus::statemachine

/// The input is what to read, a unit, the length of the first part, and two parts.
extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  using namespace annulus::statemachine;
  constexpr std::uint8_t kRecordKinds = 6;
  if (size < 3 || size - 3 < data[2]) return 0;
  const Input both = std::as_bytes(std::span(data, size)).subspan(3);
  static Replica replica(0);
  const UnitTable& units = replica.storage().units;
  const std::uint8_t what = data[0] % (kRecordKinds + 2);
  if (what == 0) {
    read_catalog(units, both.first(data[2]), both.subspan(data[2]));
  } else if (what > kRecordKinds) {
    (void)replica.begin_load({.directory = {both.begin(), both.end()},
                              .units = std::vector<RootToLoad::Unit>(units.count())},
                             Instance{1});
  } else {
    load_unit(replica, data[1] * (units.count() - 1) / 255, RecordKind{what}, both.first(data[2]),
              both.subspan(data[2]));
  }
  return 0;
}
