#include "tests/chaos/entities/journal.h"

#include <cstdlib>
#include <iterator>
#include <sstream>
#include <stdexcept>

#include "statemachine/entity_service.h"
#include "tests/chaos/codec.h"
#include "tests/chaos/entities/timer_checks.h"
#include "tests/support/gateway_ledger.h"

namespace annulus::chaos {
namespace {

constexpr const char* kJournalVariable = "ANNULUS_CHAOS_JOURNAL";

class Journal final : public statemachine::EntityService {
 public:
  Target target(std::string_view command) const override {
    const std::vector<std::string> words = words_of(command);
    const std::string& first = words.at(2);
    const bool writes = words[0] == "append" || words[0] == "set" || words[0] == "order";
    Target entities = writes ? Target::write(first) : Target::read(first);
    for (std::size_t i = 3; i < words.size(); ++i) entities.add(words[i]);
    return entities;
  }

  Reply execute(Context& context, std::string_view command) const override {
    const std::vector<std::string> words = words_of(command);
    const std::string& verb = words[0];
    const std::string& argument = words[1];
    if (verb == "order") {
      context.keep_events(tests::GatewayLedger::kEventsKept);
      return std::to_string(context.emit(argument));
    }
    if (verb == "set") {
      const std::uint64_t id = std::stoull(argument);
      const std::int64_t due_ms =
          now_ms(context) + std::stoll(argument.substr(argument.find(',') + 1));
      context.set_timer(id, Time(std::chrono::milliseconds(due_ms)));
      if (TimerEvent::fails_at_first(id)) failing_until(context).put(id, due_ms + kFailingMs);
      context.emit(TimerEvent{context.next_id(), id, now_ms(context), due_ms}.text());
    }
    if (verb == "set" || verb == "now") return std::to_string(now_ms(context));
    std::string results;
    for (std::size_t i = 2; i < words.size(); ++i) {
      Context& named = i == 2 ? context : context.other(words[i]);
      auto entries = named.map<std::uint64_t, std::string>("entries");
      if (verb == "append") {
        entries.put(named.next_id(), argument);
        results += std::to_string(entries.size() * argument.size());
      } else {
        for (const auto& entry : entries) results += entry.second;
      }
      results += ' ';
    }
    return results;
  }

  void on_timer(Context& context, std::uint64_t id) const override {
    if (now_ms(context) < failing_until(context).find(id).value_or(0)) {
      throw std::runtime_error("chaos lets this timer fail at first");
    }
    failing_until(context).erase(id);
    // Some timers add more than an ordinary request may, and the next one removes that again.
    context.map<int, std::string>("ballast").put(0, std::string(id % 16 == 3 ? 40'000 : 0, 'b'));
    context.emit(TimerEvent{context.next_id(), id, now_ms(context)}.text());
  }

 private:
  static constexpr std::int64_t kFailingMs = 500;

  static Map<std::uint64_t, std::int64_t> failing_until(Context& context) {
    return context.map<std::uint64_t, std::int64_t>("failing_until");
  }

  static std::int64_t now_ms(const Context& context) {
    return context.now().time_since_epoch().count();
  }

  static std::vector<std::string> words_of(std::string_view command) {
    std::istringstream text{std::string(command)};
    return {std::istream_iterator<std::string>(text), std::istream_iterator<std::string>()};
  }
};

}  // namespace

std::vector<tools::ServiceMaker> program_services() {
  std::vector<tools::ServiceMaker> services = {tools::kv_service(), tools::btree_service()};
  if (std::getenv(kJournalVariable) != nullptr) {
    services.push_back(tools::entity_service<Journal>(kJournal));
  }
  return services;
}

void offer_journal() {
  CHECK(setenv(kJournalVariable, "1", 1) == 0);
  CHECK(tools::offer_services(program_services()).ok());
}

}  // namespace annulus::chaos
