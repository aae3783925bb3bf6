#include "tests/chaos/entities/timer_client.h"

namespace annulus::chaos {
namespace {

constexpr Nanos kTimerRoundInterval = 100 * kMillisecond;
constexpr std::size_t kTimerCommandsPendingMax = 32;
constexpr std::uint64_t kTimerDelayMsMax = 3'000;

std::string timer_entity(std::size_t entity) { return "timers" + std::to_string(entity); }

std::int64_t calendar_ms(Nanos time) { return calendar_time(time) / kMillisecond; }

}  // namespace

void TimerClient::poll(bool is_silent) {
  for (Pipeline* pipeline : {&commands_, &subscriber_}) {
    pipeline->connect();
    if (const Status polled = pipeline->poll(); !polled && status_) {
      status_ = Error{"unexpected-reply: through " + client_name(server_) + ", " +
                      polled.error().message};
    }
  }
  if (is_silent || run_time() < send_at_) return;
  send_at_ = run_time() + kTimerRoundInterval;
  if (commands_.is_open() && commands_.outstanding() < kTimerCommandsPendingMax && !is_finishing_) {
    set_timer(random_.below(kEntities));
    read_clock(random_.below(kEntities));
  }
  if (subscriber_.is_open() && subscriber_.outstanding() == 0) {
    read_events(event_reads_++ % kEntities);
  }
}

void TimerClient::set_timer(std::size_t entity) {
  const std::uint64_t timer = checks_[entity].new_timer();
  const std::int64_t earlier_ms = checks_[entity].latest_ms();
  const auto on_set = [=, this](const Reply& now, const Interval& call) {
    const std::int64_t lag_ms =
        features_.is_excused(call) ? 0 : calendar_ms(call.begin) - now.integer();
    expect(checks_[entity].on_acknowledged(timer, lag_ms), entity);
    expect(checks_[entity].on_now(now.integer(), earlier_ms, calendar_ms(call.end)), entity);
  };
  const std::string argument =
      std::to_string(timer) + "," + std::to_string(1 + random_.below(kTimerDelayMsMax));
  commands_.send({"SERVICE.CALL", kJournal, "set", argument, timer_entity(entity)}, on_set);
}

void TimerClient::read_clock(std::size_t entity) {
  const std::int64_t earlier_ms = checks_[entity].latest_ms();
  const auto on_read = [=, this](const Reply& now, const Interval& call) {
    expect(checks_[entity].on_now(now.integer(), earlier_ms, calendar_ms(call.end)), entity);
  };
  commands_.send({"SERVICE.READ", kJournal, "now", "-", timer_entity(entity)}, on_read);
}

void TimerClient::read_events(std::size_t entity) {
  const auto on_page = [this, entity](const Reply& page, const Interval& call) {
    Cursor& cursor = cursors_[entity];
    cursor.text = page.elements.at(0).text;
    for (const Reply& each : page.elements.at(1).elements) {
      if (!status_) return;
      const TimerEvent event = TimerEvent::parse(each.elements.at(1).text);
      expect(checks_[entity].on_event(event, cursor.seen++, calendar_ms(call.end)), entity);
    }
  };
  subscriber_.send(
      {"SERVICE.EVENTS", kJournal, timer_entity(entity), cursors_[entity].text, "BLOCK", "50"},
      on_page);
}

Status TimerClient::check_finished() const {
  if (commands_.outstanding() != 0) return Error{client_name(server_) + " owes replies"};
  for (std::size_t entity = 0; entity < kEntities; ++entity) {
    const Status finished = checks_[entity].check_finished(cursors_[entity].seen);
    if (!finished) return located(finished.error(), entity);
  }
  return {};
}

void TimerClient::expect(const Status& judged, std::size_t entity) {
  if (!judged && status_) status_ = located(judged.error(), entity);
}

Error TimerClient::located(const Error& anomaly, std::size_t entity) const {
  return Error{anomaly.message + ", in " + timer_entity(entity) + " through " +
               client_name(server_)};
}

}  // namespace annulus::chaos
