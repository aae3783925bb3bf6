// Burst receive and burst transmit of datagrams: the one interface of `local`, `udp`, `dpdk` and
// the simulated network. One core owns a transport; nothing here is thread-safe unless it says so.
#pragma once

#include <compare>
#include <cstdint>
#include <memory>
#include <span>
#include <string>
#include <vector>

#include "dataplane/buffer.h"
#include "dataplane/clock.h"
#include "dataplane/counters.h"
#include "dataplane/result.h"

namespace annulus::dataplane {

/// An IPv4 address and UDP port, host byte order. On `local` the address is only a name.
struct Endpoint {
  std::uint32_t address = 0;
  std::uint16_t port = 0;
  auto operator<=>(const Endpoint&) const = default;
  bool multicast() const { return (address >> 28) == 0xe; }
};
/// For lists of one or two, on which the unrolled loop of std::find() takes several times as long.
inline bool has_endpoint(std::span<const Endpoint> endpoints, const Endpoint& wanted) {
  // NOLINTNEXTLINE(readability-use-anyofallof)
  for (const Endpoint& each : endpoints) {
    if (each == wanted) return true;
  }
  return false;
}
inline constexpr std::uint32_t kLoopback = 0x7f000001;
/// "10.0.0.1:4000"
std::string to_string(const Endpoint& endpoint);
/// Parses "10.0.0.1:4000"; the error quotes the text and shows the form wanted.
Result<Endpoint> parse_endpoint(const std::string& text);

/// How a transport with links (dataplane/link/) treats a frame. Other transports ignore it.
enum class Priority : std::uint8_t {
  kNormal,    // Repaired when lost; waits for the congestion window.
  kControl,   // Repaired when lost; bypasses the window. For votes, heartbeats and the like.
  kReply,     // Like kNormal, but copied if it waits, so a slow client pins memory briefly.
  kBulk,      // Like kNormal, but yields to it. For catching up and for state transfer.
  kDatagram,  // Sent once, in a packet of its own, and never acknowledged.
};

/// One frame to send. `head` (frame header and message) must stay valid during transmit() only;
/// `payload` is referenced for as long as the transport needs it.
struct TxFrame {
  Endpoint to;
  std::span<const std::byte> head;
  Slice payload;
  Priority priority = Priority::kNormal;
};

/// One received datagram. Transports that receive into one block leave `payload` empty and put all
/// of it into `head`; `local` hands over head and payload apart.
struct RxFrame {
  Endpoint from;
  Slice head;
  Slice payload;
  /// `payload` is the buffer of its sender in this process, and has no hash.
  bool is_by_reference = false;
};

/// What a transport counts. Drops are named by cause.
enum class TransportCounter : std::uint8_t {
  kRxFrames,
  kRxBytes,
  kTxFrames,
  kTxBytes,
  kRxDropNoBuffer,        // receive pool, or the kernel's or device's queue, exhausted
  kRxDropNotOurs,         // another protocol, port or address
  kRxDropBadHeader,       // Ethernet, IPv4 or UDP header malformed, or checksum wrong
  kRxDropTooLong,         // longer than the MTU here
  kTxDropFull,            // link or device queue full
  kTxDropNoRoute,         // no such endpoint, or its hardware address is not known yet
  kTxDropTooLong,         // longer than the MTU
  kTxDropNoBuffer,        // header pool exhausted
  kTxDropError,           // the kernel or device refused
  kSocketBuffersClamped,  // `udp`: sockets with a smaller kernel buffer than asked for
  kCount,
};

/// What a transport knows about the link to one peer or group. The defaults describe a transport
/// without links, on which nothing ever waits.
struct LinkState {
  /// Bytes that may be sent before the sender should wait. One more frame is always accepted.
  std::uint64_t room_bytes = ~std::uint64_t{0};
  /// When the oldest kNormal frame that is still queued or unacknowledged was given to the link.
  Nanos oldest_frame_at = kNever;
  /// The peer has stopped acknowledging, or acknowledges without making progress.
  bool silent = false;
  /// When a segment of a long frame last arrived from the peer; 0 if none has.
  Nanos received_at = 0;

