// The B-tree service. Commands and replies: btree_codec.h. State: btree_tree.h.
#pragma once

#include <algorithm>
#include <array>
#include <cstdint>
#include <span>
#include <vector>

#include "services/btree/btree_codec.h"
#include "services/btree/btree_storage.h"
#include "services/btree/btree_tree.h"
#include "statemachine/execution/memory_limit.h"
#include "statemachine/owned_service.h"

namespace annulus::statemachine::btree {

struct BtreeOptions {
  std::uint8_t service = 2;
  /// What all entries may weigh: each 32 bytes, and those with values of more than 8 bytes 16 and
  /// the value, rounded up to 16, on top.
  std::uint64_t limit_bytes = std::uint64_t{4} << 30;
};

/// This is one class because nearly all of its methods implement those of its two interfaces.
class BtreeService final : public OwnedService, public MemoryLimit {
 public:
  explicit BtreeService(const BtreeOptions& options);

  const char* name() const override { return "btree"; }
  /// Footprint keys are the keys; see class_of() for their classes.
  void footprint(std::span<const std::byte> body, Footprint& footprint) const override;
  void execute(std::span<const Command> commands, Replies& replies) override;

  void route(std::span<const Command> commands, std::span<Route> routes) const override;
  void set_owners(std::uint32_t owners) override;
  void execute_owned(std::uint32_t owner, std::span<const Command> commands,
                     Replies& replies) override;
  bool divides(const Command& command) const override;
  void execute_part(std::uint32_t owner, const Command& command, const KeyClasses& classes,
                    Replies& replies) override;
  void merge(const Command& command, std::span<const PartAnswer> parts,
             Replies& replies) const override;
  bool has_limited_answer(const Command& command) const override;
  bool ends_answer(const Command& command, const PartAnswer& part) const override;
  bool make_inverse(std::uint32_t owner, const Command& command,
                    std::vector<std::byte>& inverse) override;
  bool make_costly_inverse(std::uint32_t owner, const Command& command, InverseCost cost,
                           std::vector<std::byte>& inverse) override;
  void apply_inverse(std::uint32_t owner, std::span<const std::byte> inverse) override;
  bool hold(const KeyClasses& classes) override;
  bool spreads(const Command& command) const override;
  std::uint64_t room() const override;
  ClassStorage* class_storage() override { return &storage_; }
  SegmentChanges changes() const;

  MemoryLimit* memory_limit() override { return this; }
  std::uint64_t reserved_bytes() const override { return reserved_; }
  std::uint64_t used_bytes() const override;
  std::uint64_t refusals() const override { return refusals_; }
  void set_limit(std::uint64_t bytes) override;
  bool has_room_for(std::span<const AtomicCommand> group, Rules rules) const override;
  std::uint64_t room_for_credit(bool /*uses_headroom*/) const override { return room(); }

  SegmentStore& segments() override { return tree_.segments(); }
  Status on_segment_installed(SegmentId id) override;
  Status on_segments_installed() override;
  std::uint32_t key_classes() const override { return kKeyClasses; }
  void hashes(std::span<ContentHash> per_class) const override { tree_.hashes(per_class); }
  void recompute_hashes(std::span<ContentHash> per_class) const override {
    tree_.recompute_hashes(per_class);
  }
  std::optional<ContentHash> recompute_hash(std::uint32_t key_class) const override {
    return tree_.recompute_hash(key_class);
  }

 private:
  /// How many commands are looked up together, so that their cache misses overlap.
  static constexpr std::uint32_t kStaged = 64;
  struct Staged {
    BtreeRequest request;
    CommandStatus status{};
    BtreeTree::Cursor cursor;
  };
  /// What a worker writes beside the classes that it owns.
  struct alignas(64) Owner {
    BtreeTree::Owner part;
    std::array<Staged, kStaged> staged;
  };

  static void cut(BtreeRequest& request, const KeyClasses& classes);
  void keep_to_held(Staged& staged) const;
  void execute(Owner& owner, std::span<const Command> commands, Replies& replies);
  void run(Owner& owner, const Staged& staged, Replies& replies);
  void range(const Staged& staged, Replies& replies);

  /// Negative if the limit was lowered below what the entries weigh.
  std::int64_t signed_room() const;
  std::int64_t local_limit() const {
    return static_cast<std::int64_t>(std::min(limit_, reserved_));
  }

  const std::uint8_t service_;
  const std::uint64_t reserved_;
  std::uint64_t limit_;
  std::uint64_t refusals_ = 0;  // written by execute() only, since nothing else refuses
  KeyClasses held_;
  BtreeTree tree_;
  std::vector<Owner> owners_;
  BtreeStorage storage_;
};

}  // namespace annulus::statemachine::btree
