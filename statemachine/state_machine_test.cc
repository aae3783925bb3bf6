// State in ordinary containers: what save() puts, load() gets, on another replica or from the disk;
// what does not fit together is refused with words for the author.
#include "statemachine/state_machine.h"

#include <gtest/gtest.h>

#include <array>
#include <cstring>
#include <deque>
#include <map>
#include <set>
#include <vector>

#include "statemachine/quoted_arguments.h"
#include "statemachine/service_harness.h"

namespace annulus::statemachine {
namespace {

enum class Colour : std::uint8_t { kRed, kBlue };

struct Owner {
  std::string name;
  double share = 0;
  void save(StateWriter& out) const { out.put(name, share); }
  void load(StateReader& in) { in.get(name, share); }
};

struct Everything {
  std::map<std::string, std::vector<Owner>> owners;
  std::multimap<int, std::string> order;
  std::set<std::pair<std::uint64_t, Colour>> colours;
  std::deque<bool> flags;
  std::vector<bool> bits;
  std::array<std::uint16_t, 3> three{};
  std::vector<std::uint32_t> numbers;
  std::string text;
};

/// A command is its kind, and text: kept, counted, or how save() and load() are to fail.
class Notes final : public StateMachine {
 public:
  Reply execute(std::string_view command) override {
    if (command.empty()) return CommandStatus::kMalformed;
    if (command[0] == '?') return std::to_string(all_.order.size());
    if (command[0] == 'r') return std::string(std::stoul(std::string(command.substr(1))), 'r');
    const auto number = static_cast<int>(all_.order.size());
    all_.order.emplace(number / 2, command);
    all_.owners[std::string(command)].push_back({"owner", number / 3.0});
    all_.colours.insert({number, Colour::kBlue});
    all_.flags.push_back(number % 3 == 0);
    all_.bits.push_back(number % 2 == 0);
    all_.three[static_cast<std::size_t>(number) % 3] += 1;
    all_.numbers.push_back(static_cast<std::uint32_t>(number));
    all_.text += command;
    return "noted";
  }
  bool reads_only(std::string_view command) const override { return command.starts_with('?'); }
  void save(StateWriter& out) const override {
    out.put(all_.owners, all_.order, all_.colours, all_.flags, all_.bits, all_.three, all_.numbers,
            all_.text);
    if (all_.text.starts_with('+')) out.put(Colour::kRed);
  }
  void load(StateReader& in) override {
    in.get(all_.owners, all_.order, all_.colours, all_.flags, all_.bits, all_.three, all_.numbers,
           all_.text);
    if (all_.text.starts_with('-')) in.get<Colour>();
    if (all_.text.starts_with('!')) in.fail("it is of the wrong colour");
  }