  /// Whether the link may still be delivering a kNormal frame that it was given at `sent_at`.
  bool holds(Nanos sent_at) const { return oldest_frame_at <= sent_at; }
};

/// The receivers of the frames that a node sends to a group.
struct ReceiverGroup {
  struct Receiver {
    Endpoint endpoint;
    bool votes = false;
    /// It does not vote, and the link may go on without it if it alone of its kind is slow.
    bool may_lag = false;
    /// It is catching up, and the link waits for it only if it needs its vote.
    bool is_behind = false;
  };
  /// The destination that names the group in transmit().
  Endpoint name;
  /// Whether `name` is a multicast address. Otherwise each receiver gets its own copy.
  bool multicast = true;
  std::vector<Receiver> receivers;
  /// The link never leaves so many voting receivers behind that fewer than this remain.
  std::uint32_t voters_needed = 0;
};

/// Delivery is best effort: a frame may be lost, duplicated or reordered, as on a network.
class Transport {
 public:
  virtual ~Transport() = default;

  /// Fills at most `frames.size()` entries; returns how many. Never blocks. Also does the
  /// transport's own housekeeping (ARP, IGMP, ring refills), for which `now` is passed.
  virtual std::uint32_t receive(Nanos now, std::span<RxFrame> frames) = 0;

  /// Sends a burst, in order per destination. The frames' payload references are consumed
  /// (slices are left empty). A multicast endpoint reaches every member of the group but the
  /// sender itself.
  virtual void transmit(Nanos now, std::span<TxFrame> frames) = 0;

  /// Ends a turn of the owning stage: sends what was held back so that it could share a packet.
  /// Returns when the transport needs its next turn if nothing arrives.
  virtual Nanos flush(Nanos /*now*/) { return kNever; }

  /// Whether the device's transmit queue is full. transmit() still accepts a burst or two, which
  /// waits in software, but a sender that can wait should do so.
  virtual bool transmit_queue_full() const { return false; }

  /// How many full frames may wait to be received before the device or the kernel drops any.
  virtual std::uint32_t receive_queue_frames() const { return 1'024; }

  /// Whether every received frame has had a cryptographic tag verified, which covers all its bytes.
  virtual bool authenticates() const { return false; }

  /// The state of the link to a peer, or to the group that set_group() named.
  virtual LinkState link_state(const Endpoint& /*peer*/) const { return {}; }

  /// Says who receives what is sent to a group, so that links can pace and repair it. Returns false
  /// if the transport has no links; the caller then makes unicast copies itself where it needs any.
  /// Links pass the group on to their device, which may spread its work by it.
  virtual bool set_group(const ReceiverGroup& /*group*/) { return false; }

  /// Becomes a member of a multicast group. Start-up only.
  virtual Status join(const Endpoint& group) = 0;

  /// Stops or resumes receiving what is sent to the groups that it has joined. A transport that
  /// cannot stop goes on receiving.
  virtual void mute_groups(bool /*muted*/) {}

  /// Where others reach this transport.
  virtual Endpoint endpoint() const = 0;

  /// Largest head + payload of a frame: MTU less IPv4 and UDP headers.
  virtual std::uint32_t frame_bytes_max() const = 0;

  /// A descriptor that polls readable when frames may wait, or -1 when there is none; lets a core
  /// with idle policy `sleep` rest in ppoll(). To be waited for only after a receive() that found
  /// nothing.
  virtual int wait_descriptor() const { return -1; }

  /// Touches the memory that `frames` received and kept take, which are `bytes` at most together,
  /// if it is the transport's own. Before the first receive().
  virtual void touch_memory(std::uint32_t /*frames*/, std::uint64_t /*bytes*/) {}

  /// Returns a transport through which another core can send from this endpoint, or null if there
  /// can be none. That transport receives nothing, and reaches only single endpoints of other
  /// hosts. Start-up only.
  virtual std::unique_ptr<Transport> make_sender() { return nullptr; }

  /// Adds all that this transport counts to the registry, as stages of `node`.
  virtual void register_counters(Registry& registry, const std::string& node) const {
    registry.add(node, "transport", counters_);
  }

  const Counters<TransportCounter>& counters() const { return counters_; }
  Counters<TransportCounter>& counters() { return counters_; }

 protected:
  Counters<TransportCounter> counters_;
};

}  // namespace annulus::dataplane
