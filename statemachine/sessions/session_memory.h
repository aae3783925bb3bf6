// Decides whether there is memory for another session. Each session reserves room for a window of
// answers, in a slab of equal reservations. The result decides session ids, so the rule has to stay
// as it is for as long as logs that were written under it can be replayed.
#pragma once

#include <cstdint>
#include <map>

namespace annulus::statemachine {

struct SessionOptions {
  std::uint32_t sessions_max = 131'072;    // at most kSessionSlotsMax
  std::uint32_t segment_bytes = 1U << 20;  // the unit in which memory is reserved
  std::uint32_t segments_max = 4'096;      // a quarter of them may hold bodies of long commands
  /// Whether the state is divided into partitions. These see different long commands but must open
  /// the same sessions, so sessions never use the long commands' quarter.
  bool partial = false;

  std::uint64_t bytes_max() const { return std::uint64_t{segment_bytes} * segments_max; }
};

class SessionMemory {
 public:
  /// Sessions with the same kind share a slab.
  struct Kind {
    std::uint32_t group = 0;
    std::uint32_t bytes = 0;  // of one reservation
    bool operator<(const Kind& other) const {
      return group != other.group ? group < other.group : bytes < other.bytes;
    }
  };
  struct Slab {
    std::uint32_t sessions = 0;
    std::uint32_t segments = 0;  // the last one may be empty
  };

  explicit SessionMemory(const SessionOptions& options) : options_(options) {}

  /// Whether a session of this size can be opened at all.
  bool is_possible(std::uint32_t window, std::uint32_t reply_bytes) const;
  static Kind kind_of(std::uint32_t slot, std::uint32_t window, std::uint32_t reply_bytes);

  /// Returns false if there is no room. Long commands take `other_segments` at present.
  bool reserve(const Kind& kind, std::uint32_t other_segments);
  void release(const Kind& kind);
  /// The segments that sessions leave to long commands.
  std::uint32_t segments_left() const { return options_.segments_max - segments_; }

  const std::map<Kind, Slab>& slabs() const { return slabs_; }
  /// For loading: first all segments, then the sessions. They return false if that does not fit.
  bool restore_segments(const Kind& kind, std::uint32_t segments);
  bool restore_session(const Kind& kind);
  void clear();

 private:
  std::uint32_t sessions_per_segment(const Kind& kind) const;

  const SessionOptions options_;
  std::map<Kind, Slab> slabs_;
  std::uint32_t segments_ = 1;  // one is set aside for the directory itself
};

}  // namespace annulus::statemachine
