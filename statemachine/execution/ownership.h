// Which worker owns which key classes. Each has one range of every service, and the borders move so
// that all are equally busy. The sequencer changes it only while the workers are idle, and they
// read it when a descriptor has a new version.
#pragma once

#include <algorithm>
#include <cstdint>
#include <span>
#include <utility>
#include <vector>

#include "statemachine/execution/descriptor_reader.h"

namespace annulus::statemachine {

class Ownership {
 public:
  /// The first worker owns all of a service until share() is called for it.
  Ownership(std::uint32_t workers, std::size_t services);

  /// Spreads the `held` classes of a service evenly. The first and last workers also own whatever
  /// lies beyond, so that every command has an owner.
  void share(std::uint8_t service, const KeyClasses& held);

  std::uint32_t version() const { return version_; }
  /// The classes of a service that share() was last given.
  KeyClasses held(std::uint8_t service) const { return services_[service].held; }
  std::uint32_t owner_of(ClassId id) const {
    if (service_of(id) >= services_.size()) return 0;
    const std::vector<std::uint8_t>& owners = services_[service_of(id)].owners;
    return owners[std::min<std::size_t>(key_class_of(id), owners.size() - 1)];
  }
  /// A bit for each worker that owns a class of the interval.
  std::uint64_t owners_of(std::uint8_t service, const KeyClasses& classes) const;
  /// The range of a worker. It is {1, 0} if the worker owns no class of the service.
  KeyClasses classes_of(std::uint8_t service, std::uint32_t worker) const;
  ClassFilter filter_of(std::uint32_t worker) const;

  /// Counts a few commands of a batch towards the load of their classes.
  void sample(std::span<const IndexEntry> entries);
  /// Counts a guessed command that will probably run in `guessed`, and is answered from `home`.
  void sample_guess(ClassId guessed, ClassId home);
  /// Counts a read of an interval of classes, which does most of its work in the first of them.
  void sample_interval(ClassId first) {
    add_sample(first);
    ++intervals_;
  }
  /// How many intervals were sampled since the last call.
  std::uint32_t take_intervals() { return std::exchange(intervals_, 0); }
  /// Plans new borders from the samples, and returns true if the busiest worker would be clearly
  /// less busy with them. `times` says how long each worker has worked since the last call. Without
  /// them, all samples count the same.
  bool plan_move(std::span<const std::uint64_t> times = {});
  void move();

 private:
  /// A worker's range begins at its element and ends at the next one.
  using Borders = std::vector<std::uint32_t>;
  struct Shares {
    KeyClasses held{1, 0};
    Borders borders;
    Borders planned;
    /// By class, as the borders say. The last element stands for all further classes.
    std::vector<std::uint8_t> owners{0};
    // These two are by class, from held.first on.
    std::vector<std::uint32_t> load;    // of all periods, of which the older ones count less
    std::vector<std::uint32_t> recent;  // the samples since the last plan
    std::uint64_t samples = 0;
  };

  static void adopt_plan(Shares& shares);
  void add_sample(ClassId id);
  void weigh_samples(std::span<const std::uint64_t> times);
  Borders even_borders(const Shares& shares) const;
  std::uint64_t busiest(const Shares& shares, const Borders& borders) const;

  const std::uint32_t workers_;
  std::vector<Shares> services_;
  std::uint32_t version_ = 1;
  std::uint32_t sample_at_ = 0;
  std::uint32_t guesses_ = 0;
  std::uint32_t intervals_ = 0;
};

}  // namespace annulus::statemachine
