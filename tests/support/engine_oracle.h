// Draws a seeded order of all kinds of commands, and works out what it must give by calling the
// services one command at a time. It shares no code with the engine.
#pragma once

#include <algorithm>
#include <array>
#include <cstring>
#include <deque>
#include <random>
#include <string>
#include <vector>

#include "services/kv/kv_command_stream.h"
#include "statemachine/batch/over_budget.h"
#include "statemachine/batch/packed_batch.h"
#include "statemachine/conditional_group.h"
#include "tests/support/engine_replica.h"
#include "tests/support/script_stream.h"

namespace annulus::statemachine {

class EngineOracle {
 public:
  struct Event {
    DeliveryKind kind{};
    Bytes batch;
    std::uint64_t sequence = 0;
    std::uint64_t instance = 0;
  };

  /// Stretches of any commands alternate with stretches that can be speculated. The stores are at
  /// their limits in the fourth and fifth stretch. A replica for an order `with_scripts` must be
  /// upgraded.
  EngineOracle(std::uint64_t seed, std::uint32_t stretches, bool with_scripts = false)
      : random_(seed), stream_(seed, kv::KvOp::kWatchKeys) {
    if (with_scripts) scripts_.emplace(seed);
    harness_.set_feature_level(level());
    IndexWeight::of(services_[kKv].get())->count_by({level()});
    open_sessions();
    for (std::uint32_t stretch = 0; stretch < stretches; ++stretch) {
      if (stretch == 3 || stretch == 5) request_limits(stretch == 3);
      if (stretch % 2 == 0) {
        for (int i = 0; i < 25; ++i) add_mixed_value();
      } else {
        for (int i = 0; i < 10; ++i) add_proposed_values();
      }
    }
  }

  const std::vector<Event>& events() const { return events_; }
  /// Those of the replica with index 0.
  const AnswerMap& answers() const { return answers_; }
  std::uint64_t instances() const { return instances_; }
  std::uint64_t content() const { return content_of(services_); }
  std::uint64_t room(std::uint8_t service) const { return services_[service]->owned()->room(); }

 private:
  /// The first never raises its floor, so its writes can be repeated. The last is not ordered.
  static constexpr std::size_t kSessions = 4;
  struct Session {
    std::uint64_t id = 0;
    std::uint64_t next = 1;
    std::uint64_t floor = 1;
  };
  /// A command and what it must be answered.
  struct Step {
    TestCommand command;
    Answer answer;
  };

  std::uint64_t below(std::uint64_t bound) { return random_() % bound; }

  std::uint16_t level() const { return scripts_ ? consensus::kNewestLevel : 1; }

