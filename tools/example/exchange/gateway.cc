// A gateway of the exchange. It sends each line of the file ORDERS exactly once, also the lines
// that are appended later, and appends each event of its symbols exactly once to the file EVENTS.
// It may be killed at any moment, and started again with the same arguments. While the exchange is
// full, it waits.
//
//   exchange-gateway cluster.toml NAME ORDERS EVENTS SYMBOL...
#include <fcntl.h>
#include <poll.h>
#include <unistd.h>

#include <algorithm>
#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <iostream>
#include <map>
#include <optional>
#include <span>
#include <sstream>
#include <string>
#include <utility>
#include <vector>

#include "annulus/client.h"
#include "exchange.h"

namespace {

using annulus::Nanos;
using annulus::statemachine::CommandStatus;
using annulus::statemachine::SessionHandle;
using annulus::statemachine::SessionState;
using annulus::statemachine::SubmitOutcome;

/// An order for which the exchange had no memory is sent again after this time.
constexpr Nanos kRetryWhenFull = 500 * annulus::kMillisecond;

[[noreturn]] void fail(std::string_view why) {
  std::cerr << why << '\n';
  std::exit(1);
}

template <typename T>
T checked(annulus::Result<T> result) {
  if (!result) fail(result.error().message);
  return std::move(result).value();
}

void check(const annulus::Status& status) {
  if (!status) fail(status.error().message);
}

/// The input. The number of an order is that of its line, and an empty line is no order.
class OrderFile {
 public:
  explicit OrderFile(const std::string& path) : file_(path) {
    if (!file_) fail(path + " cannot be read");
  }

  /// Lets the next order be the first behind this number.
  void continue_after(std::uint64_t last) {
    file_.clear();
    file_.seekg(0);
    line_.clear();
    number_ = 0;
    last_ = last;
  }
  /// Finds the next order. Returns false if the file has none yet.
  bool peek() {
    while (number_ <= last_ || line_.empty()) {
      const std::streampos begin = file_.tellg();
      if (std::getline(file_, line_).eof()) {
        file_.clear();
        file_.seekg(begin);  // The rest of the line is still to be written.
        line_.clear();
        return false;
      }
      ++number_;
    }
    return true;
  }
  void pop() { last_ = number_; }
  std::uint64_t number() const { return number_; }
  std::span<const std::byte> command() const { return std::as_bytes(std::span(line_)); }

 private:
  std::ifstream file_;
  std::string line_;
  std::uint64_t number_ = 0;  // of line_
  std::uint64_t last_ = 0;
};

/// The output. A line has the symbol, the cursor and the event, so one write stores an event
/// together with the place behind it.
class EventFile {
 public:
  using Cursors = std::map<std::string, std::string>;  // by symbol

  explicit EventFile(const std::string& path)
      : descriptor_(open(path.c_str(), O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0644)) {
    if (descriptor_ < 0) fail(path + " cannot be written");
    if (lockf(descriptor_, F_TLOCK, 0) != 0) fail(path + " is used by another gateway");
    file_.open(path);
    off_t whole_bytes = 0;
    for (std::string line, symbol; !std::getline(file_, line).eof();) {
      std::istringstream words(line);
      if (words >> symbol) words >> stored_[symbol];
      whole_bytes += std::ssize(line) + 1;
    }
    if (ftruncate(descriptor_, whole_bytes) != 0) fail(path + " cannot be written");
    // The cursors will be acknowledged, and an earlier gateway may have died before it synced.
    const int directory =
        open(std::filesystem::canonical(path).parent_path().c_str(), O_RDONLY | O_CLOEXEC);
    if (fsync(descriptor_) != 0 || fsync(directory) != 0) fail(path + " cannot be synced");
    close(directory);
  }

  std::string cursor_of(const std::string& symbol) const {
    const auto found = stored_.find(symbol);
    return found != stored_.end() ? found->second
                                  : std::string(annulus::EventSubscriber::kKeptEvents);
  }
  void add(const annulus::EventSink::Event& event) {
    lines_.append(event.entity).append(" ").append(event.cursor).append(" ");
    lines_.append(event.bytes).append("\n");
    added_[std::string(event.entity)] = event.cursor;
  }
  /// Writes the added events to the disk, and returns the last cursor of each of their symbols.
  Cursors store() {
    if (lines_.empty()) return {};
    if (write(descriptor_, lines_.data(), lines_.size()) != std::ssize(lines_) ||
        fdatasync(descriptor_) != 0) {
      fail("the events cannot be stored");
    }
    lines_.clear();
    return std::exchange(added_, {});
  }

 private:
  const int descriptor_;
  std::ifstream file_;  // Closing it would release the lock.
  Cursors stored_;      // at the start
  Cursors added_;
  std::string lines_;
};

class Gateway final : public annulus::CompletionSink, public annulus::EventSink {
 public:
  Gateway(annulus::RemoteCluster& cluster, const std::string& name, OrderFile& orders,
          EventFile& events)
      : orders_(orders),
        events_(events),
        service_(checked(cluster.service("exchange"))),
        client_(*checked(cluster.make_client(*this))),
        session_(checked(client_.open_named_session(name, 256))),
        follower_(client_, *this, service_, name) {}

