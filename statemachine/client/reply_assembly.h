// Joins the reply streams that come in several frames. A stream is identified by its content, so
// that fragments of two streams are never mixed (T8): a replica that is asked again reads again,
// and one that was restarted may cut its answer differently.
#pragma once

#include <cstdint>
#include <span>
#include <vector>

#include "consensus/wire/messages.h"
#include "consensus/wire/pieces.h"
#include "consensus/wire/read_messages.h"
#include "dataplane/buffer.h"
#include "dataplane/hash.h"

namespace annulus::statemachine {

/// The last instance executed for a stream that is whole.
inline consensus::Instance executed_for(const consensus::Reply& message,
                                        std::span<const std::byte> stream) {
  if (message.fragment.count == 1) return message.stamp.instance();
  return message.stamp.toggled(dataplane::hash_bytes(stream)).instance();
}

class ReplyAssembly {
 public:
  enum class Outcome : std::uint8_t { kPartial, kComplete, kRefused };

  /// Streams that may arrive at a time; when another begins, the one least lately added to goes.
  explicit ReplyAssembly(std::uint32_t streams)
      : pool_(streams + 1, consensus::kReplyStreamBytesMax), streams_(streams) {}

  /// Adds one validated frame. When that completes a stream, `stream` refers to all of it.
  Outcome add(const consensus::Reply& message, const dataplane::Slice& payload,
              dataplane::Slice& stream);

 private:
  static constexpr std::uint32_t kFragmentsMax = 1'024;
  struct Stream {
    consensus::ValueId value;
    std::uint64_t key = 0;
    std::uint16_t number = 0;
    std::uint32_t bytes = 0;
    std::uint64_t added = 0;                          // turn of the last frame
    consensus::PieceJoiner<kFragmentsMax> fragments;  // It is complete while the slot is free.
    dataplane::Slice memory;

    bool is_of(const consensus::Reply& message, const consensus::Fragment& cut) const;
  };

  dataplane::BufferPool pool_;
  std::vector<Stream> streams_;
  std::uint64_t turn_ = 0;
};

}  // namespace annulus::statemachine