  void open_sessions() {
    std::vector<Step> steps;
    for (std::uint64_t i = 0; i < kSessions; ++i) {
      sessions_[i].id = make_session_id(i + 1, i, {.epoch = kEpoch, .sequence = i + 1}, {level()});
      const Bytes body = open_body(i == 0 ? 2'048 : 64, 8, i + 1 < kSessions);
      steps.push_back(
          {{0, i + 1, body, kSystemService},
           {CommandStatus::kOk, kv::integer(static_cast<std::int64_t>(sessions_[i].id))}});
    }
    events_.push_back(decided(steps, 0, false));
  }

  void request_limits(bool lowers) {
    std::vector<Step> steps;
    for (const std::uint8_t service : {kKv, kBtree}) {
      MemoryLimit& limit = *services_[service]->memory_limit();
      const std::uint64_t bytes = lowers ? limit.used_bytes() + (scripts_ ? 50'000 : 1'500) : 0;
      limit.set_limit(lowers ? bytes : limit.reserved_bytes());
      const LimitCommand body{.action = LimitAction::kRequest, .service = service, .bytes = bytes};
      steps.push_back(
          {as_write(sessions_[1], {.body = system_body(body), .service = 0}), kv::kDone});
    }
    events_.push_back(decided(steps, 0, false));
  }

  /// Sometimes another replica is to answer it, and this one is then queried.
  void add_mixed_value() {
    const bool is_indexable = below(2) == 0;
    const bool is_queried = below(8) == 0;
    std::vector<Step> steps;
    for (std::uint64_t left = 1 + below(30); left != 0; --left) {
      const std::uint64_t kind = is_indexable ? 100 : below(40);
      Session& session = sessions_[is_queried ? 0 : below(kSessions - (is_indexable ? 1 : 0))];
      if (kind < 4 && !repeatable_.empty()) {
        const std::size_t recent = std::min<std::size_t>(repeatable_.size(), kind < 3 ? 5 : 500);
        steps.push_back(repeatable_[repeatable_.size() - 1 - below(recent)]);
      } else if (kind == 4 && session.floor > 1) {
        const TestCommand late{session.id, session.floor - 1, draw_single_key().body};
        steps.push_back({late, {CommandStatus::kStaleSequence, ""}});
      } else {
        add_step(steps, session, draw_any(), is_queried ? Form::kWrite : Form::kAny,
                 kind > 4 && kind < 8 && !is_queried);
      }
    }
    Event event =
        decided(steps, is_queried || below(6) == 0 ? 1 : 0, is_indexable || below(2) == 0);
    events_.push_back(event);
    if (is_queried) {
      expect(steps, event.sequence);
      event.kind = DeliveryKind::kQuery;
      events_.push_back(event);
    }
    if (below(5) == 0) add_index_reads();
  }

  /// A few values are proposed, and then decided. Sometimes a proposal has other commands.
  void add_proposed_values() {
    std::vector<Event> decisions;
    for (std::uint64_t values = 1 + below(4); values != 0; --values) {
      std::vector<Step> steps;
      for (std::uint64_t left = 1 + below(15); left != 0; --left) {
        add_step(steps, sessions_[below(kSessions - 1)],
                 below(25) == 0 ? draw_any() : draw_single_key(), Form::kAny, false);
      }
      Event proposal = decisions.emplace_back(decided(steps, below(6) == 0 ? 1 : 0, true));
      if (below(8) == 0) {
        for (Step& step : steps) {
          const TestCommand other = draw_single_key();
          step.command.body = other.body;
          step.command.service = other.service;
        }
        proposal.sequence = ++sequences_;
        proposal.batch = encode(steps, proposal.sequence, 0, true);
      }
      proposal.kind = DeliveryKind::kProposed;
      events_.push_back(proposal);
    }
    events_.insert(events_.end(), decisions.begin(), decisions.end());
  }

  void add_index_reads() {
    std::vector<Step> steps;
    while (steps.size() < 5) {
      TestCommand command = draw_any();
      if (!only_reads(command)) continue;
      command.flags = kReadOnly;
      steps.push_back({command, execute(command)});
    }
    expect(steps, ++sequences_);
    events_.push_back(
        {DeliveryKind::kRead, encode(steps, sequences_, 0, below(2) == 0), sequences_});
  }

  enum class Form : std::uint8_t { kAny, kWrite };

  void add_step(std::vector<Step>& steps, Session& session, TestCommand command, Form form,
                bool is_long) {
    const bool reads = only_reads(command);
    if (form == Form::kAny && !is_long && (reads ? below(5) != 0 : below(100) == 0)) {
      command.session = session.id;
      command.acked_below = command.sequence = session.next;
      command.flags = kReadOnly;
      steps.push_back({command, reads ? execute(command) : Answer{CommandStatus::kMalformed, ""}});
      return;
    }
    command = as_write(session, std::move(command));
    const Answer answer = execute(command);
    if (is_long) {
      std::vector<TestCommand> pieces = in_pieces(command, kPieceBytesLeast);
      command = pieces.back();
      pieces.pop_back();
      for (const TestCommand& piece : pieces) steps.push_back({piece, kv::kDone});
    }
    steps.push_back({command, answer});
    if (&session == sessions_.data()) repeatable_.push_back(steps.back());
  }

  TestCommand as_write(Session& session, TestCommand command) {
    command.session = session.id;
    command.sequence = session.next++;
    if (&session != sessions_.data()) {
      const std::uint64_t outstanding = std::min(below(40), command.sequence - 1);
      session.floor = std::max(session.floor, command.sequence - outstanding);
    }
    command.acked_below = session.floor;
    return command;
  }

  TestCommand draw_kv() {
    std::string body = stream_.next();
    while (body.size() > 3'000) body = stream_.next();
    return {.body = to_bytes(body)};
  }
  TestCommand draw_btree() {
    using btree::BtreeOp;
    const std::uint64_t key = (below(2) << (below(2) == 0 ? 20U : 40U)) + below(3'000);
    const std::uint64_t last = key + below(below(3) == 0 ? std::uint64_t{1} << 41U : 200);
    const std::array<std::string, 8> bodies{
        btree::range_body(key, last, static_cast<std::uint32_t>(below(40)), 1'500),
        btree::body_of({.op = BtreeOp::kCount, .key = key, .last = last}),
        btree::body_of({.op = below(100) == 0 ? BtreeOp::kClear : BtreeOp::kRead}),
        btree::body_of({.op = BtreeOp::kDelete, .key = key % 50}),
        btree::insert_body(key % 50, std::to_string(last)),
        btree::insert_body(key, std::string(below(60), 'v'))};
    return {.body = to_bytes(bodies[std::min<std::uint64_t>(below(8), 5)]), .service = kBtree};
  }
  TestCommand draw_single_key() {
    if (scripts_ && below(3) != 0) return {.body = scripts_->next()};
    for (;;) {
      TestCommand command = below(4) == 0 ? draw_btree() : draw_kv();
      const KeyClasses classes =
          services_[command.service]->owned()->needs({nullptr, command.body});
      if (classes.first == classes.last) return command;
    }
  }
  TestCommand draw_of_a_service() {
    if (scripts_ && below(3) != 0) return {.body = scripts_->next()};
    const std::uint64_t kind = below(20);
    if (kind == 0) {
      return {.body = to_bytes(below(2) == 0 ? "?" : std::to_string(random_())),
              .service = kJournal};
    }
    if (kind == 1) {
      LedgerOrder order{.op = static_cast<LedgerOp>(1 + below(4)), .amount = 5};
      order.first = static_cast<std::uint32_t>(below(8) * 60);
      order.last = order.first + static_cast<std::uint32_t>(below(2) * 60);
      return {.body = system_body(order), .service = kLedger};
    }
    if (kind == 2 && below(3) == 0) {
      const auto cursor = static_cast<std::int64_t>(below(kv::kKeyClasses) << 32U);
      return {.body = to_bytes(kv::body_of({.op = kv::KvOp::kScan, .first = cursor, .last = 5}))};
    }
    return kind < 6 ? draw_btree() : draw_kv();
  }
  TestCommand draw_any() {
    if (below(7) != 0) return draw_of_a_service();
    GroupParts parts;
    const TestCommand single = draw_single_key();
    const bool has_one_class = below(2) == 0;
    for (std::uint64_t left = 1 + below(4); left != 0; --left) {
      const TestCommand part = has_one_class ? single : draw_of_a_service();
      parts.emplace_back(part.service, part.body);
    }
    Bytes body = atomic_body(parts);
    auto& head = *reinterpret_cast<AtomicHead*>(body.data());
    if (below(3) == 0) make_conditional(head);
    if (below(2) == 0) make_all_or_nothing(head);
    return {.body = body, .service = kSystemService};
  }

  static std::vector<AtomicCommand> parts_of(const TestCommand& command) {
    if (command.service != kSystemService) return {{command.service, command.body}};
    std::vector<AtomicCommand> parts(4);
    std::uint32_t count = 0;
    CHECK(parse_atomic(command.body, parts, count));
    parts.resize(count);
    return parts;
  }
  bool only_reads(const TestCommand& command) const {
    Footprint footprint;
    for (const AtomicCommand& part : parts_of(command)) {
      services_[part.service]->footprint(part.body, footprint);
    }
    return std::ranges::none_of(footprint.accesses(), &Access::write);
  }
  Answer execute_part(const AtomicCommand& part) {
    const std::string body = kv::text(part.body);
    Answer answer = harness_.run(*services_[part.service], body);
    if (part.service == kKv && !kv::redis::is_redis_body(part.body))
      stream_.on_answer(body, answer);
    return answer;
  }
  Answer execute(const TestCommand& command) {
    const std::vector<AtomicCommand> parts = parts_of(command);
    if (command.service != kSystemService) return execute_part(parts[0]);
    const auto& head = *reinterpret_cast<const AtomicHead*>(command.body.data());
    if (all_or_nothing(head) && !has_room_for(parts)) return {CommandStatus::kNoSpace, ""};
    const Answer answer = execute_group(head, parts);
    end_inverses(answer.status != CommandStatus::kOk && answer.status != CommandStatus::kRefused);
    return answer;
  }
  bool has_room_for(std::span<const AtomicCommand> parts) const {
    return services_[kKv]->memory_limit()->has_room_for(parts, {level()}) &&
           services_[kBtree]->memory_limit()->has_room_for(parts, {level()});
  }
  bool is_bounded(const AtomicCommand& part) const {
    const OwnedService* const owned = services_[part.service]->owned();
    const Command command{nullptr, part.body};
    Route route;
    if (owned != nullptr) owned->route({&command, 1}, {&route, 1});
    return owned == nullptr || (owned->bound_of(command).is_bounded && route.growth != UINT32_MAX);
  }
  bool keep_inverse(const AtomicCommand& part) {
    OwnedService* const owned = services_[part.service]->owned();
    if (owned == nullptr) return false;
    Bytes& inverse = inverses_.emplace_back(owned, Bytes()).second;
    const Command command{nullptr, part.body};
    const bool is_kept = owned->make_inverse(0, command, inverse) ||
                         owned->make_costly_inverse(0, command, InverseCost::kHigh, inverse);
    if (!is_kept) inverses_.pop_back();
    return is_kept;
  }
  void end_inverses(bool takes_back) {
    for (; !inverses_.empty(); inverses_.pop_back()) {
      const auto& [service, inverse] = inverses_.back();
      takes_back ? service->apply_inverse(0, inverse) : service->release_inverse(0, inverse);
    }
  }
  Answer execute_group(const AtomicHead& head, std::span<const AtomicCommand> parts) {
    bool is_undoable = all_or_nothing(head) && Rules{level()}.undoes_failed_groups();
    std::string replies;
    for (; !parts.empty(); parts = parts.subspan(1)) {
      const AtomicCommand& part = parts[0];
      const TestCommand alone{.body = {part.body.begin(), part.body.end()},
                              .service = part.service};
      if (is_undoable && !only_reads(alone) && !keep_inverse(part)) {
        const auto has_bound = [this](const AtomicCommand& each) { return is_bounded(each); };
        if (!std::ranges::all_of(parts, has_bound) || !has_room_for(parts)) {
          return {CommandStatus::kTooLarge, std::string(kCannotUndoText)};
        }
        is_undoable = false;
        end_inverses(false);
      }
      PartCost cost;
      part_cost = is_undoable ? &cost : nullptr;
      const Answer answer = execute_part(part);
      part_cost = nullptr;
      if (conditional(head) && replies.empty() && answer.status != CommandStatus::kOk) {
        return {CommandStatus::kRefused, ""};
      }
      if (is_undoable && (answer.status == CommandStatus::kNoSpace || cost.lacks_memory)) {
        return {CommandStatus::kNoSpace, ""};
      }
      const auto bytes = static_cast<std::uint32_t>(answer.bytes.size());
      const ReplyEntry entry{0, static_cast<std::uint8_t>(answer.status), 0, bytes};
      replies +=
          kv::text(system_body(entry)) + answer.bytes + std::string(padded(bytes) - bytes, 0);
    }
    return {CommandStatus::kOk, replies};
  }

  Bytes encode(const std::vector<Step>& steps, std::uint64_t sequence, std::uint16_t replier,
               bool indexed) {
    std::vector<TestCommand> commands;
    commands.reserve(steps.size());
    for (const Step& step : steps) commands.push_back(step.command);
    Bytes bytes = plain_batch(commands, sequence, replier);
    if (indexed) bytes = with_index(std::move(bytes));
    if (below(4) == 0) bytes.resize(packer_.pack(bytes));
    return bytes;
  }
  void expect(const std::vector<Step>& steps, std::uint64_t sequence) {
    for (std::uint32_t i = 0; i < steps.size(); ++i) answers_[{sequence, i}] = steps[i].answer;
  }
  Event decided(const std::vector<Step>& steps, std::uint16_t replier, bool indexed) {
    const std::uint64_t sequence = ++sequences_;
    if (replier == 0) expect(steps, sequence);
    return {DeliveryKind::kDecided, encode(steps, sequence, replier, indexed), sequence,
            ++instances_};
  }

  std::mt19937_64 random_;
  kv::CommandStream stream_;
  std::optional<ScriptStream> scripts_;
  const std::vector<std::unique_ptr<Service>> services_ =
      make_test_services(ReplicaOptions().limit_bytes);
  ServiceHarness harness_{kReplyBytesMax};
  BatchPacker packer_{256};
  std::array<Session, kSessions> sessions_;
  std::vector<Step> repeatable_;
  std::deque<std::pair<OwnedService*, Bytes>> inverses_;  // of the group that is being executed
  std::uint64_t sequences_ = 0;
  std::uint64_t instances_ = 0;
  std::vector<Event> events_;
  AnswerMap answers_;
};

}  // namespace annulus::statemachine