  void follow(const std::string& symbol) {
    check(follower_.follow(symbol, events_.cursor_of(symbol)));
  }

  [[noreturn]] void run() {
    for (annulus::dataplane::TscClock clock;;) {
      const annulus::dataplane::PollResult turn = client_.poll(clock.now(), 64);
      const bool has_sent = send_orders(clock.now());
      const bool has_acknowledged = acknowledge_events();
      if (turn.work == 0 && !has_sent && !has_acknowledged) wait(turn.deadline - clock.now());
    }
  }

 private:
  /// Returns true if the client has something new to send.
  bool send_orders(Nanos now) {
    const SessionState state = client_.session_state(session_);
    if (state == SessionState::kOpening || now < retry_at_) return false;
    if (state == SessionState::kExpired) {
      session_ = checked(client_.reopen_named_session(session_, now));
      knows_place_ = false;
      return true;
    }
    if (!std::exchange(knows_place_, true)) {
      // This fails if the session was refused, as it is once another gateway has taken the name.
      const std::uint64_t last = checked(client_.last_executed(session_));
      if (last >= refused_) std::cout << "continuing after order " << last << '\n' << std::flush;
      orders_.continue_after(last);
    }
    // No order goes out before the symbols keep their events for this gateway.
    is_consumer_ = is_consumer_ || follower_.is_settled();
    bool has_sent = false;
    for (; is_consumer_ && orders_.peek() && submit_order(now); orders_.pop()) has_sent = true;
    return has_sent;
  }

  bool submit_order(Nanos now) {
    const std::span<const std::byte> command = orders_.command();
    std::span<std::byte> body;
    const SubmitOutcome outcome =
        client_.submit(session_, service_, 0, static_cast<std::uint32_t>(command.size()),
                       orders_.number(), now, body);
    if (outcome == SubmitOutcome::kTooLarge) fail("a line of the orders is too long");
    if (outcome == SubmitOutcome::kAccepted) std::ranges::copy(command, body.begin());
    return outcome == SubmitOutcome::kAccepted;
  }

  /// The exchange may drop an event only when the gateway can no longer lose it.
  bool acknowledge_events() {
    const EventFile::Cursors stored = events_.store();
    for (const auto& [symbol, cursor] : stored) check(follower_.acknowledge(symbol, cursor));
    return !stored.empty();
  }

  void wait(Nanos until_deadline) const {
    // A file has no descriptor that signals new lines, so the wait is short.
    const timespec timeout{0, std::clamp<Nanos>(until_deadline, 0, 5 * annulus::kMillisecond)};
    pollfd input{client_.wait_descriptor(), POLLIN, 0};
    if (input.fd >= 0) ppoll(&input, 1, &timeout, nullptr);
  }

  void on_completions(std::span<const annulus::Completion> completions, Nanos now) override {
    for (const annulus::Completion& each : completions) {
      // These two expire the session, and send_orders() then sends the order again.
      if (each.status == CommandStatus::kNoSuchSession) continue;
      if (each.status == CommandStatus::kNoSpace) {
        retry_at_ = now + kRetryWhenFull;
        if (std::exchange(refused_, each.tag) == each.tag) continue;
      }
      const std::string_view reply(reinterpret_cast<const char*>(each.reply.data()),
                                   each.reply.size());
      std::cout << "order " << each.tag << ": " << to_string(each.status) << ' ' << reply << '\n';
    }
    std::cout << std::flush;
  }
  void on_event(const Event& event) override { events_.add(event); }
  void on_error(std::string_view symbol, annulus::EventSubscriber::Outcome outcome,
                std::string_view why) override {
    const std::string text = std::string(symbol) + ": " + std::string(why);
    if (outcome != annulus::EventSubscriber::Outcome::kUnavailable) fail(text);
    std::cerr << text << '\n';
  }

  OrderFile& orders_;
  EventFile& events_;
  const std::uint8_t service_;
  annulus::Client& client_;
  SessionHandle session_;
  annulus::EventFollower follower_;
  std::uint64_t refused_ = 0;  // the last order that has found the exchange full
  Nanos retry_at_ = 0;
  bool knows_place_ = false;
  bool is_consumer_ = false;
};

}  // namespace

int main(int argc, char** argv) {
  const std::vector<std::string> words(argv + 1, argv + argc);
  if (words.size() < 5) fail("arguments: CONFIG NAME ORDERS EVENTS SYMBOL...");
  check(annulus::offer_services({annulus::entity_service<Exchange>("exchange")}));
  const auto cluster = checked(annulus::RemoteCluster::open(words[0]));
  OrderFile orders(words[2]);
  EventFile events(words[3]);
  Gateway gateway(*cluster, words[1], orders, events);
  for (const std::string& symbol : std::span(words).subspan(4)) gateway.follow(symbol);
  gateway.run();
}
