// A gateway with a named session and a consumer, which dies at random and is started again. Half of
// the time it only seems dead, and goes on sending orders beside its successor. The simulator and
// chaos both run it, and its GatewayLedger judges.
#pragma once

#include <algorithm>
#include <array>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <utility>

#include "services/entity/event_follower.h"
#include "tests/support/gateway_ledger.h"

namespace annulus::tests {

struct GatewayOptions {
  std::uint32_t index = 0;
  std::uint8_t service = 0;
  Nanos order_gap_max = 0;
  Nanos life_max = 0;
  std::function<statemachine::ClientOptions()> client;  // for each start
};

/// One life of a gateway.
class GatewayProcess final : private statemachine::CompletionSink, private statemachine::EventSink {
 public:
  GatewayProcess(const GatewayOptions& options, const consensus::Configuration& members,
                 dataplane::Transport& transport, GatewayLedger& ledger, sim::Rng rng)
      : options_(options),
        ledger_(ledger),
        own_(ledger.gateways[options.index]),
        rng_(rng),
        client_(client_options(), members, transport, *this),
        follower_(client_, *this, options.service, "consumer" + std::to_string(options.index)),
        session_(client_.open_named_session("gateway" + std::to_string(options.index), 16).value()),
        executed_before_(own_.executed),
        repeats_events_(rng_.coin()) {
    for (std::uint32_t entity = 0; entity < GatewayLedger::kEntities; ++entity) {
      const std::string cursor = repeats_events_ ? "-" : own_.feeds[entity].cursor;
      CHECK(follower_.follow(GatewayLedger::entity_name(entity), cursor).ok());
    }
  }

  /// It consumes no more events, because its successor does.
  void seem_dead() { seems_dead_ = true; }
  /// Once the successor holds the consumer, this life must get no event of a later order.
  void note_successor(const GatewayProcess& successor) {
    if (!holds_consumer_ || !successor.holds_consumer_ || last_visible_) return;
    last_visible_.emplace();
    std::ranges::transform(ledger_.gateways, last_visible_->begin(),
                           &GatewayLedger::Gateway::submitted);
  }
  bool is_refused() const {
    return client_.session_state(session_) == statemachine::SessionState::kRefused;
  }

  dataplane::PollResult poll(Nanos now, std::uint32_t budget) {
    dataplane::PollResult result = client_.poll(now, budget);
    own_.is_consumer |= follower_.is_settled();
    holds_consumer_ |= !seems_dead_ && follower_.is_settled();
    if (std::exchange(refusals_seen_, ledger_.refusals) != ledger_.refusals) acknowledge_all();
    if (client_.session_state(session_) == statemachine::SessionState::kExpired) {
      executed_before_ = own_.executed;
      session_ = client_.reopen_named_session(session_, now).value();
      sent_.reset();
      ++ledger_.counts["gateway.reopened"];
      ++result.work;
    }
    if (!client_.session_ready(session_)) return result;
    if (!sent_) {
      sent_ = client_.last_executed(session_).value();
      ledger_.on_opened(options_.index, *sent_, executed_before_);
      ledger_.counts["gateway.opened_behind_input"] += *sent_ < own_.submitted ? 1 : 0;
      ledger_.counts["gateway.opened_ahead_of_replies"] += *sent_ > executed_before_ ? 1 : 0;
    }
    const std::uint64_t sent_before = *sent_;
    while (send_order(now)) continue;
    result.work += *sent_ != sent_before ? 1 : 0;
    result.deadline = std::min(result.deadline, order_at_ > now ? order_at_ : now + kMillisecond);
    return result;
  }

 private:
  statemachine::ClientOptions client_options() {
    statemachine::ClientOptions client = options_.client();
    client.epoch = rng_.next() | 1U;
    client.sessions_max = 32;
    client.batch_commands = sim::pick(rng_, {1U, 3U, 256U});
    return client;
  }

