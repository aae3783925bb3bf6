// A gateway of the exchange. It sends each line of the file ORDERS exactly once, also the lines
// that are appended later, and appends each event of its symbols exactly once to the file EVENTS.
// It may be killed at any moment and started again, also after a restore or with a new ORDERS. It
// notes beside EVENTS, in NAME.sent, what it has sent. While the exchange is full, it waits.
//   exchange-gateway cluster.toml NAME ORDERS EVENTS SYMBOL...
#include <fcntl.h>
#include <poll.h>
#include <unistd.h>

#include <algorithm>
#include <cstdlib>
#include <filesystem>
#include <format>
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

/// A file that only grows, by whole lines.
class Journal {
 public:
  Journal(std::string path, bool is_exclusive)
      : path_(std::move(path)),
        descriptor_(open(path_.c_str(), O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0644)) {
    if (descriptor_ < 0) fail(path_ + " cannot be written");
    if (is_exclusive && lockf(descriptor_, F_TLOCK, 0) != 0) {
      fail(path_ + " is used by another gateway");
    }
    file_.open(path_);
    off_t whole_bytes = 0;
    for (std::string line; !std::getline(file_, line).eof();) whole_bytes += std::ssize(line) + 1;
    if (ftruncate(descriptor_, whole_bytes) != 0) fail(path_ + " cannot be written");
    // The gateway will rely on these lines, and an earlier one may have died before it synced.
    const int directory =
        open(std::filesystem::canonical(path_).parent_path().c_str(), O_RDONLY | O_CLOEXEC);
    if (fsync(descriptor_) != 0 || fsync(directory) != 0) fail(path_ + " cannot be synced");
    close(directory);
  }

  const std::string& path() const { return path_; }
  std::istream& from_start() {
    file_.clear();
    return file_.seekg(0);
  }
  void append(std::string_view lines, bool syncs = true) {
    if (write(descriptor_, lines.data(), lines.size()) != std::ssize(lines) ||
        (syncs && fdatasync(descriptor_) != 0)) {
      fail(path_ + " cannot be written");
    }
  }

 private:
  const std::string path_;
  const int descriptor_;
  std::ifstream file_;  // Closing it would release the lock.
};

/// The number of an order has its line in the low half, and counts the files in the high half.
constexpr std::uint64_t kLinesPerFile = std::uint64_t{1} << 32U;
std::uint64_t line_of(std::uint64_t number) { return number % kLinesPerFile; }

/// The input. An empty line is no order, and neither is one that begins with '#'.
///
/// The cluster knows only the last number, so a journal says which file the numbers belong to. It
/// has the number and the hash up to each line at which sending has paused. For line 0 it has the
/// hash of the first line, by which a file is recognized.
class OrderFile {
 public:
  /// A gateway that `has_events` and no journal is taken to be at its first file.
  OrderFile(const std::string& path, Journal& sent, bool has_events)
      : path_(path), file_(path), sent_(sent), has_events_(has_events) {
    if (!file_) fail(path + " cannot be read");
  }

  /// Lets the next order be the first that has not been executed, if `last` is the last that has.
  /// Returns false if the file has no line yet.
  bool continue_after(std::uint64_t last) {
    rewind(0);
    if (!read_line()) return false;
    const std::uint64_t first = hash_;
    const std::uint64_t start = last - line_of(last);
    Marks marks = read_marks(last);
    const bool is_unmarked = last != 0 && !marks.firsts.contains(start);
    if (is_unmarked) {
      if (start != 0 || !has_events_) {
        fail(
            std::format("{} does not say which file the executed orders came from. Copy it from "
                        "the gateway that has sent them. If they are the first {} lines of {}, "
                        "add the line '{} {}' to it",
                        sent_.path(), line_of(last), path_, start, first));
      }
      marks.firsts[0] = first;
    }
    if (last == 0 || marks.firsts[start] != first) {
      begin_file(last == 0 ? 0 : start + kLinesPerFile, first, marks, last);
      return true;
    }
    // If the execution has ended between two marks, only the later one covers its last lines.
    const bool is_between = marks.executed.number != last && marks.unexecuted.number != 0 &&
                            marks.unexecuted.number < start + kLinesPerFile;
    const Mark covering = is_between ? marks.unexecuted : marks.executed;
    for (rewind(start); number_ < std::max(last, covering.number);) {
      if (!read_line() || (number_ == covering.number && hash_ != covering.hash)) {
        refuse(std::format("lacks the {} lines that were executed", line_of(last)));
      }
    }
    if (is_unmarked) sent_.append(std::format("0 {}\n", first));
    for (rewind(start); number_ < last && read_line();) pop();
    return true;
  }
  /// Finds the next order. Returns false if the file has none yet.
  bool peek() {
    while (line_.empty() || line_[0] == '#') {
      if (!read_line()) return false;
    }
    return true;
  }
  void pop() {
    line_.clear();
    popped_ = {number_, hash_};
  }
  /// A crash may lose this mark, which only makes the next comparison cover fewer lines.
  void mark_sent() { sent_.append(std::format("{} {}\n", popped_.number, popped_.hash), false); }
  std::uint64_t number() const { return number_; }
  std::span<const std::byte> command() const { return std::as_bytes(std::span(line_)); }

