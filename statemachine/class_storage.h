// What an OwnedService implements so that each of its key classes is stored and loaded by itself. A
// restarted replica then answers for a class as soon as that class is loaded, and checkpoints copy
// one class at a time without a pause. A service without it is stored as one unit.
//
// A stored class is an image (a copy of its segments) and a tail (the writes since then). A write
// whose route is one class is stored as it is, and is replayed with execute_owned(). So its outcome
// may depend on nothing but its bytes and that class, and if it ends with kNoSpace or
// kOtherPartition it is not replayed and must leave the class's summary as it was. Any other write
// is stored as its effects.
//
// The service must call SegmentStore::before_change() before it changes a segment that exists. A
// segment that it creates for the class number key_classes() belongs to no class and is not stored.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <vector>

#include "statemachine/owned_service.h"

namespace annulus::statemachine {

/// A key class at one moment, apart from its segments.
struct ClassSummary {
  /// By how much the class shrinks OwnedService::room().
  std::uint64_t weight = 0;
  /// As Service::hashes() gives it. A loaded class is checked against it.
  ContentHash hash;
  /// Only commands on its own keys read the class. Built-in services set it, and it is not
  /// compared.
  bool is_plain = false;
  /// From feature level 8 on, the class shrinks room() by this much more, which is at most
  /// `weight`. Built-in services set it, and it is not compared. Checkpoints of release 0.8 lack
  /// it.
  std::optional<std::uint64_t> index_weight = 0;
  bool operator==(const ClassSummary& other) const {
    return weight == other.weight && hash == other.hash;
  }
};

/// Receives the effects of a command.
class EffectSink {
 public:
  /// Returns `bytes` of memory to describe one change of the class in. It is valid until the next
  /// call. The result is empty if the change need not be described, because the class is going to
  /// be copied instead. The command's further changes of that class may then be left out, too.
  virtual std::span<std::byte> add(std::uint32_t key_class, std::uint32_t bytes) = 0;
  /// Has the class copied, for a change that is too large to describe. Returns false if this sink
  /// cannot do that, which is never so in a replica.
  virtual bool copy_instead(std::uint32_t /*key_class*/) { return false; }
  /// Describes a change by the body of a write to this class alone, which is replayed with
  /// execute_owned() and without a header. Returns false if this sink cannot do that, which is
  /// never so in a replica.
  virtual bool add_write(std::uint32_t key_class, std::span<const std::byte> /*body*/) {
    return copy_instead(key_class);
  }

 protected:
  ~EffectSink() = default;
};

class IndexWeight;
class LoadSupport;

/// Every call concerns only the classes that it names. Other threads make calls for other classes
/// at the same time, and execute commands on them. `owner` is as in OwnedService::execute_owned().
class ClassStorage {
 public:
  virtual ~ClassStorage() = default;

  /// If `extra` is not null, it also appends whatever the class holds outside its segments.
  virtual ClassSummary summarize(std::uint32_t key_class, std::vector<std::byte>* extra) const = 0;

  /// Makes the class consist of `segments` and `extra`, as they were copied earlier, perhaps on
  /// another replica. Each segment has passed Service::on_segment_installed(), which must be safe
  /// to call for several classes at a time. The class's previous segments have been destroyed, and
  /// must not be read. With no segments and no extra, the class becomes as it was in a new service;
  /// that is also the only call that follows a failure.
  virtual Status load_class(std::uint32_t owner, std::uint32_t key_class,
                            std::span<const SegmentId> segments,
                            std::span<const std::byte> extra) = 0;

  /// Is called right after a write whose route spans several classes was executed for `classes`,
  /// with any outcome. It describes what the write may have changed in each of these classes, so
  /// that apply_effect() can repeat the change without any other class. It is also called, with
  /// {c, c}, after a write to the single class c ended with kNoSpace. Most services record nothing
  /// then, but a refused write may have changed the extra bytes.
  virtual void record_effects(std::uint32_t owner, const Command& command, CommandStatus status,
                              const KeyClasses& classes, EffectSink& effects) = 0;
  /// Repeats one change, on the class as it was before that change. It ignores the memory limit.
  /// Returns false if the bytes are malformed.
  virtual bool apply_effect(std::uint32_t owner, std::uint32_t key_class,
                            std::span<const std::byte> effect) = 0;

  /// Does a short step of freeing what OwnedService::unfreed_bytes() counts of the class. Returns
  /// false if there was nothing. It is called while a tail is replayed, when no limit applies.
  virtual bool free_some(std::uint32_t /*key_class*/) { return false; }

  /// Only built-in services have that.
  virtual LoadSupport* load_support() { return nullptr; }
  /// Only the key-value store has that.
  virtual IndexWeight* index_weight() { return nullptr; }
};

}  // namespace annulus::statemachine
