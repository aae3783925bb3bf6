// A read on which a service throws gets an error on every path through the engine, and a read that
// ends the process is never named for `skip`.
#include "node/assembly/guards/call_guard.h"

#include <gtest/gtest.h>

#include <array>
#include <csignal>
#include <new>
#include <stdexcept>

#include "node/assembly/guards/guarded_service.h"
#include "statemachine/conditional_group.h"
#include "statemachine/service_harness.h"
#include "tests/support/engine_fixture.h"

namespace annulus::tools {
namespace {

using namespace statemachine;  // NOLINT(google-build-using-namespace)
using enum CommandStatus;

/// The first byte of a command says what it does: '+' increments a counter, and every other
/// command reads it. '?' is routed to the first class, '*'
/// to all, '/' is divided and '~' is guessed. The rest names the function that throws.
class Tally final : public OwnedService {
 public:
  static constexpr std::uint32_t kClasses = 64;

  const char* name() const override { return "tally"; }
  void footprint(std::span<const std::byte> body, Footprint& footprint) const override {
    footprint.add({0, 0, check(body, "footprint") == '+'});
  }
  void route(std::span<const Command> commands, std::span<Route> routes) const override {
    for (std::size_t i = 0; i < commands.size(); ++i) {
      const char kind = check(commands[i].body, "route");
      routes[i] = {0, kind == '+' || kind == '?' ? 0 : kClasses - 1};
    }
  }
  bool list_classes(const Command& command, std::vector<std::uint32_t>&) const override {
    return check(command.body, "list_classes") == 0;
  }
  std::optional<RouteGuess> guess_route(const Command& command,
                                        std::vector<std::uint32_t>&) const override {
    if (check(command.body, "guess_route") != '~') return std::nullopt;
    return RouteGuess{};
  }
  bool divides(const Command& command) const override {
    return check(command.body, "divides") == '/';
  }
  std::string name_of_command(std::span<const std::byte> body) const override {
    return {check(body, "name_of_command")};
  }
  /// It looks at all commands before it answers the first, as a service that prefetches does.
  void execute(std::span<const Command> commands, Replies& replies) override {
    for (const Command& command : commands) check(command.body, "execute");
    for (const Command& command : commands) {
      count_ += check(command.body, "reply") == '+' ? 1 : 0;
      answer(std::to_string(count_), replies);
    }
  }
  void execute_owned(std::uint32_t, std::span<const Command> commands, Replies& replies) override {
    execute(commands, replies);
  }
  void execute_part(std::uint32_t, const Command& command, const KeyClasses& classes,
                    Replies& replies) override {
    if (classes.first != 0) check(command.body, "execute");
    answer(std::to_string(count_), replies);
  }
  void merge(const Command& command, std::span<const PartAnswer> parts,
             Replies& replies) const override {
    check(command.body, "merge");
    answer(kv::text(parts[0].bytes), replies);
  }
  bool make_inverse(std::uint32_t, const Command& command, std::vector<std::byte>& to) override {
    to.push_back(std::byte{1});
    check(command.body, "make_inverse");
    to.pop_back();
    return false;
  }

  void set_owners(std::uint32_t) override {}
  std::uint64_t room() const override { return 1U << 30U; }
  SegmentStore& segments() override { return segments_; }
  Status on_segments_installed() override { return {}; }
  std::uint32_t key_classes() const override { return kClasses; }
  void hashes(std::span<ContentHash> per_class) const override {
    std::ranges::fill(per_class, ContentHash{});
    per_class[0].add(count_);
  }
  void recompute_hashes(std::span<ContentHash> per_class) const override { hashes(per_class); }

 private:
  /// Returns the first byte, unless the command is to fail in this function.
  static char check(std::span<const std::byte> body, std::string_view function) {
    const std::string text = kv::text(body);
    if (text.substr(1) == function) throw std::runtime_error("no " + std::string(function));
    if (function == "execute") {
      if (text.ends_with("abort")) std::abort();
      if (text.ends_with("memory")) throw std::bad_alloc();
      if (text.ends_with("number")) throw 7;
      if (text.ends_with("quote")) throw std::runtime_error(text);
    }
    return text[0];
  }
  static void answer(std::string_view text, Replies& replies) {
    const auto bytes = static_cast<std::uint32_t>(text.size());
    std::ranges::copy(std::as_bytes(std::span(text)), replies.reserve(bytes).begin());
    replies.done(kOk, bytes);
  }

