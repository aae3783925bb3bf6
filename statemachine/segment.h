// State in segments: page-aligned blocks of one fixed size without pointers, each for one key
// class. What lies in memory is what is written, sent and installed.
#pragma once

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <cstdlib>
#include <memory>
#include <optional>
#include <span>
#include <type_traits>
#include <vector>

#include "dataplane/result.h"
#include "dataplane/wire_int.h"

namespace annulus::dataplane {
class IndexStack;
}  // namespace annulus::dataplane

namespace annulus::statemachine {

class ClassMembers;

__extension__ using Uint128 = unsigned __int128;

/// A table with an entry for each segment that a store may ever have. Entries begin as zero bytes,
/// and their memory is touched only when they are used, so a high memory limit does not slow a
/// start.
template <typename Entry>
class SegmentTable {
 public:
  explicit SegmentTable(std::uint32_t size)
      : entries_(static_cast<Entry*>(std::calloc(size, sizeof(Entry)))), size_(size) {
    static_assert(std::is_trivially_destructible_v<Entry>);
    CHECK(entries_ != nullptr);
  }

  Entry& operator[](std::uint32_t index) { return entries_.get()[index]; }
  const Entry& operator[](std::uint32_t index) const { return entries_.get()[index]; }
  std::uint32_t size() const { return size_; }

 private:
  struct Free {
    void operator()(Entry* entries) const { std::free(entries); }
  };

  std::unique_ptr<Entry, Free> entries_;
  std::uint32_t size_;
};

/// Order-independent content hash: the sum modulo 2^128 of the hashes of a class's entries (T19).
struct ContentHash {
  Uint128 sum = 0;
  void add(std::uint64_t entry_hash) { sum += spread(entry_hash); }
  void remove(std::uint64_t entry_hash) { sum -= spread(entry_hash); }
  ContentHash& operator+=(const ContentHash& other) {
    sum += other.sum;
    return *this;
  }
  bool operator==(const ContentHash&) const = default;

 private:
  // 64 hash bits over 128: sums of few entries must not stay in the low half.
  static Uint128 spread(std::uint64_t hash) {
    constexpr Uint128 kOdd =
        (static_cast<Uint128>(0x9e3779b97f4a7c15ull) << 64) | 0xd6e8feb86659fd93ull;
    return (static_cast<Uint128>(hash | 1) * kOdd) + hash;
  }
};

/// Names a segment within its service's store; stable while the segment lives.
enum class SegmentId : std::uint32_t {};

/// First bytes of every segment. The service's own header and data follow.
struct SegmentHeader {
  u32le magic;
  u16le version;
  std::uint8_t service;  // id in the cluster's config
  std::uint8_t reserved;
  u32le key_class;       // same on all replicas; a class has one or more segments
  u32le used_bytes;      // what must be copied: the rest is free space at the end
  std::uint8_t pad[48];  // zeros, unless the service uses them
};
static_assert(sizeof(SegmentHeader) == 64);
constexpr std::uint32_t kSegmentMagic = 0x47455341;  // "ASEG"
constexpr std::uint16_t kSegmentVersion = 1;

/// Copies segments as they were at one moment, while their service goes on changing them. The
/// engine implements it, and the owner of the segments calls it.
class SegmentCopier {
 public:
  /// Copies the segment, unless that has just been done, and ends its protection.
  virtual void copy_now(SegmentId id) = 0;
  /// Unprotects all its segments without copying them.
  virtual void cancel() = 0;

 protected:
  ~SegmentCopier() = default;
};

/// Keeps the content of frozen segments for a reader, independently of any SegmentCopier.
class SegmentPreserver {
 public:
  /// The segment's owner calls this before it changes the segment. It must end the freeze.
  virtual void preserve(SegmentId id) = 0;

 protected:
  ~SegmentPreserver() = default;
};

/// The segments of one service: equal, page-aligned blocks in one reserved address range.
///
/// Several cores may create, install and destroy at a time, and use the segments that are theirs.
/// All else (clear, and walking over all) is for one core, while no other touches the store.
class SegmentStore {
 public:
  /// Reserves address space for `count_max` segments of `segment_bytes` (a multiple of 4096);
  /// memory is touched as segments are used. `gap_bytes`, also a multiple of 4096, lie unused
  /// behind each. Segments at a distance of a power of two would compete for a few sets of every
  /// cache.
  SegmentStore(std::uint8_t service, std::uint32_t segment_bytes, std::uint32_t count_max,
               std::uint32_t gap_bytes = 0);
  SegmentStore(const SegmentStore&) = delete;
  SegmentStore& operator=(const SegmentStore&) = delete;
  ~SegmentStore();

