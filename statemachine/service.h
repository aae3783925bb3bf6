// What a service author implements to have a deterministic service replicated.
//
// Guaranteed by the engine: every replica calls execute() with the same commands in the same order
// (commands with disjoint footprints may swap, once execution is parallel); a command with a
// session is executed at most once; nothing else touches the service's segments.
//
// Required of the service: the outcome of a command and the state it leaves depend only on the
// command's bytes, on the state that its footprint names, and on Replies::version(). No clock, no
// randomness, no threads, no iteration in an order that differs between replicas (addresses, hash
// seeds), no floating point whose result depends on the machine. All state that matters lives in
// segments (segment.h). footprint() names every key that execute() reads or writes.
//
// Not guaranteed: that a read-only command runs on every replica (one suffices), or that execute()
// is called with more than one command at a time.
#pragma once

#include <array>
#include <cstdint>
#include <optional>
#include <span>

#include "statemachine/batch.h"
#include "statemachine/segment.h"

namespace annulus::statemachine {

/// One part of the state a command touches: the closed range [first, last] of the service's 64-bit
/// footprint space. Services addressed by hash use the key's hash and first == last; ordered
/// services use the key itself.
struct Access {
  std::uint64_t first = 0;
  std::uint64_t last = 0;
  bool write = false;
};

/// The accesses of one command. More than it holds becomes one access to everything.
class Footprint {
 public:
  static constexpr std::uint32_t kAccessesMax = 64;
  void read(std::uint64_t key) { add({key, key, false}); }
  void write(std::uint64_t key) { add({key, key, true}); }
  void add(const Access& access) {
    if (size_ < kAccessesMax) {
      accesses_[size_++] = access;
      return;
    }
    bool write = access.write;
    for (const Access& a : accesses()) write |= a.write;
    accesses_[0] = {0, ~std::uint64_t{0}, write};
    size_ = 1;
  }
  std::span<const Access> accesses() const { return {accesses_.data(), size_}; }
  void clear() { size_ = 0; }

 private:
  std::array<Access, kAccessesMax> accesses_;
  std::uint32_t size_ = 0;
};

/// The limit on replies is at least this: counts and the like need not ask whether they fit.
constexpr std::uint32_t kReplyBytesLeast = 64;

/// Tells clients that listen (Client::listen()) that something may have changed. A topic is any
/// number on which the service and its clients agree; consensus::kEveryTopic reaches all listeners.
/// A hint is sent once its command is decided. It may be lost, or merged with others.
class HintSink {
 public:
  virtual void raise(std::uint64_t topic) = 0;

 protected:
  ~HintSink() = default;
};

/// The engine's place for replies that are too long to stay where the service wrote them.
class LongReplySink {
 public:
  virtual ~LongReplySink() = default;
  /// Copies the reply to the `command`th command, and returns a number for it if there is memory.
  virtual std::optional<std::uint32_t> keep(std::uint32_t command,
                                            std::span<const std::byte> reply) = 0;
  virtual std::span<const std::byte> bytes(std::uint32_t number) const = 0;
};

class OutputWriter;

/// Where execute() puts its answers: one for each command, in order. Written by the worker's core
/// only. Bytes live until the worker has cached and sent them.
class Replies {
 public:
  struct Entry {
    CommandStatus status;
    std::uint32_t offset;
    std::uint32_t bytes;
  };
  /// `reply_bytes_max` limits each reply. `memory` has room for `entries.size()` replies of that
  /// size (of which only what is written is ever touched), so that no reply's room depends on the
  /// replies before it: replicas may cut runs differently. `head_bytes`, a multiple of 8, are left
  /// free before each reply, and need room, too.
  Replies(std::span<std::byte> memory, std::span<Entry> entries, std::uint32_t reply_bytes_max,
          std::uint32_t head_bytes = 0)
      : memory_(memory),
        entries_(entries),
        reply_bytes_max_(reply_bytes_max),
        short_bytes_max_(reply_bytes_max),
        head_bytes_(head_bytes) {
    CHECK(reply_bytes_max >= kReplyBytesLeast &&
          memory.size() >= (std::uint64_t{head_bytes} + padded(reply_bytes_max)) * entries.size());
  }

