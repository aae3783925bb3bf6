#include "services/entity/entity_engine.h"

#include <gtest/gtest.h>

#include <cstring>
#include <deque>
#include <functional>
#include <map>
#include <random>
#include <set>
#include <sstream>

#include "services/entity/entity_command.h"
#include "services/entity/entity_counters.h"
#include "services/entity/entity_protocol.h"
#include "services/entity/invocation.h"
#include "services/kv/combinations/shared_combinations.h"
#include "services/kv/kv_bodies.h"
#include "statemachine/batch/router.h"
#include "statemachine/batch/timer_flags.h"
#include "statemachine/conditional_group.h"
#include "statemachine/entity_service.h"
#include "statemachine/execution/memory_limit.h"
#include "statemachine/execution/sequencer/memory_budget.h"
#include "statemachine/owned_harness.h"
#include "statemachine/storage_check.h"

namespace annulus::statemachine::entity {
namespace {

using enum CommandStatus;
using namespace std::string_literals;
using Context = EntityService::Context;
using Texts = std::vector<std::string>;

/// A command is its entities, a colon, and steps of a word and a number: "a b: put 1 to 1 emit 2".
/// Before the colon, "?" makes it a read, and "+" allows it more growth.
class Scripted final : public EntityService {
 public:
  // Timers with these ids misbehave, or set themselves again.
  static constexpr std::uint64_t kThrows = 7;
  static constexpr std::uint64_t kRepeats = 8;
  static constexpr std::uint64_t kTrespasses = 9;
  static constexpr std::uint64_t kDeletes = 13;

  std::function<void(Context&)> custom;  // The step "custom" calls this.

