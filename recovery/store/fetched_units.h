// Stores what a load fetches from other replicas, as images and pieces of the store's own, so that
// a replica writes only what it has missed. They become a part of the first root after the load.
// The store owns it.
//
// No record is stored twice: those that the replica's own pieces have, or that follow the root, are
// left out. So the result is an ordinary checkpoint.
#pragma once

#include <cstdint>
#include <deque>
#include <optional>
#include <vector>

#include "recovery/store/catalog.h"
#include "recovery/store/extent_writer.h"
#include "recovery/store/store_options.h"

namespace annulus::recovery {

class FetchedUnits {
 public:
  /// Images get the first of these cut numbers, and pieces the second.
  static constexpr std::uint64_t kCuts = 2;

  /// The references outlive it.
  FetchedUnits(const statemachine::UnitTable& units, ExtentWriter& writer, SpaceMap& space,
               const StoreOptions& options)
      : table_(units), writer_(writer), space_(space), options_(options) {}

  /// Takes units from now on, under the cut numbers from `first_cut` on.
  void open(std::uint64_t first_cut);
  /// Drops everything, and takes no more units.
  void discard();

  /// With the record of another store's unit, what follows replaces the unit. Otherwise it goes on
  /// where the stored tail ends. Returns false if the unit has to get a new image instead.
  bool begin(std::uint32_t unit, const std::optional<UnitRecord>& replacement);
  /// Whether add() may be called.
  bool has_room() const {
    return packs_.size() * options_.pack_bytes < options_.image_bytes_under_way;
  }
  /// Takes the steps of a unit in their order.
  void add(const statemachine::LoadStep& step, const Extent& source);
  /// The unit has come to its recorded hash. Returns false if it has to get a new image after all.
  bool confirm(std::uint32_t unit);

  /// Writes at most one pack. One that is not full waits until the load `has_ended`.
  void write_pack(bool has_ended);
  bool has_full_pack() const { return packs_.size() > 1; }
  bool is_durable() const { return packs_.empty() && writer_.has_written(writes_awaited_); }
  /// Lists the confirmed units in `catalog`, and drops the others.
  void move_to(Catalog& catalog, std::vector<Extent>& added, std::vector<Extent>& removed);

 private:
  enum class State : std::uint8_t { kUntouched, kBegun, kConfirmed, kDropped };
  struct Unit {
    State state = State::kUntouched;
    std::optional<UnitRecord> replacement;
    // A record may go on in the next extent.
    std::size_t record_bytes_left = 0;
    bool keeps_record = false;
  };

  void add_records(const statemachine::LoadStep& step, const Extent& name);
  void append(const Extent& name, std::span<const std::byte> bytes);

  const statemachine::UnitTable& table_;
  ExtentWriter& writer_;
  SpaceMap& space_;
  const StoreOptions& options_;
  std::uint64_t first_cut_ = 0;
  std::vector<Unit> units_;  // empty unless it is open
  std::deque<Pack> packs_;
  std::vector<Extent> written_;
  std::uint64_t writes_awaited_ = 0;
};

}  // namespace annulus::recovery