  /// Where the current command's reply goes: exactly min(wanted, limit) bytes. What fits no reply
  /// is answered kTooLarge. Finish with done(). May be called again with more wanted; what was
  /// written is kept.
  std::span<std::byte> reserve(std::uint32_t wanted) {
    DCHECK(count_ < entries_.size());
    return memory_.subspan(used_ + head_bytes_,
                           wanted < reply_bytes_max_ ? wanted : reply_bytes_max_);
  }
  /// The limit is the same on all replicas, and rises with the feature level.
  std::uint32_t reply_bytes_max() const { return reply_bytes_max_; }
  /// Ends the current command's reply: status and the first `bytes` of what reserve() returned.
  void done(CommandStatus status, std::uint32_t bytes = 0) {
    DCHECK(count_ < entries_.size() && bytes <= reply_bytes_max_);
    used_ += head_bytes_;
    if (bytes > short_bytes_max_ || status == CommandStatus::kTooLarge) [[unlikely]] {
      return done_long(status, bytes);
    }
    entries_[count_++] = {status, static_cast<std::uint32_t>(used_), bytes};
    used_ += padded(bytes);
  }
  /// Changes the status of the reply that done() has ended last.
  void set_last_status(CommandStatus status) { entries_[count_ - 1].status = status; }

  std::uint32_t count() const { return count_; }
  std::span<const Entry> entries() const { return entries_.first(count_); }
  std::span<const std::byte> bytes(const Entry& entry) const {
    if (is_long(entry)) return long_replies_->bytes(entry.offset);
    return memory_.subspan(entry.offset, entry.bytes);
  }
  /// All replies with what was left free before them. Behind each, up to a multiple of 8, lies
  /// anything.
  std::span<std::byte> written() const { return memory_.first(used_); }
  void clear() { used_ = 0, count_ = 0, has_used_long_room_ = false; }

  /// For the engine: sets the limit to `bytes_max`, for which the memory has room in addition.
  /// Replies above the constructor's limit go to `sink`, or become kReplyDropped.
  void allow_long_replies(LongReplySink& sink, std::uint32_t bytes_max) {
    long_replies_ = &sink;
    reply_bytes_max_ = bytes_max;
  }
  /// The offset of such an entry is the sink's number for it.
  bool is_long(const Entry& entry) const { return entry.bytes > short_bytes_max_; }
  /// Whether a command may have written beyond the constructor's limit. Then written() is
  /// incomplete.
  bool has_used_long_room() const { return has_used_long_room_; }

  /// The version of the service under which these commands are executed, on every replica and in
  /// every replay. `annulus cluster upgrade` raises it once all replicas have the new code.
  std::uint16_t version() const { return version_; }
  /// The feature level of the cluster at the commands' place in the order.
  std::uint16_t feature_level() const { return rules_.level; }
  Rules rules() const { return rules_; }
  void set_versions(std::uint16_t feature_level, std::uint16_t version) {
    rules_ = {feature_level};
    version_ = version;
  }

  /// Null unless this replica has listeners to tell. Replicas differ in that, so neither a reply
  /// nor the state may depend on it.
  HintSink* hints() const { return hints_; }
  void set_hints(HintSink* hints) { hints_ = hints; }
  /// For built-in services with an OwnedService::output_receiver(). It is null in a replay, so
  /// neither a reply nor the state may depend on it.
  OutputWriter* outputs() const { return outputs_; }
  void set_outputs(OutputWriter* outputs) { outputs_ = outputs; }
  /// The instance in which the commands are executed, and the header of their atomic group if they
  /// have one. A replay has neither, so the state and the replies to writes must not depend on
  /// them.
  std::uint64_t instance() const { return instance_; }
  const CommandHeader* group() const { return group_; }
  void set_origin(std::uint64_t instance, const CommandHeader* group) {
    instance_ = instance;
    group_ = group;
  }

 private:
  [[gnu::noinline]] void done_long(CommandStatus status, std::uint32_t bytes) {
    has_used_long_room_ = reply_bytes_max_ > short_bytes_max_;
    Entry& entry = entries_[count_++];
    entry = {status, static_cast<std::uint32_t>(used_), bytes};
    if (!is_long(entry)) {
      used_ += padded(bytes);
      return;
    }
    CHECK(bytes <= reply_bytes_max_);
    const auto number = long_replies_->keep(count_ - 1, memory_.subspan(used_, bytes));
    entry = number ? Entry{status, *number, bytes}
                   : Entry{CommandStatus::kReplyDropped, entry.offset, 0};
  }