  /// Only acknowledgements free the memory of a full service.
  void acknowledge_all() {
    for (std::uint32_t entity = 0; entity < GatewayLedger::kEntities && !seems_dead_; ++entity) {
      if (last_cursors_[entity].empty()) continue;
      CHECK(follower_.acknowledge(GatewayLedger::entity_name(entity), last_cursors_[entity]).ok());
    }
  }

  /// Returns true if another order may follow at once.
  bool send_order(Nanos now) {
    const std::uint64_t number = GatewayLedger::order_after(options_.index, *sent_);
    const bool may_be_new =
        (!ledger_.is_ending || own_.submitted == 0) && now >= order_at_ &&
        std::ranges::all_of(ledger_.gateways, &GatewayLedger::Gateway::is_consumer);
    if (number > own_.submitted && !may_be_new) return false;
    const std::string command = GatewayLedger::command_for(options_.index, number);
    // Some orders time out in the client or on their way, while later ones follow them.
    const bool times_out = !ledger_.is_ending && rng_.below(24) == 0;
    const Nanos deadline = !times_out ? 0 : rng_.coin() ? 1 : rng_.between(1, 100) * kMicrosecond;
    std::span<std::byte> body;
    if (client_.submit(session_, options_.service, 0, static_cast<std::uint32_t>(command.size()),
                       number, now, body, deadline) != statemachine::SubmitOutcome::kAccepted) {
      return false;
    }
    std::ranges::copy(std::as_bytes(std::span(command)), body.begin());
    sent_ = number;
    own_.submitted = std::max(own_.submitted, number);
    if (rng_.below(3) == 0) order_at_ = now + rng_.between(1, options_.order_gap_max);
    return !times_out || rng_.coin();
  }

  void on_completions(std::span<const statemachine::Completion> completions,
                      Nanos /*now*/) override {
    using enum statemachine::CommandStatus;
    for (const statemachine::Completion& each : completions) {
      if (each.status == kOk || each.status == kReplyDropped) {
        ledger_.on_executed(options_.index, each.tag);
      } else if (each.status == kNoSpace &&
                 client_.session_state(each.session) != statemachine::SessionState::kReady) {
        // The session has expired, and the order is sent again after its reopening.
        ledger_.counts["gateway.refused_for_memory"] = ++ledger_.refusals;
      } else if (each.status != kOutcomeUnknown && each.status != kNoSuchSession &&
                 each.status != kNotSent) {
        ledger_.fail("order " + std::to_string(each.tag) + " ends with " + to_string(each.status));
      }
    }
  }
  void on_event(const Event& event) override {
    const auto entity = static_cast<std::uint32_t>(event.entity.back() - '0');
    GatewayLedger::Feed& feed = own_.feeds[entity];
    if (last_visible_) ledger_.check_visible(*last_visible_, event.bytes);
    if (seems_dead_) return;
    // Behind the consumer's last acknowledgement come the events that it has not acknowledged.
    if (repeats_events_ && event.number <= feed.consumed && event.number > last_events_[entity]) {
      ++ledger_.counts["gateway.events_repeated"];
    } else {
      ledger_.consume(feed, entity, event.number, event.bytes.substr(0, event.bytes.find(' ')));
      feed.cursor = event.cursor;
    }
    last_events_[entity] = event.number;
    last_cursors_[entity] = event.cursor;
    if (rng_.coin()) CHECK(follower_.acknowledge(event.entity, event.cursor).ok());
  }
  void on_error(std::string_view entity, statemachine::EventSubscriber::Outcome outcome,
                std::string_view why) override {
    using enum statemachine::EventSubscriber::Outcome;
    if (seems_dead_ && outcome == kTakenOver) ++ledger_.counts["gateway.consumer_taken_over"];
    if (seems_dead_ || outcome == kUnavailable) return;
    const auto index = static_cast<std::uint32_t>(entity.back() - '0');
    // A predecessor that was still registering may take the consumer from this life.
    if (outcome == kTakenOver) {
      holds_consumer_ = false;
      last_events_[index] = own_.feeds[index].consumed;
      CHECK(follower_.follow(entity, own_.feeds[index].cursor).ok());
      return;
    }
    ledger_.fail("the events of " + std::string(entity) + " end: " + std::string(why));
  }

