// Replicas that enforce settings on clients that have not heard of them.
#include "statemachine/execution/sequencer/settings_enforcer.h"

#include "services/redis/notifications/events.h"
#include "services/redis/pubsub/pubsub_protocol.h"
#include "tests/support/engine_fixture.h"
#include "tests/support/redis_body.h"

namespace annulus::statemachine {
namespace {

namespace redis = kv::redis;

constexpr std::uint16_t kRevoked = 9;
constexpr std::uint16_t kValid = 10;

class SettingsEnforcerTest : public EachSetupFixture {
 protected:
  SettingsEnforcerTest() : EachSetupFixture({.speculate = Speculate::kEverything}) {}

  void upgrade(std::uint16_t level = first_level_with(&Rules::enforces_settings)) {
    ++instance_;
    for (Replica* replica : {&first_, &second_}) {
      replica->push_upgrade(consensus::Versions::at_level(level), instance_);
    }
  }
  TestCommand write(Bytes body, std::uint8_t service = kKv) {
    return {session_, ++writes_, std::move(body), service};
  }
  TestCommand page(std::uint64_t version, std::string_view letters = "", bool revokes = true) {
    SettingsPage page{
        .service = kKv, .outputs = redis::parse_events(letters).value_or(0), .version = version};
    if (revokes) page.revoked[kRevoked / 8] = 1U << kRevoked % 8;
    return write(system_body(page), kSystemService);
  }
  static TestCommand under(std::uint16_t grant, TestCommand command) {
    command.sequence = with_grant(command.sequence, grant);
    command.acked_below = with_grant(command.acked_below, grant);
    return command;
  }
  TestCommand add_one() { return increment(++writes_, "n"); }

  void subscribe() {
    const redis::HubRequest request{0, redis::HubAction::kJoin, 64U << 20U, 1, 0};
    const redis::HubSubscription subscription{redis::ChannelKind::kPattern, 1};
    decide({write(redis_body({redis::kHubUpdateCommand, redis::wire_text(request),
                              std::string(redis::wire_text(subscription)).append("*")}))});
  }
  /// Lists the events so far, each as its key and its name.
  std::string events() {
    const redis::HubRequest request{.member = 1};
    const Bytes body = redis_body({redis::kHubReadCommand, redis::wire_text(request)});
    const std::string reply = answer_to({0, 1, body, kKv, kReadOnly}).bytes;
    std::string_view rest =
        std::string_view(reply).substr(reply.find('\n') + 1 + sizeof(redis::HubReading));
    std::string shown;
    redis::HubMessage message{};
    for (redis::HubRecord record{}; take_wire(rest, record) && take_wire(rest, message);) {
      const std::string_view text = rest.substr(0, record.bytes - sizeof message);
      shown.append(text.substr(text.find(':') + 1)).append(" ");
      rest.remove_prefix(text.size());
    }
    return shown;
  }

