// Joins the segments of the frames that arrive on one link.
#pragma once

#include <cstdint>
#include <span>
#include <vector>

#include "dataplane/buffer.h"
#include "dataplane/link/packet.h"

namespace annulus::dataplane::links {

class Reassembly {
 public:
  enum class Outcome : std::uint8_t { kTaken, kComplete, kNoBuffer };

  /// Copies one segment, whose bytes are `head` followed by `payload`. The caller filters out
  /// duplicates. If the segment completes its frame, `frame` refers to the whole of it.
  Outcome add(const ParsedPacket& packet, std::span<const std::byte> head,
              std::span<const std::byte> payload, BufferPool& pool, Slice& frame);

  /// The sender gave up on data below `sequence`, so frames that began there may never complete.
  void abandon_below(std::uint64_t sequence);

 private:
  struct Partial {
    std::uint64_t first_sequence = 0;
    std::uint32_t bytes_missing = 0;
    Slice frame;
  };

  std::vector<Partial> partials_;  // Usually one; more only while repairs are outstanding.
  std::uint64_t abandoned_below_ = 0;
};

}  // namespace annulus::dataplane::links