  const GatewayOptions& options_;
  GatewayLedger& ledger_;
  GatewayLedger::Gateway& own_;
  sim::Rng rng_;
  statemachine::Client client_;
  statemachine::EventFollower follower_;
  statemachine::SessionHandle session_;
  std::uint64_t executed_before_;
  const bool repeats_events_;  // It begins where the cluster has its consumer.
  std::array<std::uint64_t, GatewayLedger::kEntities> last_events_{};
  std::array<std::string, GatewayLedger::kEntities> last_cursors_;
  std::uint64_t refusals_seen_ = 0;
  std::optional<std::uint64_t> sent_;  // It is empty until the session is ready.
  Nanos order_at_ = 0;
  bool seems_dead_ = false;
  bool holds_consumer_ = false;  // It has taken the consumer over in all entities.
  std::optional<GatewayLedger::Orders> last_visible_;
};

class Gateway final : public dataplane::Stage {
 public:
  /// Its lives use the two transports in turn. Those, the members and the ledger outlive it.
  Gateway(GatewayOptions options, const consensus::Configuration& members,
          std::array<dataplane::Transport*, 2> transports, GatewayLedger& ledger, sim::Rng rng)
      : options_(std::move(options)),
        members_(members),
        transports_(transports),
        ledger_(ledger),
        rng_(rng) {}

  const char* name() const override { return "gateway"; }
  dataplane::PollResult poll(Nanos now, std::uint32_t budget) override {
    const bool is_over = ledger_.is_ending && ledger_.is_complete();
    std::unique_ptr<GatewayProcess>& current = lives_[starts_ % 2];
    std::unique_ptr<GatewayProcess>& earlier = lives_[(starts_ + 1) % 2];
    if (earlier != nullptr && current != nullptr) earlier->note_successor(*current);
    if (earlier != nullptr && now >= earlier_ends_at_) {
      if (earlier->is_refused()) ++ledger_.counts["gateway.shut_out"];
      earlier.reset();
    }
    if (is_over) {
      lives_ = {};
    } else if (current == nullptr || current->is_refused() ||
               (now >= dies_at_ && !ledger_.is_ending)) {
      restart(now);
    }
    dataplane::PollResult result{0, is_over || ledger_.is_ending ? kNever : dies_at_};
    for (std::size_t i = 0; i < lives_.size(); ++i) {
      const dataplane::PollResult turn =
          lives_[i] != nullptr ? lives_[i]->poll(now, budget) : drop_frames(*transports_[i], now);
      result = {result.work + turn.work, std::min(result.deadline, turn.deadline)};
    }
    return result;
  }

 private:
  void restart(Nanos now) {
    std::unique_ptr<GatewayProcess>& dying = lives_[starts_ % 2];
    if (dying != nullptr) {
      ++ledger_.counts["gateway.deaths"];
      dying->seem_dead();
      if (rng_.coin() || dying->is_refused()) dying.reset();
    }
    const std::size_t next = ++starts_ % 2;
    lives_[next].reset();
    lives_[next] = std::make_unique<GatewayProcess>(options_, members_, *transports_[next], ledger_,
                                                    rng_.fork());
    earlier_ends_at_ = now + rng_.between(0, options_.life_max / 2);
    dies_at_ = now + rng_.between(1, options_.life_max);
  }

  static dataplane::PollResult drop_frames(dataplane::Transport& transport, Nanos now) {
    std::array<dataplane::RxFrame, 32> frames;
    const std::uint32_t dropped = transport.receive(now, frames);
    return {dropped, transport.flush(now)};
  }

  const GatewayOptions options_;
  const consensus::Configuration& members_;
  const std::array<dataplane::Transport*, 2> transports_;
  GatewayLedger& ledger_;
  sim::Rng rng_;
  std::array<std::unique_ptr<GatewayProcess>, 2> lives_;
  std::uint64_t starts_ = 0;
  Nanos dies_at_ = 0;
  Nanos earlier_ends_at_ = 0;
};

}  // namespace annulus::tests
