// The keys that have changed in the last seconds, with their instances, while a proxy holds a lease
// for that. It is no part of the replicated state, so it is neither hashed nor stored, and a reader
// gets an error if it asks for older changes. Each class's log belongs to the owner of the class.
#pragma once

#include <array>
#include <atomic>
#include <cstdint>
#include <list>
#include <span>

#include "services/kv/changes/change_protocol.h"
#include "services/kv/table/kv_segment.h"

namespace annulus::statemachine::kv {

class ChangeLog {
 public:
  static constexpr std::uint64_t kKeptMs = 3'000;
  static constexpr std::size_t kSharedBytes = 32U << 20U;

  bool is_on(std::uint32_t key_class) const { return is_on_[key_class]; }
  /// Logs the changes after `instance`, if it does not do so already, until the time `end_ms`.
  void renew(std::uint32_t key_class, std::uint64_t instance, std::uint64_t end_ms);
  /// Drops the log of a class. Call it when the class changes other than by commands.
  void stop(std::uint32_t key_class);

  // The following ones need is_on().
  void add(std::uint32_t key_class, std::uint64_t instance, std::uint64_t write_id, Bytes key);
  void on_tick(std::uint32_t key_class, std::uint64_t now_ms);
  /// Writes the changes of the instances in (after, last] to the front of `room`, and shortens
  /// that. Returns false if some are no longer known, or do not fit.
  bool read(std::uint32_t key_class, std::uint64_t after, std::uint64_t last,
            std::span<std::byte>& room) const;

 private:
  static constexpr std::size_t kBlockBytes = 4'096;
  /// A class may have this many blocks even if others have used up kSharedBytes.
  static constexpr std::size_t kOwnBlocks = 4;

  /// It follows its key, so that a block can be read from its end.
  struct Trailer {
    KvChange change;
    /// The highest instance so far. Instances go back where speculation was rolled back.
    u64le instance_max;
  };
  struct Block {
    std::uint64_t instance_max = 0;
    std::uint64_t ticked_at_ms = 0;  // by the first tick after its last change; 0 until then
    std::size_t used = 0;
    std::array<std::byte, kBlockBytes> bytes{};
  };
  struct alignas(64) ClassLog {
    std::list<Block> blocks;
    std::uint64_t instance_max = 0;
    std::uint64_t complete_after = 0;  // It has all changes of later instances.
    std::uint64_t end_ms = 0;
  };

  void drop_oldest(ClassLog& log);

  std::array<bool, kKeyClasses> is_on_{};  // Every write reads it, so it is seldom written.
  std::array<ClassLog, kKeyClasses> logs_;
  /// All owners count their blocks here. It publishes nothing.
  std::atomic<std::size_t> blocks_{0};
};

}  // namespace annulus::statemachine::kv