  SegmentStore segments_{kJournal, 4'096, 1};
  std::uint64_t count_ = 0;
};

/// Two replicas with guarded Tally, of which the first replies.
class GuardedReplicas {
 public:
  explicit GuardedReplicas(ReplicaOptions options, const std::vector<std::string>& skip = {},
                           bool is_built_in = false)
      : first(0, options, make(skip, is_built_in)), second(1, options, make(skip, is_built_in)) {
    const Answer opened = decide({{0, 1, open_body(64, 64, true), kSystemService}})[0];
    session = static_cast<std::uint64_t>(kv::decode_integer(kv::bytes(opened.bytes)));
  }

  TestCommand write(const std::string& body) { return {session, next++, to_bytes(body), kJournal}; }
  TestCommand read(const std::string& body) const {
    return {session, next, to_bytes(body), kJournal, kReadOnly};
  }
  TestCommand read_group(const std::vector<std::string>& bodies) const {
    GroupParts parts;
    for (const std::string& body : bodies) parts.emplace_back(kJournal, to_bytes(body));
    return {session, next, atomic_body(parts), kSystemService, kReadOnly};
  }
  std::vector<Answer> decide(const std::vector<TestCommand>& commands, bool is_replayed = false) {
    ++value_;
    ++instance_;
    for (Replica* replica : {&first, &second}) {
      replica->push(plain_batch(commands, value_), value_id(value_), instance_,
                    DeliveryKind::kDecided, is_replayed);
      replica->poll();
    }
    return answers(commands.size());
  }
  /// Gives the first replica reads outside the order, or a query for the last value.
  std::vector<Answer> deliver(DeliveryKind kind, const std::vector<TestCommand>& commands) {
    value_ += kind == DeliveryKind::kQuery ? 0 : 1;
    first.answers.clear();
    first.push(plain_batch(commands, value_), value_id(value_), 0, kind);
    first.poll();
    return answers(commands.size());
  }
  bool have_one_state() { return first.hashes().recomputed == second.hashes().recomputed; }

  Replica first;
  Replica second;
  std::uint64_t session = 0;
  std::uint64_t next = 1;

 private:
  static std::unique_ptr<Service> make(const std::vector<std::string>& skip, bool is_built_in) {
    return guard_service(std::make_unique<Tally>(), "tally", skip, {}, {}, is_built_in);
  }
  std::vector<Answer> answers(std::size_t count) const {
    std::vector<Answer> all;
    for (std::uint32_t i = 0; i < count; ++i) all.push_back(first.answer(value_, i));
    return all;
  }

