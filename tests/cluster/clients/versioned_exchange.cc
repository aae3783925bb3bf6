// The exchange in three releases, beside other services. The variable RELEASE chooses one: the
// second adds version 2, in which an expiry has another event, and the third retires version 1.
#include <cstdlib>
#include <stdexcept>
#include <thread>

#include "annulus/main.h"
#include "tests/support/versioned_counter.h"
#include "tools/example/exchange/exchange.h"

namespace {

class VersionedExchange final : public Exchange {
 public:
  // No order has these ids.
  static constexpr std::uint64_t kCrashes = 1'000'000'000;
  static constexpr std::uint64_t kThrows = kCrashes - 1;
  static constexpr std::uint64_t kLoops = kCrashes + 1;

  Reply execute(Context& symbol, std::string_view command) const override {
    const std::string_view verb = command.substr(0, command.find(' '));
    if (verb == "time") return std::to_string(symbol.now().time_since_epoch().count());
    if (verb == "add") {
      // The variable stands for an edit, or for something that differs between machines.
      const char* const step = std::getenv("STEP");  // NOLINT(concurrency-mt-unsafe)
      auto sums = symbol.map<int, std::int64_t>("sums");
      const std::int64_t sum = sums.find(0).value_or(0) + std::stoll(step == nullptr ? "1" : step);
      sums.put(0, sum);
      return std::to_string(sum);
    }
    if (verb == "shorten") {
      symbol.keep_events(2);
    } else if (verb == "crash" || verb == "loop") {
      symbol.set_timer(verb == "crash" ? kCrashes : kLoops, symbol.now() + std::chrono::seconds(1));
    } else if (verb == "break") {
      symbol.map<int, bool>("broken").put(0, true);
      symbol.set_timer(kThrows, symbol.now());
    } else if (verb == "repair") {
      symbol.map<int, bool>("broken").clear();
    } else if (verb == "burst") {
      for (std::uint64_t i = 1; i <= 100; ++i) symbol.set_timer(kLoops + i, symbol.now());
    } else {
      return Exchange::execute(symbol, command);
    }
    return "";
  }
  void on_timer(Context& symbol, std::uint64_t order) const override {
    if (order == kCrashes) std::abort();
    if (order == kLoops) std::this_thread::sleep_for(std::chrono::hours(1));
    if (order == kThrows && !symbol.map<int, bool>("broken").empty()) {
      throw std::runtime_error("broken");
    }
    if (order >= kThrows) return;
    Exchange::on_timer(symbol, order);
    if (symbol.version() == 2) symbol.emit("refund " + std::to_string(order));
  }
};

class LastArgument final : public annulus::StateMachine {
  Reply execute(std::string_view command) override {
    return annulus::unquote_arguments(command).back();
  }
  void save(annulus::StateWriter& /*out*/) const override {}
  void load(annulus::StateReader& /*in*/) override {}
};

}  // namespace

int main(int argc, char** argv) {
  const char* const variable = std::getenv("RELEASE");  // NOLINT(concurrency-mt-unsafe)
  const std::string_view release = variable == nullptr ? "1" : variable;
  annulus::tools::ServiceVersions versions;
  if (release != "1") versions.newest = 2;
  if (release == "3") versions.oldest = 2;
  annulus::ServiceMaker last = annulus::state_machine<LastArgument>("last");
  last.quotes_arguments = true;
  return annulus::main(argc, argv,
                       {annulus::entity_service<VersionedExchange>("exchange", versions),
                        annulus::state_machine<annulus::support::VersionedCounter>("counter"),
                        annulus::kv_service(), last});
}