  std::span<std::byte> memory_;
  std::span<Entry> entries_;
  std::uint32_t reply_bytes_max_;
  std::uint32_t short_bytes_max_;
  LongReplySink* long_replies_ = nullptr;
  bool has_used_long_room_ = false;
  std::uint32_t head_bytes_;
  std::size_t used_ = 0;
  std::uint32_t count_ = 0;
  Rules rules_{consensus::kOldestLevel};
  std::uint16_t version_ = 1;
  HintSink* hints_ = nullptr;
  OutputWriter* outputs_ = nullptr;
  std::uint64_t instance_ = 0;
  const CommandHeader* group_ = nullptr;
};

/// The versions of a service that a program can execute; see Replies::version(). A new cluster
/// begins with the newest.
struct ServiceVersions {
  std::uint16_t oldest = 1;
  std::uint16_t newest = 1;
  bool operator==(const ServiceVersions&) const = default;
};

class MemoryLimit;
class OwnedService;

class Service {
 public:
  virtual ~Service() = default;

  /// Short lower-case name, as in the config ("kv").
  virtual const char* name() const = 0;

  /// Adds what the command reads and writes. Pure: may run on any machine, before ordering, with
  /// malformed bytes (then it adds nothing, and execute() answers kMalformed).
  virtual void footprint(std::span<const std::byte> body, Footprint& footprint) const = 0;

  /// Executes a run of commands in order, and answers each with exactly one replies.done(). Called
  /// per burst, so that a service can prefetch for all commands before it touches the first.
  virtual void execute(std::span<const Command> commands, Replies& replies) = 0;

  /// All of the service's state. The engine reads it for hashes, checkpoints and transfer.
  virtual SegmentStore& segments() = 0;

  /// One segment was installed from outside; when all are, on_segments_installed() follows. For
  /// services whose checks take long: what is checked here, in a turn of its own, need not be
  /// checked then. After a failure as after one there.
  virtual Status on_segment_installed(SegmentId) { return {}; }

  /// Segments were installed or removed from outside: check their bytes, and rebuild whatever is
  /// kept beside them (directories, indexes). After a failure only SegmentStore::clear() and
  /// another call may follow.
  virtual Status on_segments_installed() = 0;

  /// How many key classes there are; the same on all replicas.
  virtual std::uint32_t key_classes() const = 0;

  /// Content hash of each of the key_classes() as maintained by execute(), and the same recomputed
  /// from the segments' bytes alone. A replica stops if the two differ, or if the first differs
  /// from that of most other replicas (T19, T24).
  virtual void hashes(std::span<ContentHash> per_class) const = 0;
  virtual void recompute_hashes(std::span<ContentHash> per_class) const = 0;

  /// Itself, if several workers may execute its commands at a time (owned_service.h).
  virtual OwnedService* owned() { return nullptr; }

  /// Itself, if the engine sets its memory limit through the order (memory_limit.h).
  virtual MemoryLimit* memory_limit() { return nullptr; }

  /// For services that keep state elsewhere, too, and bring it into segments() for every copy.
  /// First in turns, while commands are executed: does about `bytes` of what can be done before, as
  /// touching memory. True: nothing is left of that.
  virtual bool prepare_segments(std::uint64_t /*bytes*/) { return true; }
  /// Then, while nothing is executed: all state is in segments() when this returns. An error says
  /// why that cannot be; there is no copy then.
  virtual Status before_segments_copied() { return {}; }
  /// They were copied: nobody reads them until the next time.
  virtual void after_segments_copied() {}

  /// What recompute_hashes() would give for one key class. Replicas verify their state in the
  /// background, and execute nothing during each step. Without this a step covers the whole
  /// service.
  virtual std::optional<ContentHash> recompute_hash(std::uint32_t /*key_class*/) const {
    return {};
  }
  struct HashStep {
    bool is_finished = true;
    std::optional<ContentHash> hash;  // as recompute_hash() would give it now
  };
  /// Takes the place of recompute_hash() where one key class is too large for a pause. It does
  /// about `budget` instructions of the work, and subtracts what it has done. Until it has
  /// finished, it is called again for the same class, and commands are executed in between.
  virtual HashStep recompute_hash_step(std::uint32_t key_class, std::int64_t& /*budget*/) {
    return {.hash = recompute_hash(key_class)};
  }

  /// ServiceMaker::versions takes the place of this, so only a service that an embedded cluster
  /// gets from a factory of your own needs it.
  virtual ServiceVersions supported_service_versions() const { return {}; }
};

}  // namespace annulus::statemachine
