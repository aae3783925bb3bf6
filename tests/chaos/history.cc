#include "tests/chaos/history.h"

#include <algorithm>
#include <chrono>

namespace annulus::chaos {
namespace {

std::string describe_result(const Access& access) {
  if (access.is_write) return access.length == 0 ? "" : " at " + std::to_string(access.length);
  if (access.seen.empty()) return " = nil";
  return " = #" + std::to_string(access.seen.back()) +
         (access.key.is_appended() ? " at " + std::to_string(access.seen.size()) : "");
}

std::string seconds_text(Nanos time) {
  return time == kNever ? "never" : std::to_string(static_cast<double>(time) / kSecond);
}

}  // namespace

std::string Key::name() const {
  constexpr const char* kPrefixes[] = {"string", "list", "register", "large", "", "entity"};
  return kPrefixes[static_cast<int>(type)] + std::to_string(number) +
         (tag == 0 ? "" : "{" + std::to_string(tag) + "}");
}

bool Transaction::writes() const { return std::ranges::any_of(accesses, &Access::is_write); }

Nanos run_time() {
  static const auto kStart = std::chrono::steady_clock::now();
  return std::chrono::nanoseconds(std::chrono::steady_clock::now() - kStart).count();
}

Nanos calendar_time(Nanos time) {
  while (true) {
    const Nanos before = run_time();
    const std::chrono::nanoseconds calendar = std::chrono::system_clock::now().time_since_epoch();
    // The thread may have been descheduled between the two clocks.
    if (run_time() - before < kMillisecond) return calendar.count() - before + time;
  }
}

Transaction& record(Transaction transaction, History& history) {
  transaction.id = static_cast<TransactionId>(history.size() + 1);
  transaction.sent = run_time();
  return history.emplace_back(std::move(transaction));
}

std::string client_name(std::uint32_t client) {
  return client == kNativeClient ? "the native client" : "server" + std::to_string(client + 1);
}

std::string describe(const Transaction& transaction) {
  constexpr const char* kForms[] = {"command", "MULTI", "WATCH", "script"};
  constexpr const char* kOutcomes[] = {"; outcome unknown", "", "; reply lost", "; not executed",
                                       "; unexpected reply"};
  std::string text =
      "#" + std::to_string(transaction.id) + " " + seconds_text(transaction.sent) + " to " +
      seconds_text(transaction.ended) + ", " + client_name(transaction.client) + ", connection " +
      std::to_string(transaction.connection) + ", " + kForms[static_cast<int>(transaction.form)];
  for (const Access& access : transaction.accesses) {
    text += (access.is_write ? ", write " : ", read ") + access.key.name();
    if (transaction.outcome == Outcome::kAnswered) text += describe_result(access);
  }
  text += kOutcomes[static_cast<int>(transaction.outcome)];
  return transaction.error.empty() ? text : text + " (" + transaction.error + ")";
}

}  // namespace annulus::chaos