  Target target(std::string_view command) const override {
    if (command.find(':') == std::string_view::npos) throw std::runtime_error("no colon");
    std::istringstream words{std::string(command.substr(0, command.find_first_of(":?+")))};
    std::string name;
    words >> name;
    Target all =
        command.find('?') == std::string_view::npos ? Target::write(name) : Target::read(name);
    while (words >> name) all.add(name);
    return all.allow_growth(command.find('+') == std::string_view::npos ? 0 : 100'000);
  }
  Reply execute(Context& first, std::string_view command) const override {
    std::istringstream words{std::string(command.substr(command.find(':') + 1))};
    Context* c = &first;
    std::string reply;
    std::string step;
    for (std::uint32_t n = 0; words >> step >> n;) {
      auto map = c->map<std::uint32_t, std::string>("m");
      if (step == "to") c = &c->other(std::string(1, static_cast<char>('a' + n)));
      if (step == "put") map.put(n, std::string(n, 'v'));
      if (step == "erase") map.erase(n);
      if (step == "clear") map.clear();
      if (step == "delete") c->erase_entity();
      if (step == "map") c->map<int, std::string>(std::to_string(n)).put(0, std::string(n, 'm'));
      if (step == "last" && !map.empty()) reply += std::to_string(map.rbegin()->first);
      if (step == "size") reply += std::to_string(map.size());
      if (step == "id") reply += std::to_string(c->next_id());
      if (step == "random") reply += std::to_string(c->random());
      if (step == "version") reply += std::to_string(c->version());
      if (step == "timer") c->set_timer(n, c->now() + std::chrono::milliseconds(n % 100));
      if (step == "cancel") reply += c->cancel_timer(n) ? "yes" : "no";
      if (step == "emit") c->emit(std::string(n, 'e'));
      if (step == "keep") c->keep_events(n);
      if (step == "stay") c->keep_changes();
      if (step == "count") c->count("steps", n);
      if (step == "reply") reply.append(n, 'r');
      if (step == "custom") custom(*c);
      if (step == "throw") throw std::runtime_error("thrown");
      if (step == "status") return static_cast<CommandStatus>(n);
    }
    return reply;
  }
  /// From id 10,000 on, a timer stores as many bytes as its id has beyond that.
  void on_timer(Context& c, std::uint64_t id) const override {
    c.emit(std::to_string(id));
    if (id == kDeletes) c.erase_entity();
    if (id == kThrows) throw std::runtime_error("late");
    if (id == kRepeats) c.set_timer(id, c.now());
    if (id == kTrespasses) c.other("b");
    if (id >= 10'000) c.map<std::uint64_t, std::string>("t").put(id, std::string(id - 10'000, 't'));
  }
};

std::uint32_t class_of_entity(std::string_view name) { return kv::class_of(entity_hash(name)); }

class EntityTest : public testing::Test, public HintSink {
 protected:
  EntityTest() { tick(1'000); }

  std::unique_ptr<OwnedService> make(std::uint64_t memory = 16U << 20U) {
    return make_entity_engine("scripted", 1, service_, memory);
  }
  void raise(std::uint64_t topic) override { hints_.push_back(topic); }
  Answer run(const std::string& body, std::uint8_t flags = 0) {
    Replies::Entry entry{};
    Replies replies(memory_, {&entry, 1}, static_cast<std::uint32_t>(memory_.size()));
    replies.set_versions(level_, version_);
    replies.set_origin(instance_, nullptr);
    replies.set_hints(this);
    CommandHeader header{};
    header.flags = flags;
    header.session = session_;
    const Command command{&header, kv::bytes(body)};
    engine_->execute({&command, 1}, replies);
    return {entry.status, kv::text(replies.bytes(entry))};
  }
  std::vector<std::byte> speculate(const std::string& body) {
    std::vector<std::byte> inverse;
    EXPECT_TRUE(engine_->make_inverse(0, {nullptr, kv::bytes(body)}, inverse));
    run(body);
    return inverse;
  }
  TimerStatus tick(std::uint64_t ms, std::uint8_t flags = kPlainTick) {
    return decode_timer_status(run(tick_request(ms), flags).bytes).value();
  }
  Answer run_timers() { return run(run_timers_request(class_of_entity("a"))); }
  Texts events(EventCursor from = {}, std::uint32_t count = 1'000) {
    const Answer answer = run(read_events_request("a", from, count));
    const EventPage page = decode_events(answer.bytes).value();
    cursor_ = page.next;
    Texts all;
    for (const EventPage::Event& event : page.events) all.emplace_back(event.bytes);
    return all;
  }
  static std::string consumer_request(const std::string& consumer, EventCursor cursor,
                                      const std::string& entity = "a",
                                      RequestKind kind = RequestKind::kAcknowledge) {
    std::string body;
    write_request(body, kind, cursor, static_cast<std::uint32_t>(consumer.size()), consumer,
                  entity);
    return body;
  }
  /// Returns the number of the consumer's next event.
  std::uint64_t acknowledge(const std::string& consumer, EventCursor cursor) {
    return decode_events(run(consumer_request(consumer, cursor)).bytes).value().next.next;
  }
  std::uint64_t lag_of(const std::string& consumer, int ticks = 8) {
    for (int i = 0; i < ticks; ++i) tick(1'000);
    std::map<std::string, std::uint64_t, std::less<>> lags;
    engine_->entity_counters()->consumer_lags().update(lags);
    return lags[consumer];
  }
  std::uint64_t counter(const std::string& name) const {
    const auto totals = engine_->entity_counters()->totals();
    return std::map<std::string, std::uint64_t>(totals.begin(), totals.end())[name];
  }
  static std::vector<ContentHash> hashes(const Service& service) {
    std::vector<ContentHash> all(service.key_classes());
    service.recompute_hashes(all);
    return all;
  }
  /// The command must fail with this status and text, and change nothing.
  void expect_error(const std::string& body, CommandStatus status, const std::string& text) {
    SCOPED_TRACE(body.substr(0, 60));
    const auto before = std::pair(hashes(*engine_), engine_->room());
    const Answer answer = run(body);
    EXPECT_STREQ(to_string(answer.status), to_string(status));
    EXPECT_NE(answer.bytes.find(text), std::string::npos) << answer.bytes;
    EXPECT_TRUE(before == std::pair(hashes(*engine_), engine_->room()));
  }
  void make_full() { engine_->memory_limit()->set_limit(engine_->memory_limit()->used_bytes()); }

  std::shared_ptr<Scripted> service_ = std::make_shared<Scripted>();
  std::unique_ptr<OwnedService> engine_ = make();
  std::vector<std::byte> memory_ = std::vector<std::byte>(65'536);
  std::vector<std::uint64_t> hints_;
  EventCursor cursor_;
  std::uint64_t instance_ = 1;
  std::uint64_t session_ = 0;
  std::uint16_t version_ = 1;
  std::uint16_t level_ = consensus::kNewestLevel;
};

TEST_F(EntityTest, ARefusalMayKeepItsChanges) {
  std::uint32_t size = 0;
  for (const CommandStatus status : {kRefused, kNotFound, kMalformed, kWrongType}) {
    const std::string put = "put " + std::to_string(++size);
    const std::string end = " status " + std::to_string(static_cast<int>(status));
    EXPECT_EQ(run("a b: " + put + " stay 0 emit 1 count 1 to 1 " + put + end).status, status);
    EXPECT_EQ(run("a b?: size 0 to 1 size 0").bytes, std::to_string(size) + std::to_string(size));
  }
  EXPECT_EQ(events().size(), size);
  EXPECT_EQ(counter("steps"), size);
  expect_error("a: put 9 status 2", kRefused, "");
  const auto before = hashes(*engine_);
  engine_->apply_inverse(0, speculate("a: stay 0 put 9 status 2"));
  EXPECT_EQ(hashes(*engine_), before);
}

TEST_F(EntityTest, AFailureKeepsNoChanges) {
  expect_error("a: stay 0 put 1 throw 0", kFailed, "thrown");
  expect_error("a: stay 0 put 1 status 12", kFailed, "");
  expect_error("a: stay 0 put 9000 status 2", kTooLarge, "it adds more than");
  expect_error("a?: stay 0 status 2", kFailed, "keep_changes()");
  level_ = 6;
  expect_error("a: put 1 stay 0 status 2", kFailed, "keep_changes() needs feature level 7");
  level_ = consensus::kNewestLevel;
  make_full();
  expect_error("a: stay 0 put 100 status 2", kNoSpace, "full");
}

TEST_F(EntityTest, EventsStayUntilEveryConsumerHasAcknowledgedThem) {
  run("a: keep 1 emit 1 emit 2");
  EXPECT_EQ(acknowledge("slow", kOldestEvent), 2U);
  EXPECT_EQ(acknowledge("late", kNewEvents), 3U);
  run("a: keep 0 emit 3 emit 4 emit 5");
  EXPECT_EQ(acknowledge("late", kNewEvents), 3U);
  EXPECT_EQ(lag_of("slow"), 4U);
  EXPECT_EQ(events(kOldestEvent, 2), (Texts{"ee", "eee"}));
  const EventCursor fourth = cursor_;
  EXPECT_EQ(acknowledge("slow", fourth), 4U);
  EXPECT_EQ(events(kOldestEvent).size(), 3U);
  EXPECT_EQ(acknowledge("late", cursor_), 6U);
  EXPECT_EQ(acknowledge("late", fourth), 6U);
  EXPECT_EQ(events(kOldestEvent).size(), 2U);
  EXPECT_EQ(lag_of("slow"), 2U);
  EXPECT_EQ(run(consumer_request("slow", {0, 0}, "a", RequestKind::kRemoveConsumer)).status, kOk);
  EXPECT_EQ(events(kOldestEvent).size(), 0U);
  EXPECT_EQ(lag_of("slow"), 0U);
}

TEST_F(EntityTest, ARefusalByTheEngineKeepsNoChangesWhateverItsStatus) {
  EntityCounters counters;
  Invocation invocation(counters);
  invocation.keeps_changes = true;
  EXPECT_TRUE(invocation.keeps_changes_after(kRefused));
  invocation.refusal.emplace(kRefused, "by the engine");
  EXPECT_FALSE(invocation.keeps_changes_after(kRefused));
}

TEST_F(EntityTest, AnAcknowledgementRunsNoTimers) {
  run("a: timer 10");
  tick(2'000);
  acknowledge("c", {});
  EXPECT_EQ(events(), Texts{});
  run("a: id 0");
  EXPECT_EQ(events(), Texts{"10"});
}

TEST_F(EntityTest, AConsumerLeavesNothingBehind) {
  const auto empty = hashes(*engine_);
  engine_->apply_inverse(0, speculate(consumer_request("c", {})));
  EXPECT_EQ(hashes(*engine_), empty);
  run(consumer_request("c", {}, ""));
  run(consumer_request("c", {0, 0}, "", RequestKind::kRemoveConsumer));
  EXPECT_EQ(hashes(*engine_), empty);
  acknowledge("c", {});
  run("a: delete 0");
  EXPECT_EQ(hashes(*engine_), empty);
}

TEST_F(EntityTest, AnAcknowledgementFreesAFullService) {
  acknowledge("c", {});
  run("a: keep 0 emit 3000 emit 3000");
  make_full();
  expect_error("a: emit 2000", kNoSpace, "full");
  events();
  EXPECT_EQ(acknowledge("c", cursor_), 3U);
  EXPECT_EQ(run("a: emit 2000").status, kOk);
}

TEST_F(EntityTest, TheLagsOfManyEntitiesInOneClassAddUp) {
  for (int i = 0; i < 40; ++i) {
    const std::string name = "{tag}" + std::to_string(i);
    run(consumer_request("c", {}, name));
    run(name + ": emit 1 emit 1");
  }
  EXPECT_EQ(lag_of("c", 3 * 8), 80U);
}

TEST_F(EntityTest, WrongRequestsOfConsumersChangeNothing) {
  run("a: keep 1 emit 1 emit 1");
  expect_error(consumer_request("c", {}), kNotFound, "no longer kept");
  expect_error(consumer_request("c", {3, 1}), kRefused, "from another entity");
  expect_error(consumer_request("c", {9, 0}), kRefused, "from another entity");
  for (const std::string& name : {""s, "a b"s, std::string(65, 'c')}) {
    expect_error(consumer_request(name, kNewEvents), kMalformed, "reserved");
  }
  expect_error(consumer_request("long", kNewEvents).substr(0, 30), kMalformed, "reserved");
  level_ = 6;
  expect_error(consumer_request("c", kNewEvents), kMalformed, "reserved");
  level_ = consensus::kNewestLevel;
  for (std::size_t i = 0; i < kConsumersMax; ++i) acknowledge(std::to_string(i), kNewEvents);
  expect_error(consumer_request("c", kNewEvents), kTooLarge, "64 consumers");
}

TEST_F(EntityTest, EntitiesThatASplitCouldSeparateAreRecorded) {
  CombinationObserver& observer = *engine_->combination_observer();
  const auto recorded = [&] {
    return kv::CombinationRecord::decode(observer.save())->uses().size();
  };
  const Texts bodies{"c: put 1", "d: put 1"};
  const std::vector<AtomicCommand> parts{{1, kv::bytes(bodies[0])}, {1, kv::bytes(bodies[1])}};
  AtomicHead head{};
  observer.on_atomic_group(0, head, parts);
  run("{t}a {t}b: put 1");
  EXPECT_EQ(recorded(), 0U);
  run("a b?: size 0");
  EXPECT_EQ(recorded(), 2U);
  make_conditional(head);
  observer.on_atomic_group(0, head, parts);
  EXPECT_EQ(recorded(), 4U);
}

TEST_F(EntityTest, AMapBehavesLikeStdMap) {
  using Key = std::tuple<std::int8_t, std::string, std::int64_t>;
  using Value = std::vector<std::uint16_t>;
  std::map<Key, Value> model;
  std::mt19937_64 random(1);
  service_->custom = [&](Context& c) {
    auto map = c.map<Key, Value>("typed");
    std::string text(random() % 3, '\0');
    for (char& each : text) each = static_cast<char>(random() % 3 - 1);
    const Key key{static_cast<std::int8_t>(random() % 4 * 64), text,
                  static_cast<std::int64_t>(random() % 5) - 2};
    ASSERT_EQ(map.find(key), model.contains(key) ? std::optional(model[key]) : std::nullopt);
    auto found = map.lower_bound(key);
    auto wanted = model.lower_bound(key);
    for (int i = 0; i < 3 && wanted != model.end(); ++i, ++found, ++wanted) {
      ASSERT_EQ(found->first, wanted->first);
    }
    ASSERT_EQ(found == map.end(), wanted == model.end());
    auto below = map.rbegin_below(key);
    auto before = std::make_reverse_iterator(model.lower_bound(key));
    for (int i = 0; i < 3 && before != model.rend(); ++i, ++below, ++before) {
      ASSERT_EQ(below->first, before->first);
    }
    ASSERT_EQ(below == map.rend(), before == model.rend());
    if (random() % 500 == 0) {
      map.clear();
      model.clear();
    }
    const Value value(random() % 20 == 0 ? 3'000 : random() % 100, 7);
    if (random() % 3 == 0) {
      ASSERT_EQ(map.erase(key), model.erase(key) == 1);
    } else {
      ASSERT_EQ(map.put(key, value), model.insert_or_assign(key, value).second);
    }
  };
  for (int i = 0; i < 2'000 && !HasFailure(); ++i) ASSERT_EQ(run("a: custom 0").status, kOk);
}

TEST_F(EntityTest, TheEntryThatWasReadLastIsNotTakenForAnother) {
  service_->custom = [](Context& c) {
    auto map = c.map<std::string, int>("names");
    for (const char* const key : {"a", "ab", "b"}) map.put(key, 1);
    EXPECT_EQ(map.find("ab"), 1);
    EXPECT_TRUE(map.put("aa", 2));
    EXPECT_EQ(map.find("b"), 1);
    EXPECT_FALSE(map.put("b", 3));
    EXPECT_EQ(map.find("b"), 3);
    map.clear();
    EXPECT_FALSE(map.erase("b"));
  };
  EXPECT_EQ(run("a: custom 0").status, kOk);
}

TEST(EncodedKey, IsStoredAndIsReadOnlyIfItIsWhole) {
  using Key = std::tuple<std::string, std::optional<std::int16_t>, std::string>;
  const Key key{"\0a\0"s, -2, std::string(200, 'k')};
  const std::string bytes(Encoder().key(key));
  EXPECT_EQ(bytes, "\0\1a\0\1\0\0\1\x7f\xfe"s + std::string(200, 'k') + "\0\0"s);
  const std::string longer = bytes + 'x';
  for (std::size_t size = 0; size <= longer.size(); ++size) {
    KeyDecoder decoder(std::string_view(longer).substr(0, size));
    Key decoded;
    decoder.get_key(decoded);
    EXPECT_TRUE(size != bytes.size() || decoded == key);
    EXPECT_EQ(decoder.has_read_exactly_all(), size == bytes.size());
  }
}

TEST_F(EntityTest, AnIteratorSurvivesChanges) {
  run("a: put 1 put 2 put 3 put 5");
  std::vector<std::uint32_t> seen;
  service_->custom = [&](Context& c) {
    auto map = c.map<std::uint32_t, std::string>("m");
    for (const auto& [key, value] : map) {
      map.erase(key);
      map.erase(2);
      if (key == 3) map.put(4, "");
      seen.push_back(key);
    }
  };
  EXPECT_EQ(run("a: custom 0 size 0").bytes, "0");
  EXPECT_EQ(seen, (std::vector<std::uint32_t>{1, 3, 4, 5}));
  EXPECT_EQ(engine_->memory_limit()->used_bytes(), 0U);
}

TEST_F(EntityTest, AReversedLoopSurvivesChanges) {
  run("a: put 0 put 1 put 3 put 4 put 5");
  std::vector<std::uint32_t> seen;
  service_->custom = [&](Context& c) {
    auto map = c.map<std::uint32_t, std::string>("m");
    for (const auto& [key, value] : map.reversed()) {
      if (key == 5) map.erase(4);
      if (key == 3) map.put(2, "");
      if (key == 1) map.clear();
      seen.push_back(key);
    }
  };
  EXPECT_EQ(run("a: custom 0 custom 0 size 0").bytes, "0");
  EXPECT_EQ(seen, (std::vector<std::uint32_t>{5, 3, 2, 1}));
}

TEST_F(EntityTest, AnEntryOutlivesAnIteratorWithoutAName) {
  static_assert(std::ranges::input_range<EntityMap<int, int>>);
  service_->custom = [](Context& c) {
    auto map = c.map<std::uint32_t, std::string>("m");
    const auto& [key, first] = *map.begin();
    const std::string& second = map.upper_bound(key)->second;
    const std::string_view last = (*map.rbegin()).second;
    map.clear();
    EXPECT_EQ((first + second).append(last), std::string(40 + 41 + 42, 'v'));
  };
  EXPECT_EQ(run("a: put 40 put 41 put 42 custom 0").status, kOk);
}

TEST_F(EntityTest, TimesAndOptionalsAreKeysAndValues) {
  using std::chrono::seconds;
  using Key = std::optional<EntityService::Time>;
  using Value = std::pair<seconds, Key>;
  service_->custom = [](Context& c) {
    const std::vector<std::pair<Key, Value>> sorted{{std::nullopt, {seconds(-1), c.now()}},
                                                    {c.now() - seconds(9), {}},
                                                    {c.now(), {seconds(1), std::nullopt}}};
    auto map = c.map<Key, Value>("times");
    for (const auto& [key, value] : sorted) map.put(key, value);
    EXPECT_TRUE(std::ranges::equal(map, sorted));
  };
  EXPECT_EQ(run("a: custom 0").status, kOk);
}

TEST_F(EntityTest, PaddingIsZeroedFromLevel6On) {
  const auto state_with = [this](int padding) {
    service_->custom = [padding](Context& c) {
      std::vector<long double> value{1.5L};
      std::memset(reinterpret_cast<char*>(value.data()) + 10, padding,
                  kinds::kPaddingBytes<long double>);
      c.map<int, std::vector<long double>>("many").put(0, value);
      c.map<int, long double>("one").put(0, value[0]);
      EXPECT_EQ((c.map<int, long double>("one").find(0)), 1.5L);
    };
    run("a: custom 0");
    return hashes(*engine_);
  };
  level_ = 5;
  EXPECT_EQ(state_with(1) == state_with(2), kinds::kPaddingBytes<long double> == 0);
  level_ = 6;
  EXPECT_TRUE(state_with(1) == state_with(2));
}

TEST(MapShape, IsStoredAndSoNeverChanges) {
  struct Opaque {
    void save(StateWriter& /*out*/) const {}
  };
  struct Nested : std::vector<Nested> {};
  EXPECT_EQ((map_shape<std::pair<int, CommandStatus>, std::string>()), "i32,u8:[u8]");
  EXPECT_EQ((map_shape<bool, std::map<char, std::array<float, 3>>>()), "bool:[u8,3[f32]]");
  EXPECT_EQ((map_shape<EntityService::Time, std::optional<Opaque>>()),
            "time i64*1s/1000:(struct)?");
  EXPECT_LT((map_shape<int, Nested>().size()), 600U);
}

TEST_F(EntityTest, AMapKeepsItsShapeUntilItIsEmpty) {
  run("a: put 1");
  service_->custom = [](Context& c) { c.map<int, std::string>("m").contains(1); };
  expect_error("a?: custom 0", kFailed, "it holds <u32:[u8]>, and is used as <i32:[u8]>");
  service_->custom = [](Context& c) { c.map<int, std::string>("m").erase(1); };
  expect_error("a: custom 0", kFailed, "has a key");
  service_->custom = [](Context& c) { c.map<std::uint32_t, std::deque<char>>("m").put(1, {}); };
  EXPECT_EQ(run("a: custom 0").status, kOk);
  service_->custom = [](Context& c) { c.map<std::uint32_t, double>("m").put(2, 0); };
  expect_error("a: custom 0", kFailed, "has a value");
  expect_error("a: clear 0 custom 0 put 1", kFailed, "has a value");
  EXPECT_EQ(run("a: erase 1 custom 0").status, kOk);
}

TEST_F(EntityTest, ADeletionLeavesNothingOfAnyLevel) {
  run("a: delete 0");
  level_ = 5;
  run("a {a}x: map 1 map 5000 put 1");
  run("{a}x: put 1 map 1");
  expect_error("a: delete 0", kFailed, "needs feature level 6");
  level_ = 6;
  for (int i = 0; i < 300; ++i) ASSERT_EQ(run("a: map " + std::to_string(i)).status, kOk);
  expect_error("a: delete 0 throw 0", kFailed, "thrown");
  EXPECT_EQ(run("a: put 2 size 0 timer 5 keep 1 delete 0 size 0").bytes, "20");
  EXPECT_EQ(run("{a}x: size 0 delete 0").bytes, "1");
  EXPECT_EQ(engine_->memory_limit()->used_bytes(), 0U);
}

TEST_F(EntityTest, ADeletionFindsTheOldMapsThatARollbackHasRestored) {
  level_ = 5;
  run("a: map 1");
  level_ = 6;
  service_->custom = [](Context& c) { c.map<int, std::string>("1").clear(); };
  const auto cleared = speculate("a: custom 0");
  engine_->apply_inverse(0, speculate("{a}x: delete 0"));
  engine_->apply_inverse(0, cleared);
  expect_error("a {a}x: custom 0 map 1 delete 0 throw 0", kFailed, "thrown");
  run("a: delete 0");
  EXPECT_EQ(engine_->memory_limit()->used_bytes(), 0U);
}

TEST_F(EntityTest, ADeletionFindsAnOldMapThatAFailedCommandHadReplaced) {
  level_ = 5;
  run("a: map 1");
  level_ = 6;
  service_->custom = [](Context& c) {
    auto map = c.map<int, std::string>("1");
    map.clear();
    map.put(0, "");
    c.other("{a}x").erase_entity();
  };
  expect_error("a {a}x: custom 0 throw 0", kFailed, "thrown");
  run("a: delete 0");
  EXPECT_EQ(engine_->memory_limit()->used_bytes(), 0U);
}

TEST_F(EntityTest, AfterADeletionNoIdRepeatsAndOldCursorsAreRefused) {
  run("a: id 0 emit 1 put 100");
  events();
  make_full();
  hints_.clear();
  EXPECT_EQ(run("a: delete 0").status, kOk);
  EXPECT_EQ(hints_, std::vector{event_topic(1, "a")});
  expect_error(read_events_request("a", cursor_, 1), kNotFound, "subscribe again");
  EXPECT_EQ(run("a: id 0 emit 2").bytes, "2");
  expect_error(read_events_request("a", cursor_, 1), kNotFound, "subscribe again");
  EXPECT_EQ(events(kOldestEvent), Texts{"ee"});
}

TEST_F(EntityTest, ATimerCanDeleteItsEntityWithItsOtherTimers) {
  run("a: put 1 timer 13 timer 14");
  tick(2'000);
  EXPECT_EQ(run("a: size 0").bytes, "0");
  EXPECT_EQ(counter("timers"), 1U);
  EXPECT_EQ(tick(3'000).earliest_ms, 0U);
}

TEST_F(EntityTest, AMisusedMapIsExplained) {
  level_ = 5;  // The map gets no shape, so only the sizes of its entries show a mistake.
  run("a: put 1");
  level_ = 6;
  service_->custom = [](Context& c) { c.map<std::uint32_t, int>("m").find(1); };
  expect_error("a: custom 0", kFailed, "map 'm' has a value that was stored with another type");
  service_->custom = [](Context& c) { c.map<std::uint64_t, std::string>("m").begin(); };
  expect_error("a: custom 0", kFailed, "has a key");
  service_->custom = [](Context& c) { *c.map<int, int>("none").begin(); };
  expect_error("a: custom 0", kFailed, "at its end");
}

TEST_F(EntityTest, CommandsOfTheKeyValueStoreDoNotReachTheState) {
  run("a: put 1");
  expect_error(kv::body_of({.op = kv::KvOp::kClear}), kMalformed, "no colon");
}

TEST_F(EntityTest, OnlyNamedEntitiesCanBeUsed) {
  EXPECT_EQ(run("a b a: put 1 to 1 put 1 put 2 size 0 to 0 size 0").bytes, "21");
  expect_error("a: put 5 to 1", kFailed, "entity 'b', which target() did not name");
  service_->custom = [](Context& c) { EXPECT_ANY_THROW(c.other("b")); };
  expect_error("a: custom 0 put 5", kFailed, "did not name");
}

TEST_F(EntityTest, TheEngineIsToldOfEveryEntityOfACommand) {
  const std::string body = "a b: put 1";
  Footprint footprint;
  engine_->footprint(kv::bytes(body), footprint);
  ASSERT_EQ(footprint.accesses().size(), 2U);
  EXPECT_EQ(footprint.accesses()[1].first, entity_hash("b"));
  EXPECT_TRUE(footprint.accesses()[1].write);
  std::vector<std::uint32_t> classes;
  ASSERT_TRUE(engine_->list_classes({nullptr, kv::bytes(body)}, classes));
  EXPECT_EQ(classes, (std::vector{class_of_entity("a"), class_of_entity("b")}));
}

TEST_F(EntityTest, TheNamesOfAnEntityAndItsMapDoNotRunTogether) {
  service_->custom = [](Context& c) { c.map<std::uint32_t, std::string>("xm").put(1, ""); };
  ASSERT_EQ(run("{a}: custom 0").status, kOk);
  EXPECT_EQ(run("{a}x?: size 0").bytes, "0");
}

TEST_F(EntityTest, EachEntityHasItsOwnRandomNumbers) {
  EXPECT_NE(run("a: random 0").bytes, run("{a}x: random 0").bytes);
}

TEST_F(EntityTest, AReadCannotWrite) {
  for (const std::string step :
       {"put", "erase", "id", "timer", "cancel", "emit", "keep", "count", "clear", "delete"}) {
    expect_error("a?: " + step + " 1", kFailed, "only reads");
  }
  EXPECT_EQ(run("a?: random 0").status, kOk);
  EXPECT_EQ(engine_->memory_limit()->used_bytes(), 0U);
  EXPECT_NE(run("a: random 0").bytes, run("a: random 0").bytes);
}

TEST_F(EntityTest, ASplitKeepsWholeEntities) {
  run("a b: put 1 emit 1 timer 5 to 1 put 1 timer 5");
  ASSERT_TRUE(engine_->hold({class_of_entity("a"), class_of_entity("a")}));
  expect_error("a b: put 2", kOtherPartition, "");
  EXPECT_EQ(tick(2'000).due_classes, std::vector{class_of_entity("a")});
  EXPECT_EQ(run("a {a}x: size 0").bytes, "1");
  EXPECT_EQ(events(), (Texts{"e", "5"}));
}

TEST_F(EntityTest, ClientsRouteOrdinaryCommandsAndTheBudgetCoversThem) {
  const std::vector<Service*> services{nullptr, engine_.get()};
  const Router router(services);
  const std::string body = "a: put 1";
  const Route route = router.route({1, kv::bytes(body)});
  EXPECT_TRUE(router.is_declarable(1, route, body.size()));
  EXPECT_FALSE(router.is_declarable(1, router.route({1, kv::bytes("a+: id 1")}), body.size()));
  MemoryBudget budget;
  budget.refresh(services);
  std::uint64_t admitted = 0;
  while (budget.charge({service_bit(1), ordinary_growth(body.size()), false, 1})) ++admitted;
  EXPECT_GT(admitted, 0U);
  EXPECT_LE(admitted * route.growth, engine_->room());
}

TEST_F(EntityTest, WhatIsTooLargeChangesNothing) {
  expect_error("a: put 9000", kTooLarge, "allow_growth()");
  EXPECT_EQ(run("a+: put 9000").status, kOk);
  expect_error("a: put 2000000", kTooLarge, "an entry of a map");
  expect_error("a+: emit 40000", kTooLarge, "an event");
  expect_error("a: put 1 reply 70000", kTooLarge, "the reply");
  expect_error(std::string(256, 'a') + ": put 1", kTooLarge, "the name of an entity");
  expect_error("a: put 1" + std::string(1U << 20U, ' '), kTooLarge, "the command");
  std::string many;
  for (int i = 0; i < 65; ++i) many += "x ";
  expect_error(many + ": put 1", kTooLarge, "more than 64 entities");
  service_->custom = [](Context& c) {
    for (int i = 0;; ++i) c.map<int, std::string>("endless").put(i, std::string(10'000, 'x'));
  };
  expect_error("a: custom 0", kTooLarge, "adds more than");
  service_->custom = [](Context& c) {
    for (int i = 0;; ++i) c.map<int, int>(std::to_string(i)).put(0, 0);
  };
  expect_error("a: custom 0", kTooLarge, "more than 256 maps");
}

// Only a worker that need not check the memory limit may commit without undo records.
TEST_F(EntityTest, AWorkerUndoesEveryCommandThatGrowsTooMuch) {
  ServiceHarness harness;
  const std::string name(EntityService::kNameBytesMax, 'n');
  const auto expect_same_as_sequential = [&](const std::string& body) {
    const auto engine = make();
    harness.run(*engine, tick_request(1'000));
    engine_ = make();
    tick(1'000);
    for (const std::string& each : {"a: map 5000"s, "a: map 6000"s}) {
      harness.run(*engine, each);
      run(each);
    }
    const Answer answer = harness.run_owned(*engine, 0, {body})[0];
    EXPECT_EQ(answer, run(body));
    EXPECT_EQ(hashes(*engine), hashes(*engine_));
    return answer.status;
  };
  std::uint32_t bytes = 0;
  service_->custom = [&](Context& c) {
    for (const char last : {'x', 'y', 'z'}) c.map<int, int>(name.substr(1) + last).put(1, 1);
    c.map<int, std::string>(name).put(1, std::string(bytes, 'v'));
  };
  for (const std::string& body :
       {name + ": id 0 timer 1 emit 1 custom 0", "a: delete 0 custom 0"s}) {
    std::set<CommandStatus> statuses;
    for (bytes = 0; bytes < 22'000; bytes += 400) statuses.insert(expect_same_as_sequential(body));
    EXPECT_EQ(statuses, (std::set{kOk, kTooLarge}));
  }
}

TEST_F(EntityTest, MalformedRequestsChangeNothing) {
  for (const std::string& body :
       {tick_request(0), tick_request(~std::uint64_t{0}), tick_request(5'000) + "x",
        run_timers_request(256), std::string(kRequestMark)}) {
    expect_error(body, kMalformed, "reserved");
  }
}

TEST_F(EntityTest, AnExceptionOrAnErrorUndoesTheCommand) {
  run("a: put 3000 timer 5");
  const std::string steps = "a b: erase 3000 id 0 cancel 5 emit 1 count 1 to 1 put 3000 timer 1 ";
  expect_error(steps + "throw 0", kFailed, "thrown");
  expect_error(steps + "status 2", kRefused, "");
  expect_error(steps + "status 5", kFailed, "reserved status no_space");
  EXPECT_EQ(counter("steps"), 0U);
  EXPECT_TRUE(hints_.empty());
}

TEST_F(EntityTest, BadAllocIsNoResult) {
  service_->custom = [](Context&) { throw std::bad_alloc(); };
  EXPECT_THROW(run("a: custom 0"), std::bad_alloc);
}

TEST_F(EntityTest, TheClockBeginsWithATickAndNeverGoesBack) {
  EXPECT_EQ(tick(500).clock_ms, 1'000U);
  engine_ = make();
  expect_error("a: put 1 timer 5", kTryAgain, "first tick");
}

TEST_F(EntityTest, TimersRunOnceInOrderBeforeTheNextWrite) {
  EXPECT_EQ(run("a: timer 120 timer 30 timer 20 timer 110 timer 15 cancel 15 cancel 15").bytes,
            "yesno");
  EXPECT_EQ(tick(1'009).earliest_ms, 1'010U);
  EXPECT_TRUE(tick(1'009).due_classes.empty());
  run_timers();
  EXPECT_EQ(tick(1'020).due_classes, std::vector{class_of_entity("a")});
  run("a?: size 0");
  EXPECT_EQ(events(), Texts{});
  run("a: emit 1 timer 30");
  tick(1'049);
  run_timers();
  EXPECT_EQ(events(), (Texts{"110", "20", "120", "e"}));
  tick(1'050);
  run("a: throw 0");
  EXPECT_EQ(events(cursor_), Texts{"30"});
  EXPECT_EQ(tick(2'000).earliest_ms, 0U);
}

TEST_F(EntityTest, TheTimersOfEveryNamedEntityRunBeforeAWrite) {
  run("a: timer 5");
  tick(2'000);
  EXPECT_EQ(run("b a: to 0 cancel 5").bytes, "no");
  EXPECT_EQ(events(), Texts{"5"});
}

TEST_F(EntityTest, ACorrectionOfTheTimeBringsNoTimerCloser) {
  service_->custom = [](Context& c) { c.set_timer(1, c.now() + std::chrono::seconds(5)); };
  run("a: custom 0");
  EXPECT_TRUE(tick(1, kProvisionalTick).is_provisional);
  EXPECT_EQ(tick(1'100).earliest_ms, 6'000U);
  const TimerStatus corrected = tick(100'000, kConfirmingTick);
  EXPECT_EQ(corrected.clock_ms, 100'000U);
  EXPECT_EQ(corrected.earliest_ms, 104'700U);
  EXPECT_FALSE(corrected.is_provisional);
  run("a: timer 50");
  EXPECT_TRUE(tick(100'049).due_classes.empty());
  tick(100'050);
  run_timers();
  EXPECT_EQ(events(), Texts{"50"});
  EXPECT_FALSE(tick(104'700).due_classes.empty());
}

TEST_F(EntityTest, ARepairStepsTheTimeBackAndKeepsTheRemainingTimeOfTimers) {
  tick(900'000);
  run("a: timer 50");
  EXPECT_EQ(tick(895'000, kRepairTick).clock_ms, 900'000U);
  const TimerStatus repaired = tick(100'000, kRepairTick);
  EXPECT_EQ(repaired.clock_ms, 100'000U);
  EXPECT_EQ(repaired.earliest_ms, 100'050U);
  run("a: timer 60");
  service_->custom = [](Context& c) { c.set_timer(1, EntityService::Time::max()); };
  run("b: custom 0");
  EXPECT_TRUE(tick(100'049, kConfirmingTick).due_classes.empty());
  tick(100'060);
  run_timers();
  EXPECT_EQ(events(), (Texts{"50", "60"}));
  EXPECT_TRUE(tick(50'000).due_classes.empty());
  EXPECT_EQ(tick(50'000).clock_ms, 100'060U) << "Only a repair steps the time back.";
}

TEST_F(EntityTest, ADriverThatMissedTheRepairCannotUndoIt) {
  tick(900'000);
  run("a: timer 50");
  tick(100'000, kRepairTick);
  tick(100'001, kConfirmingTick);
  const TimerStatus refused = tick(900'100, kPlainTick | kUnvouchedBit);
  EXPECT_EQ(refused.clock_ms, 100'001U);
  EXPECT_TRUE(refused.due_classes.empty());
  EXPECT_EQ(tick(100'020, kPlainTick | kUnvouchedBit).clock_ms, 100'020U);
}

TEST_F(EntityTest, OnlyTheTimerInSkipIsDropped) {
  std::ostringstream name;
  name << RunningTimer::kSkipMark << std::hex << RunningTimer{"a", 5, 1'005}.hash();
  engine_->entity_counters()->timer_guard().add_skipped(Texts{name.str()});
  run("a b: timer 5 timer 6 to 1 timer 5");
  tick(2'000);
  run("a b: timer 5");
  tick(3'000);
  run_timers();
  EXPECT_EQ(events(), (Texts{"6", "5"}));
  EXPECT_EQ(counter("timer_failures"), 1U);
}

TEST_F(EntityTest, WritesAndOtherEntitiesPassTimersThatDoNotFit) {
  run("a: put 1 timer 17001 timer 17002 timer 17003 timer 17004");
  run("{a}x: timer 50");
  make_full();
  tick(2'000);
  EXPECT_EQ(run_timers().status, kNoSpace);
  run(run_timers_request(class_of_entity("a")), kPostponeTimers);
  EXPECT_EQ(run_timers().status, kOk);
  EXPECT_EQ(counter("timers"), 1U);
  EXPECT_EQ(run("a: cancel 17001").bytes, "yes");
  tick(3'000);
  EXPECT_EQ(run_timers().status, kNoSpace);
  EXPECT_EQ(run("a: erase 1").status, kOk);
  engine_->memory_limit()->set_limit(1U << 20U);
  run_timers();
  run("a: emit 1");
  EXPECT_EQ(events(), (Texts{"17002", "17003", "17004", "e"}));
}

TEST_F(EntityTest, ADeletionEndsThePostponementOfTimers) {
  run("a: timer 17001");
  tick(2'000);
  run(run_timers_request(class_of_entity("a")), kPostponeTimers);
  expect_error("a: delete 0 throw 0", kFailed, "thrown");
  run("a: delete 0");
  EXPECT_EQ(engine_->memory_limit()->used_bytes(), 0U);
  run("a: timer 5");
  tick(2'005);
  run("a: emit 1");
  EXPECT_EQ(events(), (Texts{"5", "e"}));
}

TEST_F(EntityTest, ARefusedRetryUndoesNoTimerOfAnotherEntity) {
  run("a: timer 17001 timer 17002 timer 17003");
  tick(2'000);
  run(run_timers_request(class_of_entity("a")), kPostponeTimers);
  run("{a}x: timer 50");
  make_full();
  tick(3'000);
  EXPECT_EQ(run_timers().bytes, kMoreTimersDue);
  EXPECT_EQ(run_timers().status, kNoSpace);
  EXPECT_EQ(counter("timers"), 1U);
}

TEST_F(EntityTest, ATickNeedsItsFlagOnlyFromLevel6On) {
  session_ = 1;
  level_ = 5;
  EXPECT_EQ(run(tick_request(2'000)).status, kOk);
  EXPECT_FALSE(tick(1, kProvisionalTick).is_provisional);
  level_ = 6;
  EXPECT_EQ(run(tick_request(3'000)).status, kMalformed);
  EXPECT_EQ(tick(1).clock_ms, 2'000U);
}

TEST_F(EntityTest, TimersAndTheCallShareTheGrowthOfTheirCommand) {
  level_ = 6;
  for (int i = 1; i <= 15; ++i) run("a: timer " + std::to_string(11'000 + i));
  tick(2'000);
  EXPECT_EQ(run("a: timer 17001 timer 17002 timer 17003 timer 17004").status, kOk);
  tick(3'000);
  EXPECT_EQ(run_timers().bytes, kMoreTimersDue);
  EXPECT_EQ(run("a: id 0 put 7000").status, kTryAgain);
  EXPECT_EQ(run("a: id 0 put 7000").bytes, "1");
  EXPECT_EQ(events().size(), 19U);
  EXPECT_EQ(counter("timers"), 19U);
}

TEST_F(EntityTest, LargeTimersStayWithinTheGrowthOfTheirCommand) {
  level_ = 5;
  run("a: timer 17001 timer 17002 timer 17003");
  tick(2'000);
  EXPECT_EQ(run_timers().bytes, kMoreTimersDue);
  EXPECT_EQ(run("a: put 7000").status, kTryAgain);
  EXPECT_EQ(run("a: put 7000").status, kOk);
  EXPECT_EQ(events(), (Texts{"17001", "17002", "17003"}));
}

TEST_F(EntityTest, ATimerThatFailsIsUndoneAloneAndConsumed) {
  run("a: timer 6 timer 7 timer 9 timer 10 timer 19011");
  tick(2'000);
  EXPECT_EQ(run("a b: emit 1").status, kOk);
  EXPECT_EQ(events(), (Texts{"6", "10", "e"}));
  EXPECT_EQ(counter("timer_failures"), 3U);
  EXPECT_EQ(counter("timers"), 5U);
  EXPECT_EQ(tick(3'000).earliest_ms, 0U);
}

TEST_F(EntityTest, ATimerForNowWaitsForTheNextTick) {
  run("a: timer 8");
  for (std::size_t i = 1; i < 4; ++i) {
    tick(2'000 + i);
    EXPECT_EQ(run_timers().bytes, "");
    EXPECT_EQ(events().size(), i);
  }
}

TEST_F(EntityTest, AWriteRunsAWholeBacklogOfTimers) {
  for (std::uint32_t i = 0; i < 500; ++i) run("a: timer " + std::to_string(100 + i));
  tick(2'000);
  EXPECT_EQ(run("a: emit 1").status, kOk);
  EXPECT_EQ(events().size(), 501U);
  EXPECT_EQ(events().back(), "e");
}

TEST_F(EntityTest, WhatTimersAddBeyondTheAllowanceCountsOnlyOnceItIsRepaid) {
  for (int i = 0; i < 50; ++i) run("a: timer " + std::to_string(17'000 + i));
  tick(2'000);
  // A replica that relies on the allowances executes these two writes without a check.
  MemoryLimit& memory = *engine_->memory_limit();
  memory.set_limit(memory.used_bytes() + 2 * (kGrowthAllowance + 100));
  EXPECT_EQ(run("a: put 7000").status, kOk);
  EXPECT_EQ(counter("timers"), 50U);
  EXPECT_EQ(run("b: put 7000").status, kOk);

  EXPECT_EQ(tick(2'100).due_classes, std::vector{class_of_entity("a")});
  int requests = 1;
  while (run_timers().bytes == kMoreTimersDue) ASSERT_LT(++requests, 100);
  EXPECT_GE(requests, 50 * 7'000 / static_cast<int>(kGrowthAllowance));
  EXPECT_TRUE(tick(2'200).due_classes.empty());
  expect_error("b: put 1", kNoSpace, "memory_mb");
  EXPECT_TRUE(engine_->on_segments_installed().ok());
}

TEST_F(EntityTest, AWriteThatBorrowsForItsTimersCanBeUndone) {
  for (int i = 0; i < 10; ++i) run("a: timer " + std::to_string(17'000 + i));
  tick(2'000);
  const auto before = std::pair(hashes(*engine_), engine_->room());
  engine_->apply_inverse(0, speculate("b a: put 1"));
  EXPECT_TRUE(before == std::pair(hashes(*engine_), engine_->room()));
}

TEST_F(EntityTest, AWriteGoesAheadOfTheTimersThatExceedItsCredit) {
  for (int i = 0; i < 400; ++i) run("a: timer " + std::to_string(17'000 + i));
  tick(2'000);
  EXPECT_EQ(run("a: id 0").bytes, "1");
  EXPECT_EQ(run("a: id 0").bytes, "2");
  EXPECT_GT(counter("timers"), 140U);
  EXPECT_LT(counter("timers"), 160U);
  tick(3'000);
  for (int i = 0; i < 1'000 && run_timers().bytes == kMoreTimersDue;) ++i;
  EXPECT_EQ(counter("timers"), 400U);
}

TEST_F(EntityTest, WritesWaitForABacklogOfTimersAtLevel6) {
  level_ = 6;
  for (std::uint32_t i = 0; i < 3 * kTimersPerCommand; ++i)
    run("a: timer " + std::to_string(100 + i));
  tick(2'000);
  EXPECT_EQ(run("a: id 0").status, kTryAgain);
  EXPECT_EQ(run("{a}x: id 0").status, kOk);
  EXPECT_EQ(run_timers().bytes, kMoreTimersDue);
  EXPECT_EQ(run("a: id 0").bytes, "1");
  EXPECT_EQ(events().size(), 3 * kTimersPerCommand);
}

TEST_F(EntityTest, AFullStoreHasHeadroomForTimersAndRemovals) {
  run("a: put 5000 put 1 timer 10501 timer 15050");
  make_full();
  tick(1'001);
  expect_error("a: put 2 count 1", kNoSpace, "memory_mb");
  EXPECT_EQ(counter("timers") + counter("steps"), 0U);
  EXPECT_EQ(run_timers().status, kOk);
  expect_error("a: emit 100", kNoSpace, "full");
  EXPECT_EQ(run("a: erase 1 emit 100").status, kOk);
  tick(2'000);
  expect_error(run_timers_request(class_of_entity("a")), kNoSpace, "full");
  EXPECT_EQ(run("a: erase 5000").status, kOk);
  EXPECT_EQ(counter("timers"), 2U);
}

TEST_F(EntityTest, AFullStoreHasNoRoomForAnAtomicGroupThatWrites) {
  const auto has_room_for = [this](const std::string& body) {
    const AtomicCommand part{1, kv::bytes(body)};
    return engine_->memory_limit()->has_room_for({&part, 1}, Rules{});
  };
  run("a: put 1");
  EXPECT_TRUE(has_room_for("a: put 2"));
  make_full();
  EXPECT_FALSE(has_room_for("a: put 2"));
  EXPECT_TRUE(has_room_for("a?: size 0"));
}

TEST_F(EntityTest, TheSubscribersOfEveryEntityWithNewEventsGetAHint) {
  run("a b c: emit 1 to 2 emit 1");
  EXPECT_EQ(hints_, (std::vector{event_topic(1, "a"), event_topic(1, "c")}));
}

TEST_F(EntityTest, ALogThatExceedsOneReplyIsReadInPages) {
  const std::string largest(EntityService::kEventBytesMax, 'e');
  for (int i = 0; i < 3; ++i) run("a+: emit " + std::to_string(largest.size()));
  for (int i = 0; i < 3; ++i) EXPECT_EQ(events(cursor_), Texts{largest});
  EXPECT_EQ(events(cursor_), Texts{});
}

TEST_F(EntityTest, ACursorContinuesUntilItIsTooLate) {
  EXPECT_EQ(events(kNewEvents), Texts{});
  run("a: keep 3 emit 1 emit 2 emit 3");
  EXPECT_EQ(hints_, std::vector{event_topic(1, "a")});
  EXPECT_EQ(events(cursor_, 1), Texts{"e"});
  run("a: emit 4");
  EXPECT_EQ(events(cursor_, 1), Texts{"ee"});
  run("a: emit 0 emit 1");
  expect_error(read_events_request("a", cursor_, 1), kNotFound, "event 3 is no longer kept");
  EXPECT_EQ(events(kOldestEvent), (Texts{"eeee", "", "e"}));
  run("a: keep 0");
  EXPECT_EQ(events(cursor_), Texts{});
  EXPECT_EQ(cursor_.next, 7U);
}

TEST_F(EntityTest, ACursorFromBeforeARestoreIsRefused) {
  run("a: emit 1");
  std::unique_ptr<OwnedService> backup = make();
  ASSERT_TRUE(CopyCheck(*engine_).copy(*backup).ok());
  run("a: emit 2");
  events();
  engine_ = std::move(backup);
  tick(2'000);
  for (int i = 0; i < 3; ++i) {
    expect_error(read_events_request("a", cursor_, 1), kRefused, "before a restore");
    run("a: emit 2");
  }
}

TEST_F(EntityTest, CountersCountDecidedCommandsOnce) {
  const auto decided = speculate("a: count 1 put 1");
  engine_->apply_inverse(0, speculate("a: count 10 put 2"));
  EXPECT_EQ(counter("steps"), 0U);
  engine_->release_inverse(0, decided);
  run("a: count 100");
  instance_ = 0;
  run("a: count 1000");
  EXPECT_EQ(counter("steps"), 101U);
}

TEST_F(EntityTest, NamesOfCountersAreCheckedAndBounded) {
  service_->custom = [](Context& c) { c.count("Bad name"); };
  expect_error("a: put 1 custom 0", kFailed, "cannot be the name of a counter");
  service_->custom = [](Context& c) {
    for (int i = 0; i < 70; ++i) c.count(std::to_string(i));
  };
  run("a: custom 0");
  EXPECT_EQ(counter("other"), 6U);
}

TEST_F(EntityTest, ACommandSeesTheVersionOfItsPlaceInTheOrder) {
  version_ = 2;
  EXPECT_EQ(run("a: version 0").bytes, "2");
  version_ = 1;
  EXPECT_EQ(run("a: version 0").bytes, "1");
}

Texts random_commands(std::uint64_t seed) {
  const std::vector<std::pair<std::string, std::uint32_t>> steps{
      {"put", 200}, {"put", 200},  {"put", 9'000}, {"erase", 200},    {"erase", 200}, {"size", 1},
      {"id", 1},    {"random", 1}, {"timer", 20},  {"timer", 19'000}, {"cancel", 20}, {"emit", 400},
      {"keep", 30}, {"count", 5},  {"to", 4},      {"status", 3},     {"map", 9},     {"last", 1}};
  const Texts names{"a", "b", "c", "d", "{a}x"};
  std::mt19937_64 random(seed);
  Texts all;
  for (std::uint64_t i = 1; i <= 600; ++i) {
    const std::string& name = names[random() % names.size()];
    const std::uint64_t kind = random() % 16;
    if (kind == 0) all.push_back(tick_request(seed * 1'000 + i));
    if (kind == 1) all.push_back(run_timers_request(class_of_entity(name)));
    if (kind == 2) all.push_back(read_events_request(name, kOldestEvent, 5));
    std::string& command = all.emplace_back(name);
    command += kind == 3 ? "?:" : kind < 8 ? " a b c:" : ":";
    for (std::uint64_t left = random() % 6; left > 0; --left) {
      const auto& [step, bound] = steps[random() % steps.size()];
      command += ' ' + step + ' ' + std::to_string(random() % bound);
      if (random() % 150 == 0) command += random() % 2 == 0 ? " delete 0" : " clear 0";
    }
  }
  return all;
}

TEST_F(EntityTest, WorkersAndInversesGiveTheResultsOfSequentialExecution) {
  for (const std::uint64_t memory : {200'000U, 64'000'000U}) {
    const auto parallel = make(memory);
    engine_ = make(memory);
    OwnedHarness workers(*parallel, 4, OwnedHarness::Mode::kThreads, memory);
    for (std::uint64_t seed = 1; seed <= 3; ++seed) {
      const Texts commands = random_commands(seed);
      ASSERT_EQ(workers.inverse_fault(commands), "") << seed;
      const std::vector<Answer> answers = workers.run_all(commands);
      for (std::size_t i = 0; i < commands.size(); ++i) {
        ASSERT_EQ(answers[i], run(commands[i])) << seed << ", " << commands[i];
      }
      ASSERT_EQ(hashes(*parallel), hashes(*engine_)) << seed;
    }
    EXPECT_GT(workers.inverted(), 1'000U);
    EXPECT_EQ(engine_->memory_limit()->refusals() != 0, memory == 200'000);
  }
}

TEST_F(EntityTest, EachClassIsRebuiltAloneFromItsImageAndTail) {
  for (std::uint64_t seed = 1; seed <= 3; ++seed) {
    StorageCheckOptions options{.seed = seed, .loads = 2};
    if (seed == 3) options.held = {class_of_entity("a"), 255};
    const auto make_one = [&] { return make(seed == 2 ? 100'000 : 16'000'000); };
    EXPECT_EQ(storage_fault(make_one, random_commands(seed), options), "") << seed;
  }
}

}  // namespace
}  // namespace annulus::statemachine::entity