  std::uint64_t value_ = 0;
  std::uint64_t instance_ = 0;
};

using Answers = std::vector<Answer>;
Answer ok(const std::string& text) { return {kOk, text}; }
Answer threw(const std::string& function) { return {kFailed, "it threw: no " + function}; }

class ThrowingReadTest : public testing::TestWithParam<std::uint32_t> {
 protected:
  GuardedReplicas all_{{.workers = GetParam(), .is_upgraded = true}};
};
INSTANTIATE_TEST_SUITE_P(Workers, ThrowingReadTest, testing::Values(1U, 3U));

TEST_P(ThrowingReadTest, OnlyTheReadThatThrowsFailsAndEachWriteIsExecutedOnce) {
  const std::vector<TestCommand> batch{
      all_.write("+"), all_.read("?"),      all_.read("?execute"), all_.read("?"), all_.write("+"),
      all_.read("?"),  all_.read("?reply"), all_.read("?number"),  all_.write("+")};
  EXPECT_EQ(all_.decide(batch), (Answers{ok("1"),
                                         ok("1"),
                                         threw("execute"),
                                         ok("1"),
                                         ok("2"),
                                         ok("2"),
                                         threw("reply"),
                                         {kFailed, "it threw"},
                                         ok("3")}));
  EXPECT_TRUE(all_.have_one_state());
}

TEST_P(ThrowingReadTest, ItsTextReachesTheClientAsItIsAndTheLogEscaped) {
  testing::internal::CaptureStderr();
  const Answers answers = all_.decide({all_.read("?\n\x1b quote")});
  const std::string log = testing::internal::GetCapturedStderr();
  EXPECT_EQ(answers, (Answers{{kFailed, "it threw: ?\n\x1b quote"}}));
  EXPECT_NE(log.find(R"((it threw: ?\x0a\x1b quote))"), std::string::npos) << log;
}

TEST(ThrowingWriteDeathTest, ItsTextIsEscapedInTheLog) {
  GuardedReplicas all({.workers = 1, .is_upgraded = true});
  EXPECT_DEATH(all.decide({all.write("+\nquote")}), R"(it threw: \+\\x0aquote)");
}

TEST_P(ThrowingReadTest, FailsInTheOrderOutsideItAndInAQuery) {
  for (const char* body : {"?execute", "*execute", "~execute"}) {
    const std::vector<TestCommand> reads{all_.read(body), all_.read("?")};
    const Answers expected{threw("execute"), ok("0")};
    EXPECT_EQ(all_.decide(reads), expected) << body;
    EXPECT_EQ(all_.deliver(DeliveryKind::kQuery, reads), expected) << body;
    EXPECT_EQ(all_.deliver(DeliveryKind::kRead, reads), expected) << body;
    const TestCommand stale{0, 0, to_bytes(body), kJournal, kReadOnly, 0};
    EXPECT_EQ(all_.deliver(DeliveryKind::kRead, {stale})[0], expected[0]) << body;
  }
  EXPECT_EQ(all_.decide({all_.read("?memory")})[0].status, kFailed);
}

TEST_P(ThrowingReadTest, FailsAloneInAReadOnlyGroupUnlessItIsTheCondition) {
  TestCommand group = all_.read_group({"?execute", "?"});
  const Answer answer = all_.decide({group})[0];
  ASSERT_EQ(answer.status, kOk);
  const auto& first = *reinterpret_cast<const ReplyEntry*>(answer.bytes.data());
  EXPECT_EQ(CommandStatus{first.status}, kFailed);
  EXPECT_EQ(answer.bytes.substr(sizeof first, first.bytes), threw("execute").bytes);
  EXPECT_EQ(answer.bytes.at(2 * sizeof first + padded(first.bytes)), '0');
  make_conditional(*reinterpret_cast<AtomicHead*>(group.body.data()));
  EXPECT_EQ(all_.decide({group})[0].status, kFailed);
}

TEST_P(ThrowingReadTest, OneThatIsSentAsAWriteFailsOnAllReplicasWithoutText) {
  const std::vector<TestCommand> batch{all_.write("+"), all_.write("?execute"),
                                       all_.write("+footprint"), all_.write("+")};
  const Answers expected{ok("1"), {kFailed, ""}, {kFailed, ""}, ok("2")};
  EXPECT_EQ(all_.decide(batch), expected);
  EXPECT_EQ(all_.deliver(DeliveryKind::kQuery, batch), expected);
  EXPECT_EQ(all_.decide(in_pieces(all_.write("?execute"), kPieceBytesLeast)).back(), expected[1]);
  EXPECT_TRUE(all_.have_one_state());
}

TEST_P(ThrowingReadTest, FailsIfItsFootprintOrItsRouteThrows) {
  const Answers answers = all_.decide({all_.read("?footprint"), all_.read("?route"),
                                       all_.read("*name_of_command"), all_.write("+")});
  EXPECT_EQ(answers[0].status, kMalformed);
  EXPECT_EQ(answers[1].status, kFailed);
  EXPECT_EQ(answers[2], ok("0"));
  EXPECT_EQ(answers[3], ok("1"));
  EXPECT_TRUE(all_.have_one_state());
}

TEST(CallGuard, AReadFailsInEachFunctionThatOnlySeveralWorkersCall) {
  for (const char* body : {"*list_classes", "*guess_route", "*divides", "/execute", "/merge"}) {
    GuardedReplicas all({.workers = 3, .is_upgraded = true});
    const Answers answers = all.decide({all.read(body), all.read("/")});
    EXPECT_EQ(answers[0].status, kFailed) << body;
    EXPECT_NE(answers[0].bytes, "") << body;
    EXPECT_EQ(answers[1], ok("0")) << body;
  }
}

TEST(CallGuard, AReadWhoseInverseThrowsHasNone) {
  const auto service = guard_service(std::make_unique<Tally>(), "tally", {});
  const Bytes body = to_bytes("?make_inverse");
  std::vector<std::byte> inverse(3);
  EXPECT_FALSE(service->owned()->make_inverse(0, {nullptr, body}, inverse));
  EXPECT_EQ(inverse.size(), 3U);
}

TEST(CallGuard, AnswersAsSkipDoesAtOlderFeatureLevels) {
  GuardedReplicas all({});
  EXPECT_EQ(all.decide({all.read("?execute"), all.write("?execute")}),
            (Answers{{kRefused, "it threw: no execute"}, {kRefused, ""}}));
}

TEST(CallGuard, AnEntryOfSkipStillRefusesTheWriteAndTheReadsBeforeIt) {
  const std::string name = std::to_string(GuardedReplicas({}).session) + ":1";
  GuardedReplicas all({}, {name});
  EXPECT_EQ(all.decide({all.read("?abort"), all.write("+"), all.read("?"), all.write("+")}),
            (Answers{{kRefused, ""}, {kRefused, ""}, ok("0"), ok("1")}));
}

TEST(CallGuard, AReplicaDoesNotReplayReadsButAnswersAQueryForThem) {
  GuardedReplicas all({});
  EXPECT_EQ(all.decide({all.write("+")}, true)[0], ok("1"));
  EXPECT_EQ(all.decide({all.read("?abort"), all.write("+")}, true)[0].status, kOutcomeUnknown);
  const std::vector<TestCommand> batch{all.write("+"), all.read("?")};
  all.decide(batch, true);
  EXPECT_EQ(all.deliver(DeliveryKind::kQuery, batch), (Answers{ok("3"), ok("3")}));
}

TEST(CallGuard, AStateMachineSavesUnderNoVersionAfterAReadHasThrown) {
  struct Versioned final : StateMachine {
    Reply execute(std::string_view command) override { return std::string(1, command.at(1)); }
    bool reads_only(std::string_view /*command*/) const override { return true; }
    void save(StateWriter& out) const override { out.put(service_version()); }
    void load(StateReader& /*in*/) override {}
  };
  const auto service = guard_service(
      make_service("versioned", 1, [] { return std::make_unique<Versioned>(); }), "versioned", {});
  std::array<ContentHash, 1> before;
  service->recompute_hashes(before);
  EXPECT_EQ(ServiceHarness().run(*service, "?").status, kFailed);
  std::array<ContentHash, 1> after;
  service->recompute_hashes(after);
  EXPECT_EQ(after, before);
}

/// Runs the batch that `make` returns, with the signal handler of annulus::main().
template <typename Make>
void crash_on(Make make, bool is_built_in = false) {
  (void)std::signal(SIGABRT, report_running_command);
  GuardedReplicas all({.is_upgraded = true}, {}, is_built_in);
  all.decide(make(all));
}

TEST(CallGuardDeathTest, NoReadLeadsToAdviceOfASkip) {
  // The pattern reaches to the end of the output, which leaves no room for more advice.
  // Under emulation, qemu-user adds a line about the signal.
  const std::string to_the_end = "[^\n[]*\n(qemu: [^\n]*\n)?$";
  const std::string on_read = "on a read, [^\n]*\n  A read changes nothing" + to_the_end;
  const auto beside_write = [](GuardedReplicas& all) {
    return std::vector{all.write("+"), all.read("?abort")};
  };
  const auto in_group = [](GuardedReplicas& all) {
    return std::vector{all.read_group({"?abort"})};
  };
  const auto throwing = [](GuardedReplicas& all) { return std::vector{all.read("?execute")}; };
  EXPECT_DEATH(crash_on(beside_write), on_read);
  EXPECT_DEATH(crash_on(in_group), on_read);
  EXPECT_DEATH(crash_on(throwing, true), on_read);
  EXPECT_DEATH(crash_on(beside_write, true), "on a write, [^\n]*\n  A read beside it" + to_the_end);
}

TEST(CallGuardDeathTest, WhatAllReplicasExecuteAndCannotFailIsNamedForSkip) {
  for (const char* body : {"+execute", "+route", "?memory"}) {
    const auto make = [body](GuardedReplicas& all) {
      return std::vector{all.read("?"), all.write(body)};
    };
    EXPECT_DEATH(crash_on(make), "skip = \\[\"[0-9]+:1\"\\]") << body;
  }
}

}  // namespace
}  // namespace annulus::tools
