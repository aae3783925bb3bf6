// Execution mode `ranges`: each worker owns a stretch of a service's key classes, and executes what
// touches these. Nothing is compared, and no lock taken. What touches several workers' classes is
// executed by the first one while no other executes.
#include <algorithm>
#include <array>
#include <bit>
#include <utility>

#include "dataplane/defect.h"
#include "statemachine/execution/parallelizer.h"

namespace annulus::statemachine {
namespace {

/// A worker's share of the load, at first, at least and at most.
constexpr std::uint32_t kShare = 1'024;
constexpr std::uint32_t kShareMin = kShare / 16;
constexpr std::uint32_t kShareMax = kShare * 16;
/// Where nothing had to change hands, it is looked again after up to so many times as long.
constexpr std::uint32_t kPatienceMax = 8;

class RangeParallelizer final : public Parallelizer {
 public:
  explicit RangeParallelizer(const ParallelizerOptions& options)
      : sections_per_balance_(options.sections_per_balance),
        balances_(options.workers, Balance{kShare}),
        shares_(options.workers, kShare),
        sections_left_(options.sections_per_balance) {
    CHECK(sections_per_balance_ > 0);
    for (std::uint32_t i = 1; i < options.workers; ++i) {
      executors_.push_back(std::make_unique<Executor>(i, Section::kOpenMax));
    }
  }

  std::vector<dataplane::Stage*> executors() override {
    std::vector<dataplane::Stage*> stages;
    for (const auto& executor : executors_) stages.push_back(executor.get());
    return stages;
  }
  std::uint32_t owners() const override { return static_cast<std::uint32_t>(balances_.size()); }

  bool begin(Domains& domains, bool none_open) override;
  void on_full(const Section& oldest) override;
  void execute(Section& section, Domain& domain, std::span<const Command> batch) override;
  bool executed(const Section& section) override;

 private:
  /// What tells whether a worker has too little or too much to do.
  struct Balance {
    std::uint32_t share;
    std::uint32_t runs = 0;     // lately
    std::uint32_t idle = 0;     // times that it had nothing to do when it got one of these
    std::uint32_t awaited = 0;  // sections that others had to wait for
  };
  struct Open {
    std::uint64_t executing = 0;                     // a bit for each other worker that may be
    std::array<std::uint64_t, kWorkersMax> tickets;  // by owner: of its run
    bool awaited = false;
  };

  void plan_ownership(Domains& domains);

  const std::uint32_t sections_per_balance_;
  std::vector<std::unique_ptr<Executor>> executors_;  // owner 1 first
  std::vector<Balance> balances_;                     // by owner
  std::vector<std::uint32_t> shares_;
  std::vector<bool> moves_planned_;  // by service id: its ends are to move
  bool move_planned_ = false;
  std::uint32_t sections_left_;  // until it is looked at again
  std::uint32_t patience_ = 1;
  std::array<Open, Section::kOpenMax> open_;
};

bool RangeParallelizer::begin(Domains& domains, bool none_open) {
  if (sections_left_ == 0) plan_ownership(domains);
  if (!move_planned_) return true;
  if (!none_open && !DEFECT(kOwnerMovedEarly)) return false;
  for (std::size_t i = 0; i < domains.size(); ++i) {
    if (moves_planned_[i]) domains[i]->ownership.move();
  }
  move_planned_ = false;
  ++moves_;
  return true;
}

/// Who holds up the oldest section is noted once for each.
void RangeParallelizer::on_full(const Section& oldest) {
  Open& open = open_[oldest.slot()];
  if (std::exchange(open.awaited, true)) return;
  for (std::uint64_t left = open.executing; left != 0; left &= left - 1) {
    const auto owner = static_cast<std::uint32_t>(std::countr_zero(left));
    if (!executors_[owner - 1]->done(open.tickets[owner])) ++balances_[owner].awaited;
  }
}

/// What an owner's commands are of a section is one run, and so are its parts of divided ones.
void RangeParallelizer::execute(Section& section, Domain& domain, std::span<const Command> batch) {
  for (std::uint32_t i = 0; i < section.count(); ++i) {
    domain.ownership.count(section.route(i).first_class);
  }
  if (section.divided) {
    section.line_up_divided(batch, domain.ownership, owners());
  } else {
    section.line_up(batch);
  }
  Open& open = open_[section.slot()];
  open.awaited = false;
  open.executing = section.busy() & ~std::uint64_t{1};
  for (std::uint64_t left = open.executing; left != 0; left &= left - 1) {
    const auto owner = static_cast<std::uint32_t>(std::countr_zero(left));
    Executor& executor = *executors_[owner - 1];
    balances_[owner].idle += executor.idle() ? 1 : 0;
    ++balances_[owner].runs;
    open.tickets[owner] = executor.hand_over(section.run(*domain.service, owner));
  }
  if ((section.busy() & 1) != 0) section.run(*domain.service, 0).execute(0);
  runs_ += static_cast<std::uint64_t>(std::popcount(section.busy()));
  --sections_left_;
}

bool RangeParallelizer::executed(const Section& section) {
  Open& open = open_[section.slot()];
  for (; open.executing != 0; open.executing &= open.executing - 1) {
    const int owner = std::countr_zero(open.executing);
    if (!executors_[owner - 1]->done(open.tickets[owner])) return false;
  }
  return true;
}

/// Who is waited for gets less to do, and who is idle more. By counts alone: what is executed where
/// changes no result, but a simulated replica must do the same again.
void RangeParallelizer::plan_ownership(Domains& domains) {
  sections_left_ = sections_per_balance_ * patience_;
  for (std::uint32_t owner = 1; owner < balances_.size(); ++owner) {
    Balance& balance = balances_[owner];
    if (balance.awaited > balance.idle) {
      balance.share = std::max(kShareMin, balance.share - balance.share / 8);
    } else if (2 * balance.idle >= balance.runs) {
      balance.share = std::min(kShareMax, balance.share + balance.share / 8);
    }
    shares_[owner] = balance.share;
    balance = Balance{balance.share};
  }
  moves_planned_.resize(domains.size());
  for (std::size_t i = 0; i < domains.size(); ++i) {
    moves_planned_[i] = domains[i] != nullptr && domains[i]->ownership.plan(shares_);
    move_planned_ |= moves_planned_[i];
  }
  patience_ = move_planned_ ? 1 : std::min(2 * patience_, kPatienceMax);
}

}  // namespace

std::unique_ptr<Parallelizer> make_range_parallelizer(const ParallelizerOptions& options) {
  return std::make_unique<RangeParallelizer>(options);
}

}  // namespace annulus::statemachine
