#include "perf/script_prices/price_check.h"

#include <valgrind/callgrind.h>

#include <algorithm>
#include <cstdio>
#include <fstream>
#include <utility>

#include "services/kv/work_meter.h"
#include "services/lua/budgets.h"

namespace annulus::bench {
namespace {

using statemachine::kv::redis::lua::Budgets;
using statemachine::kv::redis::lua::kInstructionWork;

/// A loop with this charge is long enough for what happens only once not to matter.
constexpr std::uint64_t kChargeMin = 5'000;
/// Below the default, a script earns nothing for the keys that it removes.
constexpr std::uint64_t kBudget = Budgets{}.instructions - 1;

}  // namespace

Cost Cost::operator-(const Cost& other) const {
  return {machine_instructions - std::min(machine_instructions, other.machine_instructions),
          charge - std::min(charge, other.charge)};
}

PriceCheck::PriceCheck(std::filesystem::path dumps, std::string filter)
    : dumps_(std::move(dumps)), filter_(std::move(filter)) {
  // This is the cheapest loop that there is, since it only jumps.
  LocalStore store;
  const std::string digest = load(store, "", "while true do end");
  store.run({"SCRIPT", "BUDGET", "INSTRUCTIONS", "1000000"});
  const Cost cost = run(store, digest, 1).cost - run(store, digest, 0).cost;
  empty_loop_instructions_ = static_cast<double>(cost.machine_instructions) / 1e6;
  std::printf("an empty loop takes %.1f machine instructions for each that it is charged\n",
              empty_loop_instructions_);
  std::fflush(stdout);
}

std::string PriceCheck::load(LocalStore& store, const std::string& setup, const std::string& body) {
  const std::string script =
      "local pcall, result = pcall " + setup + "\nfor i = 1, KEYS[1] + 0 do " + body + " end";
  store.run({"SCRIPT", "BUDGET", "INSTRUCTIONS", std::to_string(kBudget)});
  return store.run({"SCRIPT", "LOAD", script}).substr(std::string_view("$40\r\n").size(), 40);
}

Run PriceCheck::run(LocalStore& store, const std::string& digest, std::uint64_t turns,
                    const Words& values) const {
  Words words = {"EVALSHA", digest, "1", std::to_string(turns)};
  words.insert(words.end(), values.begin(), values.end());
  const std::string body = LocalStore::body_of(words);
  CALLGRIND_ZERO_STATS;
  std::string reply = store.try_body(body).bytes;
  CALLGRIND_DUMP_STATS;
  const std::int64_t spent =
      static_cast<std::int64_t>(kBudget * kInstructionWork) - statemachine::kv::work_left;
  return {{take_instruction_count(), static_cast<std::uint64_t>(spent) / kInstructionWork},
          std::move(reply)};
}

std::uint64_t PriceCheck::take_instruction_count() const {
  std::uint64_t count = 0;
  for (const auto& entry : std::filesystem::directory_iterator(dumps_)) {
    std::ifstream file(entry.path());
    std::uint64_t total = 0;
    bool is_requested = false;  // A process that ends leaves a file, too.
    for (std::string line; total == 0 && std::getline(file, line);) {
      is_requested |= line.starts_with("desc: Trigger: Client Request");
      if (line.starts_with("summary: ")) total = std::stoull(line.substr(line.find(' ')));
    }
    if (is_requested) count = total;
    std::filesystem::remove(entry.path());
  }
  CHECK(count != 0);
  return count;
}

Run PriceCheck::measure(LocalStore& store, const std::string& digest, const Cost& fixed,
                        const Words& values) const {
  Run first = run(store, digest, 1, values);
  first.cost = first.cost - fixed;
  // A first turn that costs far more than it is charged would make many turns take hours.
  const bool is_long = first.cost.charge >= kChargeMin ||
                       first.cost.machine_instructions > 100 * kChargeMin * kInstructionWork;
  if (is_long) return first;
  const std::uint64_t turns = 2 * kChargeMin / std::max<std::uint64_t>(first.cost.charge, 10);
  const Cost rest = run(store, digest, turns, values).cost - fixed;
  first.cost.machine_instructions += rest.machine_instructions;
  first.cost.charge += rest.charge;
  return first;
}

void PriceCheck::add(const std::string& name, const Cost& cost) {
  const double allowed =
      static_cast<double>(std::max<std::uint64_t>(cost.charge, 1)) * empty_loop_instructions_;
  results_.push_back({static_cast<double>(cost.machine_instructions) / allowed, name});
  if (results_.back().ratio <= kRatioMax) return;
  std::printf("too dear: %s\n", name.c_str());
  std::fflush(stdout);
}

bool PriceCheck::report() {
  constexpr std::size_t kShown = 15;
  if (results_.empty()) return false;
  std::ranges::sort(results_, std::greater(), &Result::ratio);
  std::size_t too_dear = 0;
  for (std::size_t i = 0; i < results_.size(); ++i) {
    const bool is_over = results_[i].ratio > kRatioMax;
    too_dear += is_over ? 1 : 0;
    if (is_over || i < kShown) {
      std::printf("%9.1f  %s\n", results_[i].ratio, results_[i].name.c_str());
    }
  }
  std::printf(
      "%zu loops, of which %zu cost more than %.0f times an empty one; the median is %.1f\n",
      results_.size(), too_dear, kRatioMax, results_[results_.size() / 2].ratio);
  return too_dear == 0;
}

}  // namespace annulus::bench
