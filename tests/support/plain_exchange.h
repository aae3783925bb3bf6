// The order book of tools/example/exchange/ on std::map, without replication. Tests compare the
// example's results with it, and the benchmark its speed. It expects well-formed commands.
#pragma once

#include <algorithm>
#include <charconv>
#include <cstdint>
#include <deque>
#include <map>
#include <set>
#include <string>
#include <string_view>
#include <utility>

namespace annulus {

class PlainExchange {
 public:
  std::string execute(std::string_view command) {
    const std::string_view verb = take_word(command);
    Book& book = books_[std::string(take_word(command))];
    const std::int64_t first = take_number(command);
    if (verb == "cancel") {
      return book.orders.contains(first) ? text(remove(book, first)) : "no such order is open";
    }
    const std::int64_t price = take_number(command);
    return place(book, first, verb == "buy" ? -price : price, take_number(command));
  }
  void advance(std::int64_t now_ms) {
    now_ms_ = now_ms;
    for (auto& [symbol, book] : books_) {
      while (!book.expiries.empty() && book.expiries.begin()->first <= now_ms) {
        const std::int64_t id = book.expiries.begin()->second;
        emit(book, "expired " + text(id, remove(book, id)));
      }
    }
  }
  const std::deque<std::string>& events(const std::string& symbol) { return books_[symbol].events; }

 private:
  using Pair = std::pair<std::int64_t, std::int64_t>;
  struct Book {
    std::map<Pair, std::int64_t> bids;  // from the negated price and the id to the quantity
    std::map<Pair, std::int64_t> asks;
    std::map<std::int64_t, Pair> orders;  // from the id to the signed price and the expiry
    std::set<Pair> expiries;
    std::deque<std::string> events;
    std::int64_t id_last = 0;
  };

  std::string place(Book& book, std::int64_t quantity, std::int64_t rank, std::int64_t life) const {
    const std::int64_t id = ++book.id_last;
    auto& others = rank > 0 ? book.bids : book.asks;
    std::int64_t open = quantity;
    while (open > 0 && !others.empty() && others.begin()->first.first <= -rank) {
      auto& [key, offered] = *others.begin();
      const std::int64_t traded = std::min(open, offered);
      emit(book, "fill " + text(key.second, id, traded, std::abs(key.first)));
      open -= traded;
      offered -= traded;
      if (offered == 0) remove(book, key.second);
    }
    if (open > 0) {
      (rank > 0 ? book.asks : book.bids)[{rank, id}] = open;
      book.orders[id] = {rank, now_ms_ + life};
      if (life != 0) book.expiries.emplace(now_ms_ + life, id);
    }
    return text(id, quantity - open);
  }
  static std::int64_t remove(Book& book, std::int64_t id) {
    const auto [rank, expiry] = Pair(book.orders.extract(id).mapped());
    book.expiries.erase({expiry, id});
    return (rank > 0 ? book.asks : book.bids).extract({rank, id}).mapped();
  }
  static void emit(Book& book, std::string event) {
    book.events.push_back(std::move(event));
    if (book.events.size() > 10'000) book.events.pop_front();
  }
  static std::string_view take_word(std::string_view& rest) {
    const std::string_view word = rest.substr(0, rest.find(' '));
    rest.remove_prefix(std::min(word.size() + 1, rest.size()));
    return word;
  }
  static std::int64_t take_number(std::string_view& rest) {
    const std::string_view word = take_word(rest);
    std::int64_t number = 0;
    std::from_chars(word.begin(), word.end(), number);
    return number;
  }
  static std::string text(auto first, auto... rest) {
    std::string all = std::to_string(first);
    (((all += ' ') += std::to_string(rest)), ...);
    return all;
  }

  std::map<std::string, Book> books_;
  std::int64_t now_ms_ = 0;
};

}  // namespace annulus
