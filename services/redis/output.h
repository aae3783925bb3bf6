// Writes the reply to a Redis command into memory of a fixed size, and meters the work of that.
#pragma once

#include <cstddef>
#include <cstdint>
#include <span>
#include <string_view>

#include "services/redis/resp_encoder.h"

namespace annulus::statemachine::kv::redis {

class Output : public RespEncoder<Output> {
 public:
  Output(std::span<char> memory, bool resp3) : RespEncoder(resp3), memory_(memory) {}

  /// The reply does not fit, and the client gets an error in its place. Loops should stop then. A
  /// command that removes what it returns writes its reply first, and changes nothing in that case.
  bool overflowed() const { return overflowed_; }
  std::string_view written() const { return {memory_.data(), used_}; }
  void clear() {
    used_ = 0;
    overflowed_ = false;
  }

  void bulk(std::string_view bytes);
  /// Returns where the bytes of a bulk string go, or nothing if they do not fit.
  std::span<char> bulk_of(std::size_t bytes);
  /// A double in RESP3, and a bulk string in RESP2.
  void real(double value);
  /// Bytes that are RESP already.
  void raw(std::string_view bytes);
  void line(char type, std::string_view text);
  void header(char type, std::int64_t value);

  /// For an aggregate whose length is known only at its end: take a mark, write the elements,
  /// and then put the header in front of them. Inner ones are finished first.
  std::size_t mark() const { return used_; }
  void array_at(std::size_t mark, std::uint64_t count);
  void map_at(std::size_t mark, std::uint64_t count);
  void set_at(std::size_t mark, std::uint64_t count);
  void prepend_if_room(std::string_view bytes);
  /// Takes back what was written since `mark`.
  void rewind(std::size_t mark) { used_ = mark; }

 private:
  char* take(std::size_t bytes);
  void move_to_mark(std::size_t mark, std::size_t header_begin);

  std::span<char> memory_;
  std::size_t used_ = 0;
  bool overflowed_ = false;
};

}  // namespace annulus::statemachine::kv::redis
