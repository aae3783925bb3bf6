// For tests: executes Redis commands on a key-value service, and shows their replies as short text.
// It checks what every command must keep to: its declared growth, its read-only flag, and that a
// second service ends up the same from what the engine would store of it.
#pragma once

#include <gtest/gtest.h>

#include <cstdint>
#include <sstream>
#include <string>
#include <utility>
#include <vector>

#include "services/kv/kv_key_space.h"
#include "services/kv_service/kv_service.h"
#include "services/redis/body.h"
#include "services/redis/command_table.h"
#include "services/redis/resp_reader.h"
#include "services/redis/translation.h"
#include "statemachine/service_harness.h"

namespace annulus::statemachine::kv::redis {

/// Takes one reply off the front of `resp`. Strings are shown as they are, an error as "-ERR text",
/// an integer as ":1", a double as ",1.5", null as "nil", and aggregates as "[a b]", "{k v}" for a
/// map and "~[a b]" for a set.
inline std::string show_reply(std::string_view& resp) {  // NOLINT(misc-no-recursion)
  const std::optional<RespItem> item = take_resp_item(resp);
  if (!item) return "(truncated)";
  const char type = item->type;
  if (type == RespItem::kNull) return "nil";
  if (type == '+' || type == '$' || type == '=') return std::string(item->text);
  if (type != '*' && type != '%' && type != '~') return type + std::string(item->text);
  std::string all = type == '%' ? "{" : "[";
  for (std::uint64_t i = 0; i < item->elements; ++i) {
    all.append(i == 0 ? "" : " ").append(show_reply(resp));
  }
  return (type == '~' ? "~" : "") + all + (type == '%' ? "}" : "]");
}

class RedisHarness final : private SenderClock {
 public:
  explicit RedisHarness(std::uint64_t limit_bytes = 256U << 20U,
                        std::uint32_t reply_bytes_max = 1U << 20U)
      : service_({.limit_bytes = limit_bytes}),
        replayed_({.limit_bytes = limit_bytes}),
        harness_(reply_bytes_max) {}
  RedisHarness(const RedisHarness&) = delete;
  RedisHarness& operator=(const RedisHarness&) = delete;
  ~RedisHarness() { EXPECT_TRUE(hashes_agree(service_)); }

  /// The flags, the database and the time of the following commands.
  BodyHead& head() { return head_; }
  KvService& service() { return service_; }
  void use_hash_tags() {
    service_.use_hash_tags();
    replayed_.use_hash_tags();
  }
  bool use_tag_rules(const TagRuleSet& rules) {
    return service_.tagged()->use_tag_rules(rules) && replayed_.tagged()->use_tag_rules(rules);
  }
  void hold(const KeyClasses& classes) {
    service_.hold(classes);
    replayed_.hold(classes);
  }
  void set_feature_level(std::uint16_t level) {
    harness_.set_feature_level(level);
    service_.count_by({level});
    replayed_.count_by({level});
  }
  /// How much the engine would have stored so far of commands that span key classes.
  std::uint64_t effect_bytes() const { return effect_bytes_; }
  /// Commands with only a translation are sent as a proxy sends them. After this they go as their
  /// arguments, and take the way that they take in scripts.
  void translate_on_replica() { translates_ = false; }

  /// Executes a command whose arguments are separated by spaces.
  std::string operator()(const std::string& line) {
    std::istringstream stream(line);
    std::vector<std::string> words;
    for (std::string word; stream >> word;) words.push_back(word);
    return run(words);
  }
  /// A status other than kOk is shown in parentheses, such as "(no_space)".
  std::string run(const std::vector<std::string>& words) {
    const std::vector<std::string_view> arguments(words.begin(), words.end());
    const CommandInfo* const command = find_command(arguments);
    const bool is_native = translates_ && command != nullptr && command->execute == nullptr &&
                           command->translate != nullptr && command->accepts(words.size());
    const Answer answer = is_native ? run_native(*command, arguments) : run_body(body_of(words));
    if (answer.status != CommandStatus::kOk)
      return std::string("(") + to_string(answer.status) + ")";
    std::string_view resp = answer.bytes;
    std::string shown = show_reply(resp);
    EXPECT_EQ(resp, "") << words[0] << " has written more than one reply";
    return shown;
  }

  std::string body_of(const std::vector<std::string>& words) {
    const std::vector<std::string_view> arguments(words.begin(), words.end());
    std::string body(body_bytes(arguments), '\0');
    head_.seed = head_.seed + 1;
    encode(head_, arguments, std::as_writable_bytes(std::span{body}));
    return body;
  }

