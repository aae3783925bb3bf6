// A service that ends its process says on which command; passed over, that command is refused, and
// nothing else changes.
#include "node/assembly/guards/guarded_service.h"

#include <gtest/gtest.h>

#include <array>
#include <csignal>

#include "node/assembly/guards/running_call.h"
#include "services/btree/btree.h"
#include "services/btree/btree_command_stream.h"
#include "statemachine/class_storage.h"
#include "statemachine/owned_service.h"
#include "statemachine/service_harness.h"
#include "statemachine/storage_check.h"
#include "tests/support/fragile_service.h"
#include "tests/support/tally_service.h"

namespace annulus::tools {
namespace {

using statemachine::Command;
using statemachine::CommandHeader;
using statemachine::CommandStatus;
using statemachine::Replies;

/// Commands 81:1, 81:2 and so on with such bodies, executed by a guarded service.
std::vector<CommandStatus> execute(const std::vector<std::byte>& bodies,
                                   const std::vector<std::string>& skip = {}) {
  const auto service = guard_service(std::make_unique<FragileService>(1), "fragile", skip);
  std::vector<CommandHeader> headers(bodies.size());
  std::vector<Command> commands;
  for (std::size_t i = 0; i < bodies.size(); ++i) {
    headers[i].session = 81;
    headers[i].sequence = i + 1;
    commands.push_back({&headers[i], {&bodies[i], 1}});
  }
  std::vector<std::byte> memory(4'096);
  std::array<Replies::Entry, 8> entries{};
  Replies replies(memory, entries, statemachine::kReplyBytesLeast);
  service->execute(commands, replies);
  std::vector<CommandStatus> statuses;
  for (const Replies::Entry& entry : replies.entries()) statuses.push_back(entry.status);
  return statuses;
}

TEST(GuardedServiceDeathTest, SaysWhichCommandEndedTheProcess) {
  EXPECT_DEATH(execute({FragileService::kGood, FragileService::kGood, FragileService::kThrows}),
               "'fragile' ended this process \\(it threw: .*\\) on command 81:3, 1 "
               "bytes: 01");
  EXPECT_DEATH((std::signal(SIGABRT, report_running_command),
                execute({FragileService::kGood, FragileService::kAborts})),
               "\\(abort\\) on command 81:2, .*skip = "
               "\\[\"81:2\"\\]");
}

/// Has no state, and throws while it prepares to undo a command.
class ThrowingInverse : public statemachine::OwnedService {
 public:
  const char* name() const override { return "fragile"; }
  void footprint(std::span<const std::byte>, statemachine::Footprint&) const override {}
  void execute(std::span<const Command>, Replies&) override {}
  statemachine::SegmentStore& segments() override { return segments_; }
  Status on_segments_installed() override { return {}; }
  std::uint32_t key_classes() const override { return 1; }
  void hashes(std::span<statemachine::ContentHash>) const override {}
  void recompute_hashes(std::span<statemachine::ContentHash>) const override {}
  void route(std::span<const Command>, std::span<statemachine::Route>) const override {}
  void set_owners(std::uint32_t) override {}
  void execute_owned(std::uint32_t, std::span<const Command>, Replies&) override {}
  std::uint64_t room() const override { return 0; }
  bool make_inverse(std::uint32_t, const Command&, std::vector<std::byte>&) override {
    return std::string().at(1) == 0;
  }

 private:
  statemachine::SegmentStore segments_{1, 4'096, 1};
};

TEST(GuardedServiceDeathTest, NamesAndSkipsACommandWhoseInverseCrashes) {
  const auto make_inverse = [](const std::vector<std::string>& skip) {
    CommandHeader header{};
    header.session = 81;
    header.sequence = 5;
    std::vector<std::byte> inverse;
    return guard_service(std::make_unique<ThrowingInverse>(), "fragile", skip)
        ->owned()
        ->make_inverse(0, {&header, {}}, inverse);
  };
  EXPECT_DEATH(make_inverse({}), "ended this process \\(it threw: .*\\) on command 81:5");
  EXPECT_FALSE(make_inverse({"81:5"}));
}

/// Throws in every call of its ClassStorage.
class ThrowingStorage final : public ThrowingInverse, public statemachine::ClassStorage {
 public:
  ClassStorage* class_storage() override { return this; }
  statemachine::ClassSummary summarize(std::uint32_t, std::vector<std::byte>*) const override {
    return {.weight = fail()};
  }
  Status load_class(std::uint32_t, std::uint32_t, std::span<const statemachine::SegmentId>,
                    std::span<const std::byte>) override {
    fail();
    return {};
  }
  void record_effects(std::uint32_t, const Command&, CommandStatus, const statemachine::KeyClasses&,
                      statemachine::EffectSink&) override {
    fail();
  }
  bool apply_effect(std::uint32_t, std::uint32_t, std::span<const std::byte>) override {
    return fail();
  }
  bool free_some(std::uint32_t /*key_class*/) override { return fail(); }
  std::uint64_t unfreed_bytes() const override { return 7; }

 private:
  static bool fail() { return std::string().at(1) == 0; }
};

TEST(GuardedServiceDeathTest, NamesTheStorageCallThatCrashes) {
  struct Sink final : statemachine::EffectSink {
    std::span<std::byte> add(std::uint32_t, std::uint32_t) override { return {}; }
  } sink;
  const auto service = guard_service(std::make_unique<ThrowingStorage>(), "fragile", {"81:6"});
  statemachine::ClassStorage& storage = *service->owned()->class_storage();
  EXPECT_DEATH(storage.summarize(3, nullptr), "it threw: .* in summarize\\(\\) of key class 3");
  EXPECT_DEATH((void)storage.load_class(0, 4, {}, {}), "in load_class\\(\\) of key class 4");
  EXPECT_DEATH(storage.apply_effect(0, 5, {}), "in apply_effect\\(\\) of key class 5");
  EXPECT_DEATH(storage.free_some(6), "in free_some\\(\\) of key class 6");
  EXPECT_EQ(service->owned()->unfreed_bytes(), 7U);
  CommandHeader header{};
  header.session = 81;
  header.sequence = 5;
  EXPECT_DEATH(storage.record_effects(0, {&header, {}}, CommandStatus::kOk, {}, sink),
               "on command 81:5");
  header.sequence = 6;  // This command is skipped, so the service does not see it.
  storage.record_effects(0, {&header, {}}, CommandStatus::kRefused, {}, sink);
}

TEST(GuardedService, HasAClassStorageExactlyIfItsServiceHas) {
  namespace btree = statemachine::btree;
  const auto plain = guard_service(std::make_unique<ThrowingInverse>(), "fragile", {});
  EXPECT_EQ(plain->owned()->class_storage(), nullptr);
  const auto make = [] {
    const btree::BtreeOptions options{.limit_bytes = 1u << 20};
    return guard_service(std::make_unique<btree::BtreeService>(options), "btree", {});
  };
  std::vector<std::string> bodies = btree::Stream(1).next(300);
  bodies[200] = btree::body_of({.op = btree::BtreeOp::kClear});
  EXPECT_EQ(statemachine::storage_fault(make, bodies, {.loads = 1}), "");
}

TEST(GuardedService, RefusesWhatIsToBePassedOver) {
  using enum CommandStatus;
  EXPECT_EQ(execute({FragileService::kGood, FragileService::kThrows, FragileService::kGood,
                     FragileService::kAborts},
                    {"81:2", "81:4"}),
            (std::vector{kOk, kRefused, kOk, kRefused}));
  EXPECT_EQ(execute({FragileService::kAborts, FragileService::kGood}, {"81:1"}),
            (std::vector{kRefused, kOk}));
}

TEST(GuardedService, HasNoStateCopiedThatWouldLackSomething) {
  using Fault = TallyService::Fault;
  const auto copy = [](Fault fault) {
    const auto make = [fault] { return std::make_unique<TallyService>(fault); };
    const auto service = guard_service(make(), "tally", {}, make);
    statemachine::ServiceHarness().run(*service, "once");
    EXPECT_TRUE(service->prepare_segments(1));
    const Status first = service->before_segments_copied();
    EXPECT_EQ(first.ok(), service->before_segments_copied().ok()) << "the next copy is no better";
    return first.ok() ? "" : first.error().message;
  };
  EXPECT_EQ(copy(Fault::kNone), "");
  EXPECT_NE(copy(Fault::kBeside).find("'tally' would lose state"), std::string::npos);
  EXPECT_NE(copy(Fault::kNoUsedBytes).find("segments are empty"), std::string::npos);
}

TEST(GuardedService, NamesCommandsWithoutASessionByTheirBytes) {
  const std::byte body{7};
  const std::string name = command_name({nullptr, {&body, 1}});
  EXPECT_EQ(name.size(), 21u);
  EXPECT_TRUE(check_command_name(name).ok());
  for (const char* wrong : {"", "81", "81:", ":17", "81:x", "body:12", "body:"}) {
    EXPECT_FALSE(check_command_name(wrong).ok()) << wrong;
  }
}

}  // namespace
}  // namespace annulus::tools
