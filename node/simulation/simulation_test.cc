// simulate() passes correct services under real faults, and explains planted mistakes.
#include "node/simulation.h"

#include <gtest/gtest.h>

#include <ctime>
#include <map>
#include <set>
#include <sstream>
#include <stdexcept>

#include "node/entity_harness.h"
#include "statemachine/entity_service.h"
#include "statemachine/quoted_arguments.h"

namespace annulus::tools {
namespace {

using statemachine::CommandStatus;

enum class Mistake : std::uint8_t { kNone, kClock, kStatic, kMember, kLosesMoney };

/// "pay A B N" moves money, "hold A B N" takes it from A for N seconds, and "get A" reads.
template <Mistake kMistake>
class Bank final : public statemachine::EntityService {
  struct Words {
    explicit Words(std::string_view command) {
      std::istringstream(std::string(command)) >> verb >> from >> to >> amount;
    }
    std::string verb, from, to;
    std::int64_t amount = 0;
  };

  Target target(std::string_view command) const override {
    const Words words(command);
    if (words.from.empty()) throw std::invalid_argument("no account");
    if (words.verb == "pay") return Target::write(words.from).add(words.to);
    return words.verb == "get" ? Target::read(words.from) : Target::write(words.from);
  }

  Reply execute(Context& account, std::string_view command) const override {
    const Words words(command);
    auto holds = account.map<std::uint64_t, std::int64_t>("holds");
    if (words.verb == "get") {
      std::int64_t sum = account.map<int, std::int64_t>("balance").find(0).value_or(0);
      for (const auto& [id, amount] : holds) sum += amount;
      return std::to_string(sum);
    }
    if (words.verb == "note") {
      account.map<std::int64_t, std::string>("notes").put(words.amount, std::string(command));
      return "";
    }
    const std::int64_t left = add(account, -words.amount);
    account.emit(command);
    if (words.verb == "pay") {
      const bool loses = kMistake == Mistake::kLosesMoney && words.from == words.to;
      if (!loses) add(account.other(words.to), words.amount);
    } else {
      const std::uint64_t id = hold_id(account);
      holds.put(id, words.amount);
      account.set_timer(id, account.now() + std::chrono::seconds(words.amount));
    }
    if (left < -80) throw std::runtime_error("overdrawn");
    return std::to_string(left) + " " + std::to_string(account.random());
  }

  void on_timer(Context& account, std::uint64_t id) const override {
    auto holds = account.map<std::uint64_t, std::int64_t>("holds");
    add(account, holds.find(id).value());
    if (id == 7 && account.name() == "a") throw std::runtime_error("this hold stays");
    holds.erase(id);
  }

  std::uint64_t hold_id(Context& account) const {
    static std::uint64_t holds_of_process = 0;
    if (kMistake == Mistake::kStatic) return ++holds_of_process;
    if (kMistake == Mistake::kMember) return ++holds_of_instance_;
    return account.next_id() + (kMistake == Mistake::kClock ? std::time(nullptr) : 0);
  }

  static std::int64_t add(Context& account, std::int64_t amount) {
    auto balance = account.map<int, std::int64_t>("balance");
    amount += balance.find(0).value_or(0);
    balance.put(0, amount);
    return amount;
  }

