// A ledger with transfers between two accounts, and holds that expire. Each account is an entity,
// and its events are its statement. test.cc checks it on a simulated cluster.
// A real one would also give each payment an id, so that a client can safely send it again.
#pragma once

#include <annulus/service.h>

#include <charconv>
#include <chrono>
#include <cstdint>
#include <optional>
#include <stdexcept>
#include <string>
#include <string_view>

/// deposit ACCOUNT AMOUNT
/// withdraw ACCOUNT AMOUNT ID         gives the same answer whenever it is sent again
/// transfer PAYER PAYEE AMOUNT
/// hold ACCOUNT AMOUNT MILLISECONDS   reserves money for that long, and returns the hold's number
/// capture PAYER PAYEE HOLD           pays the reserved money
/// balance ACCOUNT                    returns the balance, and how much of it is reserved
class Ledger final : public annulus::EntityService {
 public:
  static constexpr std::int64_t kNumberMax = 1'000'000'000'000;

  Target target(std::string_view command) const override {
    const std::string_view verb = take_word(command);
    const std::string_view account = take_word(command);
    if (verb == "transfer" || verb == "capture") {
      return Target::write(account).add(take_word(command));
    }
    return verb == "balance" ? Target::read(account) : Target::write(account);
  }

  /// An exception undoes the whole command, so no step has to check ahead for a later one.
  Reply execute(Context& account, std::string_view command) const override {
    const std::string_view verb = take_word(command);
    take_word(command);
    std::string reply = "OK";
    if (verb == "deposit") {
      book(account, "deposited", {.balance = take_number(command)});
    } else if (verb == "withdraw") {
      const std::int64_t amount = take_number(command);
      const std::int64_t id = take_number(command);
      if (command.empty()) return withdraw(account, amount, id);
    } else if (verb == "transfer") {
      Context& payee = account.other(take_word(command));
      pay(account, payee, take_number(command));
    } else if (verb == "hold") {
      const std::int64_t amount = take_number(command);
      const std::uint64_t hold = account.next_id();
      book(account, "held", {.held = amount});
      holds(account).put(hold, amount);
      account.set_timer(hold, account.now() + std::chrono::milliseconds(take_number(command)));
      reply = std::to_string(hold);
    } else if (verb == "capture") {
      Context& payee = account.other(take_word(command));
      const auto hold = static_cast<std::uint64_t>(take_number(command));
      if (!account.cancel_timer(hold)) return {annulus::CommandStatus::kNotFound, "no such hold"};
      pay(account, payee, release(account, hold, "captured"));
    } else if (verb == "balance") {
      reply = funds(account).find(0).value_or(Funds{}).text();
    } else {
      return {annulus::CommandStatus::kMalformed, "unknown command"};
    }
    if (!command.empty()) return {annulus::CommandStatus::kMalformed, "too many arguments"};
    return reply;
  }

  /// A timer can use only its own entity, which is why held money stays with the payer.
  void on_timer(Context& account, std::uint64_t hold) const override {
    release(account, hold, "expired");
  }

 private:
  struct Funds {
    std::int64_t balance = 0;
    std::int64_t held = 0;

    std::string text() const { return std::to_string(balance) + " " + std::to_string(held); }
    void save(annulus::StateWriter& out) const { out.put(balance, held); }
    void load(annulus::StateReader& in) { in.get(balance, held); }
  };

  /// Its only key is 0.
  static Map<int, Funds> funds(Context& account) { return account.map<int, Funds>("funds"); }
  static Map<std::uint64_t, std::int64_t> holds(Context& account) {
    return account.map<std::uint64_t, std::int64_t>("holds");
  }

  /// It reads the funds anew each time, because a payer may also be the payee.
  static void book(Context& account, const std::string& reason, Funds change) {
    Funds sum = funds(account).find(0).value_or(Funds{});
    sum.balance += change.balance;
    sum.held += change.held;
    if (sum.balance < sum.held) throw std::runtime_error("the account has too little money");
    if (sum.balance > kNumberMax) throw std::runtime_error("the balance would exceed 10^12");
    funds(account).put(0, sum);
    account.emit(reason + " " + change.text());
  }
  static Reply withdraw(Context& account, std::int64_t amount, std::int64_t id) {
    auto granted = account.map<std::int64_t, bool>("granted");
    if (!granted.contains(id)) {
      const Funds own = funds(account).find(0).value_or(Funds{});
      const bool is_covered = own.balance - own.held >= amount;
      if (is_covered) book(account, "withdrew", {.balance = -amount});
      granted.put(id, is_covered);
    }
    if (granted.find(id).value()) return "OK";
    account.keep_changes();  // Otherwise a later attempt might find enough money.
    return {annulus::CommandStatus::kRefused, "the account has too little money"};
  }
  static void pay(Context& payer, Context& payee, std::int64_t amount) {
    book(payer, "paid", {.balance = -amount});
    book(payee, "received", {.balance = amount});
  }
  static std::int64_t release(Context& account, std::uint64_t hold, const std::string& reason) {
    const std::int64_t amount = holds(account).find(hold).value();
    holds(account).erase(hold);
    book(account, reason, {.held = -amount});
    return amount;
  }

  static std::string_view take_word(std::string_view& text) {
    const std::string_view word = text.substr(0, text.find(' '));
    if (word.empty()) throw std::invalid_argument("an argument is missing");
    text.remove_prefix(word.size() < text.size() ? word.size() + 1 : word.size());
    return word;
  }
  static std::int64_t take_number(std::string_view& text) {
    const std::string_view word = take_word(text);
    const char* const end = word.data() + word.size();
    std::int64_t number = 0;
    if (std::from_chars(word.data(), end, number).ptr != end || number < 1 || number > kNumberMax) {
      throw std::invalid_argument("a number must be from 1 to 10^12");
    }
    return number;
  }
};