  std::uint64_t writes_ = 0;
};
INSTANTIATE_FOR_EACH_SETUP(SettingsEnforcerTest);

TEST_P(SettingsEnforcerTest, APageNeedsItsLevelAndAValidNumber) {
  upgrade(first_level_with(&Rules::enforces_settings) - 1);
  EXPECT_EQ(status_of(page(1)), CommandStatus::kMalformed);
  upgrade();
  TestCommand beyond = page(1);
  beyond.body[offsetof(SettingsPage, number)] = std::byte{SettingsPage::kPagesMax};
  EXPECT_EQ(status_of(beyond), CommandStatus::kMalformed);
  writes_ = 0;
  EXPECT_EQ(status_of(page(1)), CommandStatus::kOk);
}

TEST_P(SettingsEnforcerTest, OnlyTheCommandsOfARevokedGrantAreRefused) {
  upgrade();
  const TestCommand early = under(kRevoked, add_one());
  decide({early});
  decide({page(2)});
  const std::uint64_t value = decide({under(kRevoked, add_one()), under(kValid, add_one()),
                                      under(kRevoked, read("n")), add_one()});
  EXPECT_EQ(first_.answer(value, 0).status, kGrantRevoked);
  EXPECT_EQ(first_.answer(value, 1).status, CommandStatus::kOk);
  EXPECT_EQ(first_.answer(value, 2).status, kGrantRevoked);
  EXPECT_EQ(status_of(early), CommandStatus::kOk) << "It was executed, so it keeps its answer.";
  EXPECT_EQ(answer_to(under(kValid, read("n"))).bytes, "3");
  expect_same_state();
}

TEST_P(SettingsEnforcerTest, AReadOutsideTheOrderIsRefused) {
  upgrade();
  decide({page(1)});
  deliver(first_, DeliveryKind::kRead, {under(kRevoked, {0, 0, read("n").body, kKv, kReadOnly})},
          900);
  EXPECT_EQ(first_.answer(900).status, kGrantRevoked);
}

TEST_P(SettingsEnforcerTest, ARevokedWriteIsNotExecutedBeforeItsDecision) {
  upgrade();
  decide({page(1)});
  const Bytes bytes = batch({under(kRevoked, add_one())}, sequence_ + 1);
  first_.push(bytes, value_id(sequence_ + 1), instance_ + 1, DeliveryKind::kProposed);
  first_.poll();
  EXPECT_EQ(first_.answer(decide_bytes(bytes)).status, kGrantRevoked);
  expect_same_state();
}

TEST_P(SettingsEnforcerTest, AnOlderPageChangesNothing) {
  upgrade();
  decide({page(2), page(1, "", false)});
  EXPECT_EQ(status_of(under(kRevoked, add_one())), kGrantRevoked);
  decide({page(3, "", false)});
  EXPECT_EQ(status_of(under(kRevoked, add_one())), CommandStatus::kOk);
}

TEST_P(SettingsEnforcerTest, ACopyOfTheStateHasThePages) {
  upgrade();
  decide({page(1)});
  Replica copy(2, options_);
  ASSERT_TRUE(copy.take_state_of(first_));
  expect_same_state(first_, copy);
  copy.push(batch({under(kRevoked, add_one())}, 900, 2), value_id(900), instance_ + 1);
  copy.poll();
  EXPECT_EQ(copy.answer(900).status, kGrantRevoked);
}

TEST_P(SettingsEnforcerTest, EveryKindOfWriteHasTheEventsOfThePage) {
  upgrade();
  subscribe();
  decide({page(1, "KA")});
  decide({put(++writes_, "a:", "1"), write(redis_body({"rpush", "b:", "v"}))});
  decide({write(atomic_body({{kKv, kv_body(kv::KvOp::kRemove, "b:")}}), kSystemService)});
  decide(in_pieces(put(++writes_, "c:", std::string(2'000, 'v')), 512));
  decide({write(kv_items(kv::KvOp::kMove, {"a:", "d:"})),
          write(kv_body(kv::KvOp::kAddDecimal, "d:", "1.5"))});
  EXPECT_EQ(events(), "a:set b:rpush b:del c:set a:rename_from d:rename_to d:incrbyfloat ");
  expect_same_state();
}

TEST_P(SettingsEnforcerTest, AWriteThatWasRightIsCorrectedAfterAChangeOfThePage) {
  upgrade();
  subscribe();
  decide({page(1)});
  decide({put(++writes_, "a:", "1"), write(redis_body({"rpush", "b:", "v"}))});
  decide({page(2, "KA")});
  decide({put(++writes_, "c:", "1"), write(redis_body({"rpush", "d:", "v"}))});
  EXPECT_EQ(events(), "c:set d:rpush ");
  expect_same_state();
}

TEST_P(SettingsEnforcerTest, AWriteIsCorrectedAlthoughOneWithItsStartWasRight) {
  upgrade();
  decide({page(1, "KA")});
  subscribe();  // The proxies' own commands have no events.
  decide({write(redis_body({"rpush", "b:", "v"}))});
  EXPECT_EQ(events(), "b:rpush ");
  expect_same_state();
}

TEST_P(SettingsEnforcerTest, AWriteHasNoEventThatThePageLacks) {
  upgrade();
  subscribe();
  decide({page(1, "Kl")});
  const redis::EventMask all =
      redis::effective_events(*redis::parse_events("KA")) | redis::kAsOutputs;
  TestCommand native = put(++writes_, "a:", "1");
  redis::set_native_events(native.body, all);
  TestCommand added = write(redis_body({"sadd", "b:", "v"}));
  redis::set_events(*reinterpret_cast<redis::BodyHead*>(added.body.data()), all);
  decide({native, added, write(redis_body({"rpush", "c:", "v"}))});
  EXPECT_EQ(events(), "c:rpush ");
}

}  // namespace
}  // namespace annulus::statemachine
