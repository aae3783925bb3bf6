// Carries frames one way between two nodes of one process, in place of their link. A frame then
// needs no packets, tags, acknowledgements or system calls. LinkTransport uses it at both ends.
#pragma once

#include <array>
#include <cstdint>

#include "dataplane/frame.h"
#include "dataplane/spsc_ring.h"
#include "dataplane/transport.h"

namespace annulus::dataplane::links {

class Shortcut {
 public:
  /// A receiver that has stopped keeps the payloads of this many frames from their sender.
  static constexpr std::uint32_t kCapacity = 64;

  Shortcut(const Endpoint& from, const Endpoint& to) : from_(from), to_(to) {}

  /// The sender's core calls this with a frame that a link would take. It returns false, and leaves
  /// the frame to the link, if that is for another node or the ring is full.
  bool push(TxFrame& frame);

  /// The receiver's core calls this. The frame is copied into a buffer of `pool`, because the
  /// receiver may keep it for long. Returns false if there is no frame or no buffer.
  bool pop(BufferPool& pool, RxFrame& frame);

 private:
  struct Entry {
    Slice payload;
    std::uint32_t head_bytes = 0;
    std::array<std::byte, kHeadBytesMax> head{};
  };

  const Endpoint from_;
  const Endpoint to_;
  SpscRing<Entry> ring_{kCapacity};
};

}  // namespace annulus::dataplane::links
