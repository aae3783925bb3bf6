// A service that ends its process on some commands: each is one byte, which is counted, or says how
// to end.
#pragma once

#include <cstdlib>
#include <cstring>
#include <span>
#include <string>

#include "dataplane/result.h"
#include "dataplane/wire_int.h"
#include "statemachine/service.h"

namespace annulus {

class FragileService final : public statemachine::Service {
 public:
  static constexpr std::byte kGood{0};
  static constexpr std::byte kThrows{1};
  static constexpr std::byte kAborts{2};
  // These two are counted as kGood is, except in a process that has FRAGILE_FAULTY set.
  static constexpr std::byte kMiscounts{3};  // It counts twice.
  static constexpr std::byte kRots{4};       // Its recomputed hash differs from then on.
  // These only read.
  static constexpr std::byte kReads{5};
  static constexpr std::byte kReadThrows{6};
  static constexpr std::byte kReadAborts{7};

  explicit FragileService(std::uint8_t id) : segments_(id, 4'096, 1) {
    segments_.header(*segments_.create(0)).used_bytes = sizeof(State);
  }
  const char* name() const override { return "fragile"; }
  void footprint(std::span<const std::byte> body,
                 statemachine::Footprint& footprint) const override {
    footprint.add({0, 0, !is_read(body)});
  }
  /// Each reply is how many writes there were.
  void execute(std::span<const statemachine::Command> commands,
               statemachine::Replies& replies) override {
    for (const statemachine::Command& command : commands) {
      if (command.body.size() != 1) {
        replies.done(statemachine::CommandStatus::kMalformed);
        continue;
      }
      if (command.body[0] == kThrows || command.body[0] == kReadThrows) {
        static_cast<void>(std::string().at(1));
      }
      if (command.body[0] == kAborts || command.body[0] == kReadAborts) std::abort();
      u64le& count = state().count;
      if (!is_read(command.body))
        count = count + (faulty_ && command.body[0] == kMiscounts ? 2 : 1);
      rotten_ |= faulty_ && command.body[0] == kRots;
      std::memcpy(replies.reserve(sizeof count).data(), &count, sizeof count);
      replies.done(statemachine::CommandStatus::kOk, sizeof count);
    }
  }
  statemachine::SegmentStore& segments() override { return segments_; }
  Status on_segments_installed() override { return {}; }
  std::uint32_t key_classes() const override { return 1; }
  void hashes(std::span<statemachine::ContentHash> per_class) const override {
    per_class[0] = {};
    per_class[0].add(state().count);
  }
  void recompute_hashes(std::span<statemachine::ContentHash> per_class) const override {
    hashes(per_class);
    if (rotten_) per_class[0].add(1);
  }

 private:
  struct State {
    statemachine::SegmentHeader header;
    u64le count;
  };
  static bool is_read(std::span<const std::byte> body) {
    return body.size() == 1 && body[0] >= kReads && body[0] <= kReadAborts;
  }
  State& state() { return *reinterpret_cast<State*>(segments_.at(statemachine::SegmentId{0})); }
  const State& state() const {
    return *reinterpret_cast<const State*>(segments_.at(statemachine::SegmentId{0}));
  }

  statemachine::SegmentStore segments_;
  const bool faulty_ = std::getenv("FRAGILE_FAULTY") != nullptr;
  bool rotten_ = false;
};

}  // namespace annulus