 private:
  struct Mark {
    std::uint64_t number = 0;
    std::uint64_t hash = 0;
  };
  struct Marks {
    std::map<std::uint64_t, std::uint64_t> firsts;  // by the number of line 0
    Mark executed;                                  // the last mark of an executed line
    Mark unexecuted;                                // the first mark beyond those, if there is one
  };

  Marks read_marks(std::uint64_t last) {
    Marks marks;
    std::istream& lines = sent_.from_start();
    for (std::uint64_t number = 0, hash = 0; lines >> number >> hash;) {
      if (line_of(number) == 0) {
        // Another file that begins here replaces those whose orders a restore has undone.
        const bool is_other = std::exchange(marks.firsts[number], hash) != hash;
        if (marks.executed.number > number) marks.executed = {};
        if (is_other && marks.unexecuted.number > number) marks.unexecuted = {};
      } else if (number <= last) {
        marks.executed = {number, hash};
      } else if (marks.unexecuted.number == 0) {
        marks.unexecuted = {number, hash};
      }
    }
    return marks;
  }
  void begin_file(std::uint64_t start, std::uint64_t first, Marks& marks, std::uint64_t last) {
    for (const auto& [number, hash] : marks.firsts) {
      if (number < start && hash == first) refuse("a later file has followed that");
    }
    const std::uint64_t unfinished = marks.unexecuted.number - line_of(marks.unexecuted.number);
    if (marks.unexecuted.number != 0 && marks.firsts[unfinished] != first) {
      fail(
          std::format("some orders of the file before {} were not executed, or were undone. Start "
                      "with that file first. To give them up, delete the lines of {} whose first "
                      "number is above {}",
                      path_, sent_.path(), last));
    }
    sent_.append(std::format("{} {}\n", start, first));
    rewind(start);
  }
  [[noreturn]] void refuse(std::string_view but) const {
    fail(
        std::format("{} begins like a file that was sent before, but {}. If its orders are new, "
                    "give it a first line of its own, such as '# ' and the date",
                    path_, but));
  }
  void rewind(std::uint64_t start) {
    file_.clear();
    file_.seekg(0);
    line_.clear();
    number_ = start;
    hash_ = 0xcbf29ce484222325;  // FNV-1a, which is the same in every build
  }
  bool read_line() {
    const std::streampos begin = file_.tellg();
    if (std::getline(file_, line_).eof()) {
      file_.clear();
      file_.seekg(begin);  // The rest of the line is still to be written.
      line_.clear();
      std::error_code unknown;
      if (std::cmp_less(std::filesystem::file_size(path_, unknown), std::streamoff{begin})) {
        fail(path_ + " has become shorter. Start the gateway again to send another file");
      }
      return false;
    }
    ++number_;
    for (const unsigned char byte : line_ + '\n') hash_ = (hash_ ^ byte) * 0x100000001b3;
    return true;
  }

  const std::string path_;
  std::ifstream file_;
  Journal& sent_;
  const bool has_events_;
  std::string line_;
  std::uint64_t number_ = 0;  // of the last line that was read
  std::uint64_t hash_ = 0;    // of all lines up to that one
  Mark popped_;               // These two as of the last pop().
};

/// The output. A line has the symbol, the cursor and the event, so one write stores an event
/// together with the place behind it. A line that undoes an event has the cursor before the event,
/// the word "undone", and then the event's own cursor and text.
class EventFile {
 public:
  using Cursors = std::map<std::string, std::string>;  // by symbol

