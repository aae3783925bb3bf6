// Encodes replies in RESP2 or RESP3, for replicas and proxies alike. The derived class, `Sink`,
// decides where the bytes go: it provides raw(), and may replace line(), header() and bulk().
#pragma once

#include <algorithm>
#include <array>
#include <charconv>
#include <cstdint>
#include <string_view>

namespace annulus::statemachine::kv::redis {

template <typename Sink>
class RespEncoder {
 public:
  explicit RespEncoder(bool resp3) : resp3_(resp3) {}

  bool resp3() const { return resp3_; }
  void set_resp3(bool resp3) { resp3_ = resp3; }

  void ok() { sink().raw("+OK\r\n"); }
  void simple(std::string_view text) { sink().line('+', text); }
  /// `text` starts with its code, such as "ERR". Line ends in it become spaces.
  void error(std::string_view text) { sink().line('-', text); }
  void integer(std::int64_t value) { sink().header(':', value); }
  /// Writes an integer that counts something.
  void count(std::uint64_t value) { counted(':', value); }
  void bulk(std::string_view bytes) {
    counted('$', bytes.size());
    sink().raw(bytes);
    sink().raw("\r\n");
  }
  void null() { sink().raw(resp3_ ? "_\r\n" : "$-1\r\n"); }
  void null_array() { sink().raw(resp3_ ? "_\r\n" : "*-1\r\n"); }
  void array(std::uint64_t count) { counted('*', count); }
  /// Begins `count` pairs, which RESP2 has as an array of twice as many elements.
  void map(std::uint64_t count) { counted(resp3_ ? '%' : '*', resp3_ ? count : 2 * count); }
  void set(std::uint64_t count) { counted(resp3_ ? '~' : '*', count); }
  void push(std::uint64_t count) { counted(resp3_ ? '>' : '*', count); }

 protected:
  static constexpr std::uint32_t kHeaderBytesMax = 24;

  /// Writes at most kHeaderBytesMax bytes, and returns their end.
  static char* put_header(char* to, char type, std::int64_t value) {
    *to = type;
    return std::copy_n("\r\n", 2, std::to_chars(to + 1, to + kHeaderBytesMax - 2, value).ptr);
  }
  void header(char type, std::int64_t value) {
    std::array<char, kHeaderBytesMax> text;
    sink().raw({text.data(), put_header(text.data(), type, value)});
  }
  void line(char type, std::string_view text) {
    sink().raw({&type, 1});
    for (std::size_t end = 0; (end = text.find_first_of("\r\n")) != std::string_view::npos;) {
      sink().raw(text.substr(0, end));
      sink().raw(" ");
      text.remove_prefix(end + 1);
    }
    sink().raw(text);
    sink().raw("\r\n");
  }

 private:
  Sink& sink() { return static_cast<Sink&>(*this); }
  void counted(char type, std::uint64_t count) {
    sink().header(type, static_cast<std::int64_t>(count));
  }

  bool resp3_;
};

}  // namespace annulus::statemachine::kv::redis