  /// Executes any body of the service.
  Answer run_body(const std::string& body) {
    const Command command{nullptr, as_bytes(body)};
    Route route;
    service_.route({&command, 1}, {&route, 1});
    const std::uint64_t weight = service_.used_bytes();
    Answer answer = harness_.run(service_, body);
    EXPECT_LE(service_.used_bytes(), weight + route.growth) << "it has grown beyond its bound";
    replay(body, route, answer);
    EXPECT_EQ(service_.used_bytes(), replayed_.used_bytes());
    EXPECT_TRUE(hashes_of(service_) == hashes_of(replayed_)) << "its replay has another result";
    return answer;
  }

  static std::vector<ContentHash> hashes_of(const KvService& service) {
    std::vector<ContentHash> hashes(kKeyClasses);
    service.hashes(hashes);
    return hashes;
  }

  /// Sets the ordered clock, by which keys expire.
  void set_time(std::uint64_t milliseconds) {
    head_.time = milliseconds;
    const KvRequest request{.op = KvOp::kTime, .first = static_cast<std::int64_t>(milliseconds)};
    std::string body(kv::body_bytes(request), '\0');
    kv::encode(request, std::as_writable_bytes(std::span{body}));
    run_body(body);
  }

 private:
  struct Effect {
    std::uint32_t key_class;
    std::string bytes;
    bool is_write;
  };
  struct EffectLog final : EffectSink {
    std::span<std::byte> add(std::uint32_t key_class, std::uint32_t bytes) override {
      effects.push_back({key_class, std::string(bytes, '\0'), false});
      return std::as_writable_bytes(std::span{effects.back().bytes});
    }
    bool add_write(std::uint32_t key_class, Bytes body) override {
      effects.push_back({key_class, std::string(as_text(body)), true});
      return true;
    }
    bool copy_instead(std::uint32_t /*key_class*/) override { return needs_image = true; }
    std::vector<Effect> effects;
    bool needs_image = false;
  };

  std::int64_t now_ms() override { return static_cast<std::int64_t>(head_.time.get()); }
  std::int64_t offset_ms() override { return 0; }
  bool is_wrong() override { return false; }

  /// Under kOk the answer is RESP.
  Answer run_native(const CommandInfo& command, Arguments arguments) {
    translation_.set_database(head_.database);
    const std::string error(translation_.translate(command, arguments));
    if (!error.empty()) return {CommandStatus::kOk, "-" + error + "\r\n"};
    std::string body(kv::body_bytes(translation_.request), '\0');
    kv::encode(translation_.request, std::as_writable_bytes(std::span{body}));
    Answer answer = run_body(body);
    std::string memory(4 * answer.bytes.size() + 256, '\0');
    Output reply(memory, (head_.flags & kResp3) != 0);
    if (answer.status == CommandStatus::kWrongType) {
      reply.error(kWrongTypeError);
    } else if (!write_native_reply(translation_.shape, answer.status, as_bytes(answer.bytes),
                                   reply)) {
      return answer;
    }
    return {CommandStatus::kOk, std::string(reply.written())};
  }

  void replay(const std::string& body, const Route& route, const Answer& answer) {
    Footprint footprint;
    service_.footprint(as_bytes(body), footprint);
    if (std::ranges::none_of(footprint.accesses(), &Access::write)) return;
    if (route.first_class == route.last_class && answer.status != CommandStatus::kNoSpace) {
      EXPECT_TRUE(harness_.run_owned(replayed_, 0, {body})[0] == answer);
      return;
    }
    EffectLog log;
    service_.class_storage()->record_effects(0, {nullptr, as_bytes(body)}, answer.status, {}, log);
    if (log.needs_image) {
      EXPECT_TRUE(harness_.run(replayed_, body) == answer);
      return;
    }
    for (const auto& [key_class, effect, is_write] : log.effects) {
      effect_bytes_ += effect.size();
      EXPECT_TRUE(is_write
                      ? harness_.run_owned(replayed_, 0, {effect})[0].status == CommandStatus::kOk
                      : replayed_.class_storage()->apply_effect(0, key_class, as_bytes(effect)));
    }
  }

  KvService service_;
  KvService replayed_;
  ServiceHarness harness_;
  BodyHead head_{.time = 1'000'000};
  Translation translation_{*this};
  bool translates_ = true;
  std::uint64_t effect_bytes_ = 0;
};

}  // namespace annulus::statemachine::kv::redis
