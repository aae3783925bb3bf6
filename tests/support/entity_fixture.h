// An entity engine with a service that does what the text of each command says.
#pragma once

#include <gtest/gtest.h>

#include <functional>
#include <map>
#include <sstream>

#include "services/entity/entity_command.h"
#include "services/entity/entity_counters.h"
#include "services/entity/entity_engine.h"
#include "services/entity/entity_protocol.h"
#include "services/kv/kv_bodies.h"
#include "statemachine/batch/timer_flags.h"
#include "statemachine/entity_service.h"
#include "statemachine/execution/memory_limit.h"
#include "statemachine/owned_harness.h"

namespace annulus::statemachine::entity {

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

  std::function<void(Context&)> custom;        // The step "custom" calls this.
  std::function<void(Context&)> custom_timer;  // If it is set, every timer calls it instead.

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
    if (custom_timer) return custom_timer(c);
    if (id == kDeletes) c.erase_entity();
    if (id == kThrows) throw std::runtime_error("late");
    if (id == kRepeats) c.set_timer(id, c.now());
    if (id == kTrespasses) c.other("b");
    if (id >= 10'000) c.map<std::uint64_t, std::string>("t").put(id, std::string(id - 10'000, 't'));
  }
};

inline std::uint32_t class_of_entity(std::string_view name) {
  return kv::class_of(entity_hash(name));
}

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
  /// Sends the requests of a driver for the class of "a", until none has to follow.
  void drive_timers() {
    const std::uint32_t key_class = class_of_entity("a");
    int requests = 0;
    for (std::optional<std::uint32_t> growth = 0; growth;) {
      ASSERT_LT(++requests, 1'000);
      Answer answer = run(run_timers_request(key_class, *growth));
      if (answer.status == kNoSpace) answer = run(run_timers_request(key_class), kPostponeTimers);
      ASSERT_EQ(answer.status, kOk);
      growth = next_timer_growth(*growth, answer.bytes);
    }
  }
  StalledTimers::Figures stalled() {
    for (int i = 0; i < 8; ++i) tick(1'000);
    return engine_->entity_counters()->stalled_timers().total();
  }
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
                                      RequestKind kind = RequestKind::kAcknowledge,
                                      const Holders& holders = {}) {
    std::string body;
    write_request(body, kind, cursor, static_cast<std::uint32_t>(consumer.size()), consumer, entity,
                  holders);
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

}  // namespace annulus::statemachine::entity
