#include "statemachine/execution/ownership.h"

#include <algorithm>
#include <numeric>

namespace annulus::statemachine {
namespace {

constexpr std::uint32_t kSamplesPerBatch = 4;
/// A class without samples weighs 1, so that such classes are spread too.
constexpr std::uint64_t kSampleWeight = 64;
/// A move makes all workers wait, and samples are noisy. The busiest one must shed a fifth.
constexpr std::uint64_t kShareLeftAfterMovePercent = 80;
/// Times tell the load of each worker exactly, so a tenth is enough with them.
constexpr std::uint64_t kShareLeftAfterTimedMovePercent = 90;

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
  shares.recent = shares.load;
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
  ++shares.recent[key_class_of(id) - shares.held.first];
  ++shares.samples;
}

/// Spreads each worker's time over its recent samples, and keeps their sum. That covers commands of
/// different costs, and the sequencer's work on the first worker.
void Ownership::weigh_samples(std::span<const std::uint64_t> times) {
  CHECK(times.size() == workers_);
  std::vector<double> samples(workers_);
  for (Shares& shares : services_) {
    if (shares.samples == 0) continue;
    const std::uint8_t* const owners = &shares.owners[shares.held.first];
    for (std::size_t i = 0; i < shares.recent.size(); ++i) {
      // A worker may be busy without any sample. Its time then stays with its first class.
      if (i == 0 || owners[i] != owners[i - 1]) ++shares.recent[i];
      samples[owners[i]] += shares.recent[i];
    }
  }
  const double samples_per_time = std::accumulate(samples.begin(), samples.end(), 0.0) /
                                  std::accumulate(times.begin(), times.end(), 1.0);
  for (Shares& shares : services_) {
    if (shares.samples == 0) continue;
    double unassigned = 0;  // Many classes may each weigh less than one sample.
    for (std::size_t i = 0; i < shares.recent.size(); ++i) {
      const std::uint8_t owner = shares.owners[shares.held.first + i];
      const double share = shares.recent[i] / samples[owner];
      unassigned += share * static_cast<double>(times[owner]) * samples_per_time;
      shares.recent[i] = static_cast<std::uint32_t>(unassigned);
      unassigned -= shares.recent[i];
    }
  }
}

bool Ownership::plan_move(std::span<const std::uint64_t> times) {
  if (!times.empty()) weigh_samples(times);
  const std::uint64_t percent_left =
      times.empty() ? kShareLeftAfterMovePercent : kShareLeftAfterTimedMovePercent;
  bool pays = false;
  for (Shares& shares : services_) {
    if (shares.samples == 0) continue;
    for (std::size_t i = 0; i < shares.load.size(); ++i) {
      shares.load[i] += std::exchange(shares.recent[i], 0);
    }
    Borders borders = even_borders(shares);
    if (100 * busiest(shares, borders) < percent_left * busiest(shares, shares.borders)) {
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
