// An exchange with limit orders for any number of symbols. Each symbol is an entity. Orders match
// by price and then by arrival, at the price of the resting order.
#pragma once

#include <algorithm>
#include <charconv>
#include <chrono>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <utility>

#include "annulus/service.h"

/// Command                                       Reply
///   buy|sell SYMBOL QUANTITY PRICE [EXPIRY_MS]    ORDER FILLED_QUANTITY
///   cancel SYMBOL ORDER                           the quantity that was still open
///   quote SYMBOL                                  BEST_BID BEST_ASK OPEN_ORDERS, with 0 for none
/// Events
///   fill RESTING_ORDER NEW_ORDER QUANTITY PRICE
///   expired ORDER QUANTITY
class Exchange : public annulus::EntityService {
 public:
  Target target(std::string_view command) const override {
    const std::string_view verb = take_word(command);
    const std::string_view symbol = take_word(command);
    return verb == "quote" ? Target::read(symbol) : Target::write(symbol);
  }

  Reply execute(Context& symbol, std::string_view command) const override {
    const std::string_view verb = take_word(command);
    if (take_word(command).empty()) return usage();
    if (verb == "buy" || verb == "sell") return place(symbol, verb == "buy", command);
    if (verb == "cancel") return cancel(symbol, command);
    if (verb == "quote" && command.empty()) return quote(symbol);
    return usage();
  }

  void on_timer(Context& symbol, std::uint64_t order) const override {
    symbol.emit("expired " + words(order, remove(symbol, order).value()));
  }

 private:
  using OrderId = std::uint64_t;
  using Quantity = std::int64_t;
  /// The price of an ask, or the negated price of a bid. The best order of a side has the lowest.
  using Rank = std::int64_t;

  static Map<std::pair<Rank, OrderId>, Quantity> side(Context& symbol, bool buys) {
    return symbol.map<std::pair<Rank, OrderId>, Quantity>(buys ? "bids" : "asks");
  }
  static Map<OrderId, Rank> orders(Context& symbol) { return symbol.map<OrderId, Rank>("orders"); }

  static Reply place(Context& symbol, bool buys, std::string_view arguments) {
    const Quantity quantity = take_number(arguments);
    const std::int64_t price = take_number(arguments);
    const bool expires = !arguments.empty();
    const std::int64_t expiry_ms = take_number(arguments);
    if (quantity == 0 || price == 0 || (expires && expiry_ms == 0) || !arguments.empty()) {
      return usage();
    }
    const OrderId order = symbol.next_id();
    const Rank rank = buys ? -price : price;
    const Quantity open = match(symbol, order, rank, quantity);
    if (open > 0) {
      side(symbol, buys).put({rank, order}, open);
      orders(symbol).put(order, rank);
      if (expires) symbol.set_timer(order, symbol.now() + std::chrono::milliseconds(expiry_ms));
    }
    return words(order, quantity - open);
  }

  /// Trades a new order against the other side, and returns the quantity that is left.
  static Quantity match(Context& symbol, OrderId order, Rank rank, Quantity open) {
    auto others = side(symbol, rank > 0);
    for (const auto& [key, offered] : others) {
      const auto [other_rank, other] = key;
      if (other_rank > -rank) break;
      const Quantity traded = std::min(open, offered);
      if (traded < offered) {
        others.put(key, offered - traded);
      } else {
        others.erase(key);
        orders(symbol).erase(other);
        symbol.cancel_timer(other);
      }
      symbol.emit("fill " + words(other, order, traded, std::abs(other_rank)));
      symbol.count("fills");
      open -= traded;
      if (open == 0) break;
    }
    return open;
  }

  static Reply cancel(Context& symbol, std::string_view arguments) {
    const auto order = static_cast<OrderId>(take_number(arguments));
    if (order == 0 || !arguments.empty()) return usage();
    const std::optional<Quantity> open = remove(symbol, order);
    if (!open) return {annulus::CommandStatus::kNotFound, "no such order is open"};
    symbol.cancel_timer(order);
    return words(*open);
  }

  static std::optional<Quantity> remove(Context& symbol, OrderId order) {
    const std::optional<Rank> rank = orders(symbol).find(order);
    if (!rank) return std::nullopt;
    auto book = side(symbol, *rank < 0);
    const std::optional<Quantity> open = book.find({*rank, order});
    book.erase({*rank, order});
    orders(symbol).erase(order);
    return open;
  }

  static Reply quote(Context& symbol) {
    const auto best = [](auto book) { return book.empty() ? 0 : book.begin()->first.first; };
    return words(-best(side(symbol, true)), best(side(symbol, false)), orders(symbol).size());
  }

  static Reply usage() {
    return {annulus::CommandStatus::kMalformed,
            "use 'buy|sell SYMBOL QUANTITY PRICE [EXPIRY_MS]', 'cancel SYMBOL ORDER' or "
            "'quote SYMBOL', with numbers from 1 to 10^15"};
  }

  static std::string_view take_word(std::string_view& text) {
    const std::string_view word = text.substr(0, text.find(' '));
    text.remove_prefix(std::min(word.size() + 1, text.size()));
    return word;
  }

  /// Returns 0 unless the next word is a number from 1 to 10^15.
  static std::int64_t take_number(std::string_view& text) {
    const std::string_view word = take_word(text);
    std::int64_t number = 0;
    const bool is_whole = std::from_chars(word.begin(), word.end(), number).ptr == word.end();
    return is_whole && number > 0 && number <= 1'000'000'000'000'000 ? number : 0;
  }

  static std::string words(auto first, auto... rest) {
    std::string text = std::to_string(first);
    (((text += ' ') += std::to_string(rest)), ...);
    return text;
  }
};
