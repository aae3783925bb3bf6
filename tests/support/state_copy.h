// The images of all units of an engine as of one cut. Tests of the engine move a state with it, in
// the steps that the store and the loader take, since those belong to a later layer.
#pragma once

#include <cstddef>
#include <functional>
#include <memory>
#include <optional>
#include <vector>

#include "statemachine/storage/storage_link.h"

namespace annulus::statemachine {

class StateCopy {
 public:
  /// Takes the sealed cut, for which every image was wanted. Returns nothing if one was given up.
  static std::optional<StateCopy> read(StorageLink& link) {
    std::unique_ptr<Cut> cut;
    CHECK(link.sealed_cuts.pop(cut) && cut->images.size() == link.units.count());
    StateCopy copy;
    copy.through = cut->through;
    copy.root.directory = cut->directory;
    bool is_whole = true;
    std::vector<std::byte> buffer(64U << 10U);
    for (const std::uint32_t unit : cut->images) {
      copy.root.units.push_back({true, cut->pieces[unit].summary});
      std::vector<std::byte>& image = copy.images_.emplace_back();
      while (const std::size_t count = link.images[unit].read(buffer, false)) {
        image.insert(image.end(), buffer.data(), buffer.data() + count);
      }
      is_whole &= link.images[unit].progress() == ImageCopy::Progress::kDone;
      link.end_image(unit);
    }
    return is_whole ? std::optional(std::move(copy)) : std::nullopt;
  }

  /// Gives the units to the workers of an engine that has taken `root`. `turn` polls those once.
  /// Returns false if a unit is rejected.
  bool load(StorageLink& link, const std::function<void()>& turn) const {
    using Kind = LoadStep::Kind;
    for (std::uint32_t unit = 0; unit < images_.size(); ++unit) {
      if (!root.units[unit].is_stored) continue;
      const std::size_t worker =
          link.units.is_whole_service(unit) ? 0 : unit % link.load_rings.size();
      StorageLink::LoadRings& rings = link.load_rings[worker];
      std::vector<LoadStep> steps{{Kind::kBegin, unit}};
      if (!images_[unit].empty()) steps.push_back({Kind::kImage, unit, images_[unit]});
      steps.insert(steps.end(), {{Kind::kImageEnd, unit}, {Kind::kEnd, unit}});
      for (LoadStep step : steps) CHECK(rings.steps.push(std::move(step)));
      bool is_accepted = true;
      for (std::size_t i = 0; i < steps.size(); ++i) {
        LoadResult result;
        while (!rings.results.pop(result)) turn();
        is_accepted &= result.outcome == LoadResult::Outcome::kDone;
      }
      if (!is_accepted) return false;
    }
    return true;
  }

  consensus::Instance through{};
  RootToLoad root;

 private:
  std::vector<std::vector<std::byte>> images_;  // by unit
};

}  // namespace annulus::statemachine
