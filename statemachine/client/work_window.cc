#include "statemachine/client/work_window.h"

#include <cmath>

namespace annulus::statemachine {
namespace {

/// This is enough for 32 workers and commands of tens of milliseconds.
constexpr Nanos kWorkWindowMax = kSecond;
/// Every window gets half a command more in each round, but at most this much, so that those of
/// all clients become alike.
constexpr Nanos kWorkWindowStep = 250 * kMicrosecond;
/// A pause forgets this part of itself with each command, so that all pauses become alike.
constexpr Nanos kPauseLeak = 16;
/// The pauses of cheaper commands are shorter in proportion, so clients share time and not turns.
constexpr Nanos kFullPauseCost = 10 * kMillisecond;
/// A pause at most doubles from this one on, so a single stall is soon forgotten.
constexpr Nanos kFirstPauseMax = 500 * kMillisecond;
constexpr Nanos kWorkPauseMax = 20 * kSecond;

}  // namespace

void WorkWindow::on_full(Nanos cost, Nanos now) {
  was_full_ = true;
  note_strain(cost, now);
}

/// The strain lasts until the commands that are under way should have ended.
void WorkWindow::note_strain(Nanos cost, Nanos now) {
  strained_until_ = std::max(strained_until_, now + 4 * std::max(target_for(cost), cost));
}

void WorkWindow::on_report(Nanos cost, Nanos backlog, Nanos sent_at, Nanos now) {
  backlog_ = backlog;
  round_backlog_ = std::max(round_backlog_, backlog);
  round_cost_ = std::max(round_cost_, cost);
  if (backlog > target_for(cost)) note_strain(cost, now);
  const bool ends_round = sent_at >= round_began_at_ && now >= round_ends_at_;
  if (window_ != 0 && ends_round) adjust_window(round_cost_, now);
  if (window_ == 0 && sent_at >= paused_at_) adjust_pause(cost, backlog, now);
}

/// A change shows only a round later, so each makes up for half of a small error. A long backlog
/// makes the round long too, so it is cut to twice the target at once.
void WorkWindow::adjust_window(Nanos cost, Nanos now) {
  const Nanos target = target_for(cost);
  const bool is_over = round_backlog_ > target;
  if (is_over || was_full_) {
    const double ratio =
        static_cast<double>(target) / static_cast<double>(std::max(round_backlog_, target / 4));
    const double factor = std::min(std::sqrt(ratio), 2 * ratio);
    // A window that is not used in full would shrink without any effect.
    const Nanos used = is_over ? std::min(window_, std::max(in_flight_, cost)) : window_;
    const auto scaled = static_cast<Nanos>(static_cast<double>(used) * factor);
    const Nanos step = std::min(cost / 2, kWorkWindowStep);
    window_ = is_over && scaled < cost ? 0 : std::min(scaled + step, kWorkWindowMax);
  }
  round_began_at_ = now;
  round_ends_at_ = now + round_backlog_ + cost;
  round_backlog_ = round_cost_ = 0;
  was_full_ = false;
}

/// The time for which a command has waited too long at its replica is waited in the client instead.
void WorkWindow::adjust_pause(Nanos cost, Nanos backlog, Nanos now) {
  const Nanos target = target_for(cost);
  const Nanos excess = (backlog - target) * std::min(cost, kFullPauseCost) / kFullPauseCost;
  const Nanos step = std::min(excess, std::max(pause_, kFirstPauseMax));
  const Nanos leak = pause_ / (backlog < target / 4 ? 2 : kPauseLeak);
  pause_ = std::clamp<Nanos>(pause_ - leak + step, 0, kWorkPauseMax);
  paused_at_ = now;
  resumes_at_ = now + pause_;
  if (pause_ != 0) return;
  window_ = cost;
  round_backlog_ = round_cost_ = 0;
}

}  // namespace annulus::statemachine
