// Copies a replica's state into one piece of memory, and installs such a copy. Both go in steps, so
// that other stages on the core get their turns. Execution pauses only for the steps that copy:
// fresh memory is up to thirty times slower to write, so it is touched beforehand, and the copy is
// hashed afterwards.
#pragma once

#include <cstdint>
#include <memory>
#include <vector>

#include "consensus/state_exchange.h"
#include "dataplane/wire_int.h"
#include "statemachine/storage/state_parts.h"

namespace annulus::statemachine {

/// Before each segment's used bytes, which are filled up to a multiple of eight.
struct ImageSegment {
  u32le bytes;
  std::uint8_t service;
  std::uint8_t reserved[3];
  u64le hash;  // XXH3 of the padded bytes, seeded by that of the fields above, seeded by the hash
               // of the segment before; of the first by the instance. The last is the copy's
};
static_assert(sizeof(ImageSegment) == 16);
/// The segment's hash; its bytes follow the head, padded. `before`: see there.
std::uint64_t hash_of(const ImageSegment& head, std::uint64_t before);

/// Appends a segment to a copy, as it is in the image.
void append_segment(consensus::CopyMemory& copy, std::uint8_t service,
                    std::span<const std::byte> bytes);

/// Hashes about `bytes` more of a copy; those before `hashed` are. True once all is.
bool hash_image(consensus::CopyMemory& copy, std::uint64_t& hashed, std::uint64_t bytes);

/// How much memory a copy can take: every segment full.
std::uint64_t state_bytes_max(std::uint32_t segment_bytes, std::uint32_t segments_max);

class StateCopier {
 public:
  enum class Pass : std::uint8_t { kTouch, kCopy, kHash, kDone, kFailed };

  /// The workers must be idle now, and `copy` empty. Unless it is to be `hashed`, the last pass is
  /// skipped.
  StateCopier(const StateParts& parts, consensus::CopyMemory& copy, bool hashed = true);
  /// What the next step does. From kCopy on the state must stay as it is, and the image's instance
  /// be set to what it is the state of; from kHash on it may change again.
  Pass pass() const { return pass_; }
  /// Whether the next step calls Service::prepare_segments().
  bool prepares_services() const { return !prepared_; }
  /// Does about `bytes` more, of this pass only.
  void step(std::uint64_t bytes);
  /// With kFailed: why there is no copy.
  const Status& status() const { return status_; }

 private:
  bool next(const SegmentStore*& store, SegmentId& id);
  std::uint64_t bytes_in_use() const;
  std::uint64_t service_bytes();
  Status begin_copy();
  void go_on(Pass pass);
  void touch(std::uint64_t bytes);
  void copy(std::uint64_t bytes);

  const StateParts parts_;
  consensus::CopyMemory& exchange_;
  const bool hashes_;
  Pass pass_ = Pass::kTouch;
  Status status_;
  bool prepared_ = false;  // by the services
  bool begun_ = false;     // to copy
  std::uint32_t service_ = 0;
  std::uint32_t segment_ = 0;
  std::uint64_t expected_ = 0;  // bytes that the copy will take, about
  std::uint64_t touched_ = 0;
  std::uint64_t in_use_ = 0;  // the most that touch() has seen the state take
  std::uint64_t hashed_ = 0;
};

class StateInstaller {
 public:
  enum class Outcome : std::uint8_t { kWorking, kInstalled, kRefused };

  StateInstaller(const StateParts& parts, consensus::StateExchange& exchange)
      : parts_(parts), exchange_(exchange), counts_(parts.count()) {}
  /// First looks at about `bytes` more of the copy; once all of it is what the peer said, replaces
  /// the state by it. Refused: the copy is damaged, or does not fit. Until then nothing has
  /// changed; should a service still find its segments unsound, everything is empty.
  Outcome step(std::uint64_t bytes);
  bool emptied() const { return emptied_; }
  /// Emptied: what the service found.
  const Status& status() const { return status_; }

 private:
  enum class Pass : std::uint8_t { kVerify, kInstall, kAdopt };

  const ImageSegment* next_segment();
  bool verify(const ImageSegment& segment);
  bool verified() const;
  bool of_own_partitions(std::span<const std::byte> segment) const;
  void refuse(Status why);

  const StateParts parts_;
  consensus::StateExchange& exchange_;
  Pass pass_ = Pass::kVerify;
  std::uint64_t at_ = 0;
  std::uint32_t seen_ = 0;     // segments
  std::uint32_t adopted_ = 0;  // services
  bool emptied_ = false;
  Status status_;
  std::uint64_t hash_ = 0;
  std::vector<std::uint32_t> counts_;  // of segments, by service
};

}  // namespace annulus::statemachine