 private:
  Everything all_;
};

std::unique_ptr<Service> notes(std::uint64_t bytes_max = 16u << 20) {
  return make_service(
      "notes", 1, [] { return std::make_unique<Notes>(); }, bytes_max);
}

std::uint64_t hash(const Service& service) {
  ContentHash hash;
  service.recompute_hashes({&hash, 1});
  return static_cast<std::uint64_t>(hash.sum);
}

/// As replicas do, but the segments arrive in the reverse order.
Status copy(Service& from, Service& to) {
  while (!from.prepare_segments(1u << 16)) continue;
  if (Status ready = from.before_segments_copied(); !ready) return ready;
  to.segments().clear();
  for (std::uint32_t i = from.segments().id_end(); i-- > 0;) {
    if (!from.segments().live(SegmentId{i})) continue;
    const std::span<const std::byte> bytes = from.segments().bytes(SegmentId{i});
    EXPECT_TRUE(to.segments().verify(bytes).ok());
    EXPECT_TRUE(to.segments().install(bytes).has_value());
  }
  from.after_segments_copied();
  EXPECT_EQ(from.segments().count(), 0u) << "it keeps their memory";
  return to.on_segments_installed();
}

TEST(StateMachine, CopyIsTheSameAndAnswersTheSame) {
  ServiceHarness harness(4'096);
  const auto first = notes();
  const auto second = notes();
  EXPECT_EQ(hash(*first), hash(*second));
  for (int i = 0; i < 500; ++i) {
    EXPECT_EQ(harness.run(*first, std::string(8'000, 'x') + std::to_string(i)).bytes, "noted");
  }
  harness.run(*second, "its own, to be replaced");
  ASSERT_TRUE(copy(*first, *second).ok());
  EXPECT_EQ(hash(*first), hash(*second));
  EXPECT_EQ(harness.run(*second, "?").bytes, "500");
  harness.run(*first, "more");
  EXPECT_NE(hash(*first), hash(*second));
  harness.run(*second, "more");
  EXPECT_EQ(hash(*first), hash(*second));
  second->segments().clear();
  ASSERT_TRUE(second->on_segments_installed().ok());
  EXPECT_EQ(hash(*second), hash(*notes())) << "without segments it is as new";
}

TEST(StateMachine, AnswersAsItsReplySays) {
  ServiceHarness harness(4'096);
  const auto service = notes();
  EXPECT_EQ(harness.run(*service, "").status, CommandStatus::kMalformed);
  EXPECT_EQ(harness.run(*service, "r4096").bytes.size(), 4'096u);
  EXPECT_EQ(harness.run(*service, "r4097"), (Answer{CommandStatus::kTooLarge, ""}));
  Footprint footprint;
  service->footprint(std::as_bytes(std::span("?", 1)), footprint);
  EXPECT_FALSE(footprint.accesses()[0].write);
  service->footprint(std::as_bytes(std::span("x", 1)), footprint);
  EXPECT_TRUE(footprint.accesses()[1].write);
}

TEST(StateMachine, SaysWhatLoadDidNotTake) {
  for (const auto& [command, why] :
       {std::pair("+", "leaves some"), {"-", "reads beyond"}, {"!", "wrong colour"}}) {
    ServiceHarness harness(4'096);
    const auto first = notes();
    const auto second = notes();
    harness.run(*first, command);
    const Status copied = copy(*first, *second);
    ASSERT_FALSE(copied.ok());
    const std::string told = copied.error().message;
    EXPECT_NE(told.find("load() of service 'notes'"), std::string::npos) << told;
    EXPECT_NE(told.find(why), std::string::npos) << told;
  }
}

TEST(StateMachine, GoesOnWithAStateThatIsTooLargeToBeCopied) {
  ServiceHarness harness(4'096);
  const auto first = notes(2u << 20);
  const auto second = notes();
  for (int i = 0; i < 400; ++i) harness.run(*first, std::string(4'000, 'x') + std::to_string(i));
  const Status copied = copy(*first, *second);
  ASSERT_FALSE(copied.ok());
  EXPECT_NE(copied.error().message.find("'notes' takes 5 MiB of the 2"), std::string::npos)
      << copied.error().message;
  EXPECT_EQ(first->segments().count(), 0u);
  EXPECT_EQ(harness.run(*first, "?").bytes, "400");
}

/// A command fills the padding of its number.
class PaddedRate final : public StateMachine {
  Reply execute(std::string_view command) override {
    std::memset(reinterpret_cast<char*>(&rate_) + 10, command[0],
                kinds::kPaddingBytes<long double>);
    return "";
  }
  void save(StateWriter& out) const override { out.put(rate_); }
  void load(StateReader& in) override { in.get(rate_); }

  long double rate_ = 1.5L;
};

TEST(StatePadding, IsZeroedFromLevel6OnAndOlderStatesKeepTheirHash) {
  const auto hash_after = [](std::uint16_t level, const std::string& command) {
    const auto make = [] { return std::make_unique<PaddedRate>(); };
    const auto service = make_service("rate", 1, make, 1U << 20U);
    ServiceHarness harness;
    harness.set_feature_level(level);
    harness.run(*service, command);
    EXPECT_TRUE(Copy(*service, make_service("rate", 1, make, 1U << 20U)).made().ok());
    ContentHash hash;
    service->hashes({&hash, 1});
    return hash;
  };
  EXPECT_EQ(hash_after(5, "a") == hash_after(5, "b"), kinds::kPaddingBytes<long double> == 0);
  EXPECT_TRUE(hash_after(6, "a") == hash_after(6, "b"));
}

TEST(QuotedArguments, ComeBackWhole) {
  std::vector<std::string> all{""};
  for (std::size_t i = 0; all[i].size() < 3; ++i) {
    for (const char each : {' ', '"', '\0'}) all.push_back(all[i] + each);
  }
  for (const std::string& first : all) {
    for (const std::string& second : all) {
      ASSERT_EQ(unquote_arguments(quote_arguments({first, second})), (std::vector{first, second}));
    }
  }
  EXPECT_EQ(quote_arguments({"push", "my queue", "5\""}), "push \"my queue\" 5\"");
  EXPECT_EQ(unquote_arguments(" a  \"b c"), (std::vector<std::string>{"a", "b c"}));
}

}  // namespace
}  // namespace annulus::statemachine