  mutable std::uint64_t holds_of_instance_ = 0;
};

std::string bank_command(SimulatedUser& user) {
  std::string command = user.pick({"pay", "pay", "hold", "hold", "get"});
  if (user.between(0, 50) == 0) return command;
  for (int i = 0; i < 2; ++i) command += user.pick({" a", " b", " c", " d", " e", " f"});
  return command + " " + std::to_string(user.between(1, 9));
}

std::string money_is_conserved(SimulatedState& state) {
  std::int64_t sum = 0;
  for (const char account : std::string("abcdef")) {
    sum += std::stoll(state.read(std::string("get ") + account));
  }
  return sum == 0 ? "" : "the sum is " + std::to_string(sum);
}

template <Mistake kMistake>
SimulationReport simulate_bank(std::uint64_t seed, std::uint32_t runs) {
  return simulate(entity_service<Bank<kMistake>>("bank"),
                  {bank_command, money_is_conserved, seed, runs, 400});
}

void expect_failure(const SimulationReport& report, std::initializer_list<std::string> parts) {
  for (const std::string& part : parts) {
    EXPECT_NE(report.failure.find(part), std::string::npos) << report.failure << " lacks " << part;
  }
}

std::string first_hold(const SimulationReport& report) {
  const auto hold = std::ranges::find_if(report.writes, [](const SimulatedWrite& write) {
    return write.ok() && write.command.starts_with("hold");
  });
  if (hold == report.writes.end()) return "a hold";
  return "write " + std::to_string(hold - report.writes.begin() + 1) + " ('" + hold->command + "')";
}

TEST(Simulation, CorrectServicePassesUnderEveryKindOfFault) {
  const SimulationReport report = simulate_bank<Mistake::kNone>(1, 4);
  EXPECT_EQ(report.failure, "");
  EXPECT_GE(report.commands, 1'600U);
  EXPECT_GT(report.refused, 0U);
  EXPECT_GT(report.timers, 100U);
  EXPECT_GT(report.failed_timers, 0U);
  EXPECT_GT(report.lost_packets, 100U);
  EXPECT_GE(report.crashes, 12U);
  EXPECT_GT(report.recoveries, 0U);
  EXPECT_GT(report.rollbacks, 0U);
  EXPECT_EQ(simulate_bank<Mistake::kNone>(report.seed, 1).writes, report.writes);
}

/// A command is a verb and two queues. Each second, a queue drops its newest job, and the last one
/// deletes the queue.
class JobQueues final : public statemachine::EntityService {
  Target target(std::string_view command) const override {
    const std::vector<std::string> words = statemachine::unquote_arguments(command);
    return Target::write(words.at(1)).add(words.at(2));
  }
  Reply execute(Context& queue, std::string_view command) const override {
    const std::vector<std::string> words = statemachine::unquote_arguments(command);
    if (words[0] == "clear") jobs(queue.other(words[2])).clear();
    if (words[0] == "delete" || words[0] == "fail") queue.other(words[2]).erase_entity();
    if (words[0] == "fail") return CommandStatus::kRefused;
    const std::uint64_t id = queue.next_id();
    jobs(queue).put({queue.now(), id}, std::string(900, 'j'));
    queue.set_timer(0, queue.now() + std::chrono::seconds(1));
    return words[1] + std::to_string(id);
  }
  void on_timer(Context& queue, std::uint64_t id) const override {
    if (jobs(queue).size() <= 1) return queue.erase_entity();
    const auto& [key, job] = *jobs(queue).rbegin();
    jobs(queue).erase(key);
    queue.emit(std::to_string((queue.now() - key.first).count()));
    queue.set_timer(id, queue.now() + std::chrono::seconds(1));
  }
  static Map<std::pair<Time, std::uint64_t>, std::string> jobs(Context& queue) {
    return queue.map<std::pair<Time, std::uint64_t>, std::string>("jobs");
  }
};

TEST(Simulation, DeletedEntitiesRepeatNoId) {
  const auto generate = [](SimulatedUser& user) {
    const auto queue = [&user] { return user.pick({"my queue", "", "{a}x", "{a}y"}); };
    const std::string verb = user.pick({"add", "add", "add", "add", "clear", "delete", "fail"});
    return statemachine::quote_arguments({verb, queue(), queue()});
  };
  const SimulationReport report = simulate(entity_service<JobQueues>("queues"),
                                           {.generate = generate, .runs = 2, .commands = 400});
  EXPECT_EQ(report.failure, "");
  EXPECT_GT(std::min({report.timers, report.recoveries, report.rollbacks}), 0U);
  EXPECT_EQ(report.failed_timers, 0U);
  std::set<std::string> ids;
  for (const SimulatedWrite& write : report.writes) {
    EXPECT_TRUE(!write.ok() || ids.insert(write.reply).second) << write.reply;
  }
}

/// Each command starts an auction. Its timer stores a large result, or fails until a later
/// command cancels it.
/// "audit" reports a timer that was lost or passed.
class Auctions final : public statemachine::EntityService {
  Target target(std::string_view command) const override {
    return command == "audit" ? Target::read("hall") : Target::write("hall");
  }
  Reply execute(Context& hall, std::string_view command) const override {
    auto ends = hall.map<std::uint64_t, Time>("ends");
    auto faults = hall.map<std::string, std::uint64_t>("faults");
    if (command == "audit") return faults.empty() ? "" : faults.begin()->first;
    for (const auto& [id, end] : ends) {
      if (end > hall.now()) continue;
      if (id % 3 != 0) faults.put("a write has passed a timer", id);
      if (!hall.cancel_timer(id)) faults.put("a timer is lost", id);
      ends.erase(id);
    }
    const std::uint64_t id = hall.next_id();
    const Time end = hall.now() + std::chrono::seconds(1);
    ends.put(id, end);
    hall.set_timer(id, end);
    return "";
  }
  void on_timer(Context& hall, std::uint64_t id) const override {
    if (id % 3 == 0) throw std::runtime_error("no bids");
    hall.map<std::uint64_t, Time>("ends").erase(id);
    hall.map<std::uint64_t, std::string>("results").put(id, std::string(id % 5 * 8'000, 'r'));
  }
};

TEST(Simulation, NoTimerIsLostOrPassed) {
  const SimulationReport report =
      simulate(entity_service<Auctions>("auctions"),
               {.generate = [](SimulatedUser&) { return "start"; },
                .invariant = [](SimulatedState& state) { return state.read("audit"); },
                .runs = 1,
                .commands = 200});
  EXPECT_EQ(report.failure, "");
  EXPECT_GT(report.timers, 100U);
  EXPECT_GT(std::min({report.failed_timers, report.recoveries, report.rollbacks}), 0U);
}

TEST(EntityHarness, RunsATimerThatNeedsALargerRequest) {
  EntityHarness harness(entity_service<Auctions>("auctions"));
  for (int i = 0; i < 4; ++i) harness.run("start");
  harness.advance(std::chrono::seconds(1));
  EXPECT_EQ(harness.counter("timers"), 4U);
  harness.advance(std::chrono::years(10));
  EXPECT_EQ(harness.counter("timer_failures"), 2U);
}

TEST(EntityHarness, RunsEachTimerAtItsOwnTime) {
  EntityHarness harness(entity_service<JobQueues>("queues"));
  for (int i = 0; i < 4; ++i) harness.run("add a a");
  harness.advance(std::chrono::milliseconds(2'999));
  EXPECT_EQ(harness.events("a"), (std::vector<std::string>{"1000", "2000"}));
  EXPECT_EQ((harness.now() - EntityHarness::kStart).count(), 2'999);
  harness.advance(std::chrono::years(10));
  EXPECT_EQ(harness.counter("timers"), 4U);
  EXPECT_THROW(harness.advance(std::chrono::seconds(-1)), std::invalid_argument);
  EXPECT_THROW(EntityHarness{kv_service()}, std::invalid_argument);
}

/// Each command erases one short page, and starts a timer that adds a page every second.
class GrowingDiary final : public statemachine::EntityService {
  Target target(std::string_view command) const override { return Target::write(command); }
  Reply execute(Context& diary, std::string_view /*command*/) const override {
    diary.map<std::uint64_t, std::string>("pages").erase(diary.next_id());
    diary.set_timer(0, diary.now());
    return "";
  }
  void on_timer(Context& diary, std::uint64_t id) const override {
    auto pages = diary.map<std::uint64_t, std::string>("pages");
    pages.put(pages.size(), std::string(pages.size() < 10 ? 100 : 7'000, 'p'));
    diary.set_timer(id, diary.now() + std::chrono::seconds(1));
  }
};

TEST(EntityHarness, AWritePassesTimersThatDoNotFit) {
  EntityHarness harness(entity_service<GrowingDiary>("diary"), EntityHarness::kStart, 1);
  harness.run("a");
  harness.advance(std::chrono::hours(1));
  const std::uint64_t timers_run = harness.counter("timers");
  EXPECT_EQ(harness.run("a").status, CommandStatus::kOk);
  EXPECT_EQ(harness.counter("timers"), timers_run);
}

TEST(Simulation, FullStoreRefusesTheSameCommandsEverywhere) {
  const auto generate = [](SimulatedUser& user) {
    if (user.between(0, 3) != 0) return bank_command(user);
    std::string note = user.pick({"note a - ", "note b - ", "note c - "});
    note += std::to_string(user.between(1, 20));
    return note + std::string(user.between(1, 80'000), ' ');
  };
  const SimulationReport report =
      simulate(entity_service<Bank<Mistake::kNone>>("bank"), {.generate = generate,
                                                              .invariant = money_is_conserved,
                                                              .runs = 1,
                                                              .commands = 300,
                                                              .memory_mb = 1});
  EXPECT_EQ(report.failure, "");
  EXPECT_GT(std::ranges::count(report.writes, CommandStatus::kNoSpace, &SimulatedWrite::status), 0);
}

TEST(Simulation, FindsAClockOfWholeSecondsThatNoReplyShows) {
  const SimulationReport report = simulate_bank<Mistake::kClock>(1, 1);
  expect_failure(report, {"service 'bank' is not deterministic", first_hold(report), "clock"});
}

TEST(Simulation, FindsStateInAStaticVariable) {
  const SimulationReport report = simulate_bank<Mistake::kStatic>(1, 1);
  expect_failure(report, {"service 'bank' is not deterministic", first_hold(report), "static"});
}

TEST(Simulation, FindsStateInAMember) {
  expect_failure(simulate_bank<Mistake::kMember>(1, 1),
                 {"service 'bank'", "a member of an Entity"});
}

TEST(Simulation, FindsABrokenInvariantAndItsSeedRepeatsIt) {
  const SimulationReport report = simulate_bank<Mistake::kLosesMoney>(5, 3);
  ASSERT_FALSE(report.writes.empty());
  const std::string& command = report.writes.back().command;
  EXPECT_EQ(command[4], command[6]);
  expect_failure(report, {command + "') breaks the invariant", "the sum is -", ".seed = 5"});
  EXPECT_EQ(simulate_bank<Mistake::kLosesMoney>(report.seed, 1).failure, report.failure);
}

template <bool kSavesAll>
class WordCounts final : public statemachine::StateMachine {
  Reply execute(std::string_view word) override {
    if (reads_only(word)) return std::to_string(counts_.at(std::string(word.substr(1))));
    ++counts_[std::string(word)];
    return std::to_string(total_ += service_version());
  }
  bool reads_only(std::string_view word) const override { return word.starts_with('?'); }
  void save(statemachine::StateWriter& out) const override {
    out.put(counts_, kSavesAll ? total_ : 0);
  }
  void load(statemachine::StateReader& in) override { in.get(counts_, total_); }

  std::map<std::string, int> counts_;
  int total_ = 0;
};

SimulationOptions words() {
  return {
      .generate =
          [](SimulatedUser& user) {
            return user.between(0, 50) == 0 ? "?unknown" : user.pick({"a", "b", "c", "?a", "?b"});
          },
      .runs = 2,
      .commands = 300};
}

TEST(Simulation, RunsTheNewestVersionOfAStateMachine) {
  ServiceMaker maker = state_machine<WordCounts<true>>("words");
  maker.versions = {2, 3};
  const SimulationReport report = simulate(maker, words());
  ASSERT_EQ(report.failure, "");
  EXPECT_EQ(report.writes.back().reply, std::to_string(3 * report.writes.size()));
  EXPECT_GT(report.recoveries, 0U);
}

TEST(Simulation, FindsWhatAStateMachineDoesNotSave) {
  expect_failure(simulate(state_machine<WordCounts<false>>("words"), words()),
                 {"service 'words' would lose state", "save() must write everything"});
}

TEST(Simulation, RefusesATestThatWouldProveNothing) {
  const ServiceMaker bank = entity_service<Bank<Mistake::kNone>>("bank");
  expect_failure(simulate(bank, {}), {"generate is not set"});
  expect_failure(simulate(bank, {.generate = bank_command, .runs = 0}), {"at least 1"});
  const auto nonsense = [](SimulatedUser&) { return ""; };
  expect_failure(simulate(bank, {.generate = nonsense, .runs = 1, .commands = 5}),
                 {"refused every"});
  const auto writes = [](SimulatedState& state) { return state.read("pay a b 1"); };
  expect_failure(simulate(bank, {.generate = bank_command, .invariant = writes, .commands = 20}),
                 {"'pay a b 1', which may write"});
}

}  // namespace
}  // namespace annulus::tools
