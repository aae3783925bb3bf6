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

  /// Moves the copy on to the next sealed cut, for which every image was wanted too. A unit keeps
  /// its earlier image if the cut has its whole tail.
  void add_tails(StorageLink& link) {
    const Cut& cut = **link.sealed_cuts.front();
    CHECK(cut.is_recorded && cut.after == through && tails_.empty());
    std::vector<std::optional<std::vector<std::byte>>> tails(images_.size());
    for (std::size_t unit = 0; unit < tails.size(); ++unit) {
      if (cut.pieces[unit].is_incomplete) continue;
      std::vector<std::byte>& tail = tails[unit].emplace();
      cut.pieces[unit].for_each_block([&tail](const TailBlock& block) {
        tail.insert(tail.end(), block.records().begin(), block.records().end());
      });
    }
    StateCopy later = read(link).value();
    for (std::size_t unit = 0; unit < tails.size(); ++unit) {
      if (tails[unit]) later.images_[unit] = std::move(images_[unit]);
      later.tails_.push_back(tails[unit].value_or(std::vector<std::byte>()));
    }
    later.tails_after_ = through;
    *this = std::move(later);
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
      steps.push_back({Kind::kImageEnd, unit});
      if (!tails_.empty() && !tails_[unit].empty()) {
        steps.push_back({Kind::kTail, unit, tails_[unit], tails_after_, tails_after_, through});
      }
      steps.push_back({Kind::kEnd, unit});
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
  std::vector<std::vector<std::byte>> tails_;
  consensus::Instance tails_after_{};
};

}  // namespace annulus::statemachine
