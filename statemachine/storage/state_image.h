// Copies a replica's state into one piece of memory, and installs such a copy: segments of the
// session table and of the services, as they lie. Both in steps, so that what shares the core gets
// its turns. Part of the worker.
//
// Nothing may be executed between the steps that copy, so they do nothing else: memory that the
// host has not given yet takes up to thirty times as long to write to, so it is touched before, and
// what was copied is hashed afterwards.
//
// What is not in segments decides no reply: which values were executed lately only lets a replica
// answer from memory (recent_values.h), and how long a session was idle is each replica's own
// opinion, which the order confirms or not (idle_sessions.h).
#pragma once

#include <cstdint>
#include <memory>
#include <vector>

#include "consensus/state_exchange.h"
#include "dataplane/wire_int.h"
#include "statemachine/on_demand.h"
#include "statemachine/saved_answers.h"
#include "statemachine/service.h"
#include "statemachine/session_table.h"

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

/// In place of a service's number: not a segment, but a LeftOut.
constexpr std::uint8_t kLeftOut = 0xff;
/// The key classes of a service are not in the copy: they are to be fetched by range.
struct LeftOut {
  u64le bytes;  // of all of them
  u64le room;   // OwnedService::room()
  std::uint8_t service;
  std::array<std::uint8_t, 7> zero;
};
static_assert(sizeof(LeftOut) == 24);

/// Appends a segment to a copy, as it is in the image.
void append_segment(consensus::CopyMemory& copy, std::uint8_t service,
                    std::span<const std::byte> bytes);

/// Hashes about `bytes` more of a copy; those before `hashed` are. True once all is.
bool hash_image(consensus::CopyMemory& copy, std::uint64_t& hashed, std::uint64_t bytes);

/// How much memory a copy can take: every segment full.
std::uint64_t state_bytes_max(std::uint32_t segment_bytes, std::uint32_t segments_max);

/// Takes a state from elsewhere than a peer, before anything is executed.
class StateSink {
 public:
  virtual ~StateSink() = default;
  /// What was taken before goes.
  virtual void begin() = 0;
  /// Segments come in the order in which a copy has them.
  virtual Status add(std::uint8_t service, std::span<const std::byte> segment) = 0;
  /// Of a part of kind kAnswers (consensus/part_exchange.h).
  virtual Status add_answers(std::uint8_t service, std::span<const std::byte> segment) = 0;
  /// That was all: whether it fits together.
  virtual Status end() = 0;
  /// There is no state to be taken.
  virtual void give_up() = 0;
};

/// What a copy is made of: the session table and the services by id, null where none is. All
/// outlive it.
struct StateParts {
  SessionTable& sessions;
  const std::vector<Service*>& services;
  SegmentStore* store(std::uint32_t service) const;
  /// Replacing the state: first there is none, then each segment is installed, then each service
  /// looks at all of its own.
  void clear() const;
  Status install(std::uint8_t service, std::span<const std::byte> segment) const;
  Status adopt(std::uint32_t service) const;
  /// As if nothing had ever been executed.
  void empty() const;
  /// Of its segments.
  std::uint64_t used_bytes(std::uint32_t service) const;
  /// The service, if it has an OnDemandState.
  OwnedService* on_demand(std::uint32_t service) const;
  /// The service's, if its state can be copied by class now.
  OnDemandState* by_class(std::uint32_t service) const;
  /// Around copying; see Service. After a failure there is nothing to end.
  bool prepare_copy(std::uint64_t bytes) const;
  Status begin_copy() const;
  void end_copy() const;
  std::unique_ptr<SavedAnswers> make_answers() const {
    return std::make_unique<SavedAnswers>(sessions.options(), services.size());
  }
  std::uint32_t count() const {
    return std::max<std::uint32_t>(static_cast<std::uint32_t>(services.size()), 1);
  }
};

/// What is known of answers goes to `answers`.
std::unique_ptr<StateSink> make_state_sink(const StateParts& parts,
                                           std::unique_ptr<SavedAnswers>& answers);

class StateCopier {
 public:
  enum class What : std::uint8_t {
    kHashed,    // all, with its hash
    kAll,       // without
    kFirst,     // the same but what can be copied by class
    kSessions,  // the session table
  };
  enum class Pass : std::uint8_t { kTouch, kCopy, kHash, kDone, kFailed };

  /// Appends to what is in `copy`.
  StateCopier(const StateParts& parts, consensus::CopyMemory& copy, What what = What::kHashed)
      : parts_(parts), exchange_(copy), what_(what), expected_(copy.image().bytes) {}
  /// What the next step does. From kCopy on the state must stay as it is, and the image's instance
  /// be set to what it is the state of; from kHash on it may change again.
  Pass pass() const { return pass_; }
  /// Does about `bytes` more, of this pass only.
  void step(std::uint64_t bytes);
  /// With kFailed: why there is no copy.
  const Status& status() const { return status_; }

 private:
  bool next(const SegmentStore*& store, SegmentId& id);
  std::uint64_t bytes_in_use() const;
  void go_on(Pass pass);
  void touch(std::uint64_t bytes);
  void copy(std::uint64_t bytes);
  void copy(const SegmentStore& store, SegmentId id);

  const StateParts parts_;
  consensus::CopyMemory& exchange_;
  const What what_;
  Pass pass_ = Pass::kTouch;
  Status status_;
  bool prepared_ = false;  // by the services
  bool begun_ = false;     // to copy
  std::uint32_t service_ = 0;
  std::uint32_t segment_ = 0;
  std::uint64_t expected_;  // bytes that the copy will take, as far as they were counted
  std::uint64_t touched_ = 0;
  std::uint64_t in_use_ = 0;  // by the state, when touch() was there last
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
  /// Once installed: what is still to be fetched.
  const std::vector<LeftOut>& left_out() const { return left_out_; }
  /// Emptied: what the service found.
  const Status& status() const { return status_; }

 private:
  enum class Pass : std::uint8_t { kVerify, kInstall, kAdopt };

  const ImageSegment* next_segment();
  bool verify(const ImageSegment& segment);
  bool verified() const;
  bool of_own_partitions(std::span<const std::byte> segment) const;
  Status install(const ImageSegment& segment);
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
  std::vector<LeftOut> left_out_;
};

}  // namespace annulus::statemachine