  explicit EventFile(const std::string& path) : journal_(path, true) {
    std::istream& lines = journal_.from_start();
    for (std::string line, symbol; std::getline(lines, line);) {
      std::istringstream words(line);
      if (words >> symbol) words >> stored_[symbol];
    }
  }

  bool was_empty() const { return stored_.empty(); }
  std::string cursor_of(const std::string& symbol) const {
    const auto found = stored_.find(symbol);
    return found != stored_.end() ? found->second
                                  : std::string(annulus::EventSubscriber::kKeptEvents);
  }
  void add(const annulus::EventSink::Event& event) {
    lines_.append(event.entity).append(" ").append(event.cursor).append(" ");
    lines_.append(event.bytes).append("\n");
    added_[std::string(event.entity)] = event.cursor;
    standing_.erase(std::string(event.entity));
  }
  /// Writes the added events to the disk, and returns the last cursor of each of their symbols.
  Cursors store() {
    if (!lines_.empty()) journal_.append(lines_);
    lines_.clear();
    return std::exchange(added_, {});
  }
  /// Marks the symbol's last event as undone. Returns the cursor before it, unless it has no event.
  std::optional<std::string> undo_last(const std::string& symbol) {
    journal_.append(std::exchange(lines_, {}));
    added_.erase(symbol);
    if (!standing_.contains(symbol)) standing_[symbol] = read_standing(symbol);
    std::vector<std::string>& events = standing_[symbol];
    if (events.empty()) return std::nullopt;
    const std::string undone = std::move(events.back());
    events.pop_back();
    std::string cursor(events.empty() ? annulus::EventSubscriber::kKeptEvents
                                      : events.back().substr(0, events.back().find(' ')));
    journal_.append(std::format("{} {} undone {}\n", symbol, cursor, undone));
    return cursor;
  }

 private:
  /// Returns the cursor and the text of each of the symbol's events that has not been undone.
  std::vector<std::string> read_standing(const std::string& symbol) {
    std::vector<std::string> events;
    std::istream& lines = journal_.from_start();
    for (std::string line; std::getline(lines, line);) {
      if (!line.starts_with(symbol + ' ')) continue;
      if (!line.contains(" undone ")) {
        events.push_back(line.substr(symbol.size() + 1));
      } else if (!events.empty()) {
        events.pop_back();
      }
    }
    return events;
  }

  Journal journal_;
  Cursors stored_;  // at the start
  Cursors added_;
  std::string lines_;
  std::map<std::string, std::vector<std::string>> standing_;  // of symbols that are being undone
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
    if (!knows_place_) {
      // This fails if the session was refused, as it is once another gateway has taken the name.
      const std::uint64_t last = checked(client_.last_executed(session_));
      if (!orders_.continue_after(last)) return false;
      knows_place_ = true;
      if (last >= refused_) {
        std::cout << "continuing after order " << line_of(orders_.number()) << '\n' << std::flush;
      }
    }
    // No order goes out before the symbols keep their events for this gateway.
    is_consumer_ = is_consumer_ || follower_.is_settled();
    bool has_sent = false;
    for (; is_consumer_ && orders_.peek() && submit_order(now); orders_.pop()) has_sent = true;
    if (has_sent) orders_.mark_sent();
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
      std::cout << "order " << line_of(each.tag) << ": " << to_string(each.status) << ' ' << reply
                << '\n';
    }
    std::cout << std::flush;
  }
  void on_event(const Event& event) override { events_.add(event); }
  void on_error(std::string_view symbol, annulus::EventSubscriber::Outcome outcome,
                std::string_view why) override {
    // The exchange refuses the cursor of each event that a restore or a promotion has undone.
    if (outcome == annulus::EventSubscriber::Outcome::kRestored) {
      const std::optional<std::string> before = events_.undo_last(std::string(symbol));
      if (before) return check(follower_.follow(symbol, *before));
    }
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
  EventFile events(words[3]);
  Journal sent(std::filesystem::path(words[3]).replace_filename(words[1] + ".sent"), false);
  OrderFile orders(words[2], sent, !events.was_empty());
  Gateway gateway(*cluster, words[1], orders, events);
  for (const std::string& symbol : std::span(words).subspan(4)) gateway.follow(symbol);
  gateway.run();
}
