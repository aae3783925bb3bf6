// Writes the reply to a Redis command, in RESP2 or RESP3, into memory of a fixed size.
#pragma once

#include <cstddef>
#include <cstdint>
#include <span>
#include <string_view>

namespace annulus::statemachine::kv::redis {

class Output {
 public:
  Output(std::span<char> memory, bool resp3) : memory_(memory), resp3_(resp3) {}

  bool resp3() const { return resp3_; }
  /// The reply does not fit, and the client gets an error in its place. Loops should stop then. A
  /// command that removes what it returns writes its reply first, and changes nothing in that case.
  bool overflowed() const { return overflowed_; }
  std::string_view written() const { return {memory_.data(), used_}; }
  void clear() {
    used_ = 0;
    overflowed_ = false;
  }

  void ok() { raw("+OK\r\n"); }
  void simple(std::string_view text) { line('+', text); }
  /// `text` starts with its code, such as "ERR". Line ends in it become spaces.
  void error(std::string_view text) { line('-', text); }
  void integer(std::int64_t value) { header(':', value); }
  /// An integer that counts something.
  void count(std::uint64_t value) { integer(static_cast<std::int64_t>(value)); }
  void bulk(std::string_view bytes);
  /// Returns where the bytes of a bulk string go, or nothing if they do not fit.
  std::span<char> bulk_of(std::size_t bytes);
  /// A double in RESP3, and a bulk string in RESP2.
  void real(double value);
  void null() { raw(resp3_ ? "_\r\n" : "$-1\r\n"); }
  void null_array() { raw(resp3_ ? "_\r\n" : "*-1\r\n"); }
  void array(std::uint64_t count) { header('*', static_cast<std::int64_t>(count)); }
  /// `count` pairs, which RESP2 has as an array of twice as many elements.
  void map(std::uint64_t count) {
    header(resp3_ ? '%' : '*', static_cast<std::int64_t>(resp3_ ? count : 2 * count));
  }
  void set(std::uint64_t count) { header(resp3_ ? '~' : '*', static_cast<std::int64_t>(count)); }
  /// Bytes that are RESP already.
  void raw(std::string_view bytes);

  /// For an aggregate whose length is known only at its end: take a mark, write the elements,
  /// and then put the header in front of them. Inner ones are finished first.
  std::size_t mark() const { return used_; }
  void array_at(std::size_t mark, std::uint64_t count);
  void map_at(std::size_t mark, std::uint64_t count);
  void set_at(std::size_t mark, std::uint64_t count);
  /// Takes back what was written since `mark`.
  void rewind(std::size_t mark) { used_ = mark; }

 private:
  char* take(std::size_t bytes);
  void line(char type, std::string_view text);
  void header(char type, std::int64_t value);
  void move_to_mark(std::size_t mark, std::size_t header_begin);

  std::span<char> memory_;
  std::size_t used_ = 0;
  bool resp3_;
  bool overflowed_ = false;
};

}  // namespace annulus::statemachine::kv::redis
