// What services write replies to: pieces with room for all that is executed together. Long answers
// are sent from where they lie, and another piece takes the place of theirs. Each worker has its
// own.
#pragma once

#include <cstdint>
#include <vector>

#include "dataplane/buffer.h"

namespace annulus::statemachine {

class ReplyMemory {
 public:
  /// One piece is in use at a time. It has room for `replies` of `reply_bytes_max`, of which any
  /// one may have `long_bytes_max` for a moment. Memory is touched as it is written to.
  ReplyMemory(std::uint32_t replies, std::uint32_t reply_bytes_max, std::uint32_t long_bytes_max)
      : pool_(1 + kSpare, bytes_of(replies, reply_bytes_max, long_bytes_max)) {}
  static std::uint64_t bytes(std::uint32_t replies, std::uint32_t reply_bytes_max,
                             std::uint32_t long_bytes_max) {
    return std::uint64_t{1 + kSpare} * bytes_of(replies, reply_bytes_max, long_bytes_max);
  }

  dataplane::Slice take();
  /// Whether what lies in a piece may be sent from there: there is one to take its place.
  bool may_stay();
  /// `piece` can be written to again, after it held `bytes` of answers. If any of them are still
  /// being sent from there it is another one.
  void renew(dataplane::Slice& piece, std::uint64_t bytes);
  /// Gives back the memory that long replies have touched. Nothing is being sent from `piece`.
  static void shrink(const dataplane::Slice& piece);

 private:
  static constexpr std::uint32_t kSpare = 6;
  static std::uint32_t bytes_of(std::uint32_t replies, std::uint32_t reply_bytes_max,
                                std::uint32_t long_bytes_max);

  dataplane::BufferPool pool_;
  dataplane::Slice next_;                // the spare one, once it was asked for
  std::vector<const std::byte*> large_;  // being sent from: their memory is to be given back
};

}  // namespace annulus::statemachine