  /// A new zeroed segment with its header filled, or nothing when the store is full.
  std::optional<SegmentId> create(std::uint32_t key_class);
  /// Moves a segment to another key class. The caller owns both classes.
  void reassign(SegmentId id, std::uint32_t key_class);
  /// Gives a segment back. Its id may be used again.
  void destroy(SegmentId id);
  /// Whether `bytes` may be installed here: magic, version, service and lengths. What lies behind
  /// the header is for the service to check (Service::on_segments_installed()).
  Status verify(std::span<const std::byte> bytes) const;
  /// Puts a copy of a foreign segment's bytes into the store; verify() has passed them.
  std::optional<SegmentId> install(std::span<const std::byte> bytes);
  /// Removes all segments.
  void clear();
  /// The segments of a key class that the caller owns, in ascending order. Other cores may work on
  /// other classes.
  std::vector<SegmentId> segments_of(std::uint32_t key_class) const;

  /// A service with a ClassStorage calls this before it changes a segment, so that a checkpoint
  /// that is under way can copy it first. destroy() calls it itself, and a segment that was created
  /// for the same command does not need it.
  void before_change(SegmentId id) {
    if ((guards_of(id) & (kProtected | kFrozen)) != 0) [[unlikely]] {
      copy_before_change(id);
    }
  }
  /// Call this before destroying all segments of a class, to spare the work of copying them first.
  void before_class_emptied(std::uint32_t key_class);

  /// Tells one protection of a segment from the next few.
  struct Protection {
    SegmentId id{};
    std::uint8_t generation = 0;
  };
  /// For the engine: the segment's owner has it copied before its next change.
  Protection protect(SegmentId id, SegmentCopier& copier);
  /// Any thread may call these two. If several end the same protection, one gets true.
  bool lasts(const Protection& protection) const;
  bool end(const Protection& protection);
  /// For the owner: ends whatever protection the segment has.
  void unprotect(SegmentId id);
  bool is_protected(SegmentId id) const { return (guards_of(id) & kProtected) != 0; }
  /// For built-in services: the preserver is called before the next change of a frozen segment.
  /// Only a core that has the segment to itself may freeze it or end its freeze.
  void set_preserver(SegmentPreserver* preserver) { preserver_ = preserver; }
  void set_frozen(SegmentId id, bool is_frozen);

  std::byte* at(SegmentId id) {
    return base_ + std::size_t{static_cast<std::uint32_t>(id)} * stride_;
  }
  const std::byte* at(SegmentId id) const {
    return base_ + std::size_t{static_cast<std::uint32_t>(id)} * stride_;
  }
  SegmentHeader& header(SegmentId id) { return *reinterpret_cast<SegmentHeader*>(at(id)); }
  const SegmentHeader& header(SegmentId id) const {
    return *reinterpret_cast<const SegmentHeader*>(at(id));
  }
  bool live(SegmentId id) const { return live_[static_cast<std::uint32_t>(id)] != 0; }
  /// As header() has it, without a look into the segment.
  std::uint32_t key_class(SegmentId id) const {
    return classes_[static_cast<std::uint32_t>(id)].load(std::memory_order_relaxed);
  }
  std::uint32_t segment_bytes() const { return segment_bytes_; }
  std::uint32_t count() const { return count_.load(std::memory_order_relaxed); }
  std::uint32_t count_max() const { return live_.size(); }
  /// Every live segment's id is below this.
  std::uint32_t id_end() const { return next_.load(std::memory_order_relaxed); }
  std::uint8_t service() const { return service_; }

  /// The bytes of `id` that matter.
  std::span<const std::byte> bytes(SegmentId id) const { return {at(id), header(id).used_bytes}; }

 private:
  static constexpr std::uint8_t kProtected = 1;
  static constexpr std::uint8_t kFrozen = 2;
  static constexpr std::uint8_t kGenerationStep = 4;  // The other bits count the protections.

  /// Pairs with end(): a copy is complete before the owner changes the segment.
  std::uint8_t guards_of(SegmentId id) const {
    return guards_[static_cast<std::uint32_t>(id)].load(std::memory_order_acquire);
  }
  void copy_before_change(SegmentId id);
  std::optional<SegmentId> take();
  void add_to_class(SegmentId id, std::uint32_t key_class);

  std::uint8_t service_;
  std::uint32_t segment_bytes_;
  std::uint32_t stride_;  // from one segment to the next
  std::size_t mapped_bytes_;
  std::byte* mapped_;
  std::byte* base_;
  SegmentTable<std::uint8_t> live_;
  SegmentTable<std::atomic<std::uint32_t>> classes_;  // They publish nothing.
  std::unique_ptr<ClassMembers> members_;
  SegmentTable<std::atomic<std::uint8_t>> guards_;
  SegmentTable<SegmentCopier*> copiers_;  // of those that are protected
  SegmentPreserver* preserver_ = nullptr;
  std::unique_ptr<dataplane::IndexStack> freed_;
  std::atomic<std::uint32_t> next_{0};  // ids from here on were never used: their memory is zero
  std::atomic<std::uint32_t> count_{0};
};

}  // namespace annulus::statemachine
