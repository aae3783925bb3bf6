#include "statemachine/execution/ownership.h"

#include <algorithm>

namespace annulus::statemachine {
namespace {

constexpr std::uint32_t kSamplesPerBatch = 4;
/// A class without samples weighs 1, so that such classes are spread too.
constexpr std::uint64_t kSampleWeight = 64;
/// A move makes all workers wait, and samples are noisy. The busiest one must shed a fifth.
constexpr std::uint64_t kShareLeftAfterMovePercent = 80;

std::uint64_t load_weight(std::uint32_t samples) { return 1 + kSampleWeight * samples; }

}  // namespace

Ownership::Ownership(std::uint32_t workers, std::size_t services)
    : workers_(workers), services_(std::max<std::size_t>(services, 1)) {
  for (Shares& shares : services_) {
    shares.borders.assign(workers + 1, kClassesMax);
    shares.borders[0] = 0;
    shares.planned = shares.borders;
  }
}

void Ownership::share(std::uint8_t service, const KeyClasses& held) {
  Shares& shares = services_[service];
  if (held.first > held.last) return;
  shares.held = held;
  shares.load.assign(held.last - held.first + 1, 0);
  shares.samples = 0;
  shares.planned = even_borders(shares);
  adopt_plan(shares);
  ++version_;
}

void Ownership::adopt_plan(Shares& shares) {
  const Borders& borders = shares.borders = shares.planned;
  shares.owners.clear();
  for (std::uint8_t worker = 0; shares.owners.size() <= shares.held.last; ++worker) {
    shares.owners.resize(std::min(borders[worker + 1], shares.held.last + 1), worker);
  }
}

std::uint64_t Ownership::owners_of(std::uint8_t service, const KeyClasses& classes) const {
  const Borders& borders = services_[service].borders;
  std::uint64_t owners = 0;
  for (std::uint32_t worker = owner_of(class_id(service, classes.first));
       borders[worker] <= classes.last; ++worker) {
    if (borders[worker] != borders[worker + 1]) owners |= std::uint64_t{1} << worker;
  }
  return owners;
}

KeyClasses Ownership::classes_of(std::uint8_t service, std::uint32_t worker) const {
  const Borders& borders = services_[service].borders;
  if (borders[worker] == borders[worker + 1]) return {1, 0};
  return {borders[worker], borders[worker + 1] - 1};
}

ClassFilter Ownership::filter_of(std::uint32_t worker) const {
  ClassFilter filter = worker == 0 ? ClassFilter::everything() : ClassFilter();
  for (std::size_t service = 1; service < services_.size(); ++service) {
    const Borders& borders = services_[service].borders;
    filter.set(static_cast<std::uint8_t>(service), borders[worker], borders[worker + 1]);
  }
  return filter;
}

/// The samples wander through the batches, so that a pattern in them does not hide a class.
void Ownership::sample(std::span<const IndexEntry> entries) {
  constexpr std::uint32_t kGoldenStep = 0x9e3779b9;
  for (std::size_t i = 0; i < std::min<std::size_t>(kSamplesPerBatch, entries.size()); ++i) {
    sample_at_ += kGoldenStep;
    add_sample(entries[sample_at_ * entries.size() >> 32U].id());
  }
}

void Ownership::sample_guess(ClassId guessed, ClassId home) {
  // Placing and answering so many short scripts takes about as long as running one.
  constexpr std::uint32_t kGuessesPerHomeSample = 7;
  add_sample(guessed);
  if (++guesses_ % kGuessesPerHomeSample == 0) add_sample(home);
}

void Ownership::add_sample(ClassId id) {
  if (service_of(id) >= services_.size()) return;
  Shares& shares = services_[service_of(id)];
  if (!shares.held.has(key_class_of(id))) return;
  ++shares.load[key_class_of(id) - shares.held.first];
  ++shares.samples;
}

bool Ownership::plan_move() {
  bool pays = false;
  for (Shares& shares : services_) {
    if (shares.samples == 0) continue;
    Borders borders = even_borders(shares);
    if (100 * busiest(shares, borders) <
        kShareLeftAfterMovePercent * busiest(shares, shares.borders)) {
      shares.planned = std::move(borders);
      pays = true;
    }
    for (std::uint32_t& load : shares.load) load /= 2;
    shares.samples = 0;
  }
  return pays;
}

void Ownership::move() {
  for (Shares& shares : services_) adopt_plan(shares);
  ++version_;
}

/// A class goes to the worker in whose share its middle lies, so that a class with most of the load
/// gets a worker to itself. The first class stays with the first worker, which delivers outputs to
/// it.
Ownership::Borders Ownership::even_borders(const Shares& shares) const {
  std::uint64_t total = 0;
  for (const std::uint32_t load : shares.load) total += load_weight(load);
  Borders borders(workers_ + 1, kClassesMax);
  borders[0] = 0;
  std::uint32_t worker = 0;
  std::uint64_t before = 0;
  for (std::uint32_t i = 0; i < shares.load.size(); ++i) {
    const std::uint64_t weight = load_weight(shares.load[i]);
    while (i != 0 && worker + 1 < workers_ &&
           (before + weight / 2) * workers_ >= (worker + 1) * total) {
      borders[++worker] = shares.held.first + i;
    }
    before += weight;
  }
  return borders;
}

std::uint64_t Ownership::busiest(const Shares& shares, const Borders& borders) const {
  std::uint64_t most = 0;
  std::uint32_t i = 0;
  for (std::uint32_t worker = 0; worker < workers_; ++worker) {
    std::uint64_t sum = 0;
    for (; i < shares.load.size() && shares.held.first + i < borders[worker + 1]; ++i) {
      sum += load_weight(shares.load[i]);
    }
    most = std::max(most, sum);
  }
  return most;
}

}  // namespace annulus::statemachine
