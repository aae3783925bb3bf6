// Services that run out of room by a rule of their own, for the tests of named sessions.
#pragma once

#include <algorithm>
#include <span>

#include "services/kv/kv_codec.h"
#include "statemachine/owned_service.h"
#include "tests/support/test_batches.h"

namespace annulus::statemachine {

/// It has no room for any command that begins with '!', and nothing tells the engine so beforehand.
template <typename Base>
class SelfLimited : public Base {
 public:
  const char* name() const override { return "self-limited"; }
  void footprint(std::span<const std::byte> /*body*/, Footprint& footprint) const override {
    footprint.add({0, 0, true});
  }
  void execute(std::span<const Command> commands, Replies& replies) override {
    for (const Command& command : commands) {
      const bool is_full = kv::text(command.body).starts_with('!');
      const std::uint32_t bytes = is_full ? 100 : 0;  // The session keeps 64.
      std::ranges::fill(replies.reserve(bytes), std::byte{'x'});
      replies.done(is_full ? CommandStatus::kNoSpace : CommandStatus::kOk, bytes);
    }
  }
  SegmentStore& segments() override { return segments_; }
  Status on_segments_installed() override { return {}; }
  std::uint32_t key_classes() const override { return 1; }
  void hashes(std::span<ContentHash> per_class) const override { per_class[0] = {}; }
  void recompute_hashes(std::span<ContentHash> per_class) const override { per_class[0] = {}; }

 private:
  SegmentStore segments_{kJournal, 4'096, 1};
};

/// It declares no growth, and refuses commands all the same.
class OwnedSelfLimited final : public SelfLimited<OwnedService> {
 public:
  void route(std::span<const Command> commands, std::span<Route> routes) const override {
    std::ranges::fill(routes.first(commands.size()), Route{});
  }
  void set_owners(std::uint32_t /*owners*/) override {}
  void execute_owned(std::uint32_t /*owner*/, std::span<const Command> commands,
                     Replies& replies) override {
    execute(commands, replies);
  }
  std::uint64_t room() const override { return 1'000; }
};

}  // namespace annulus::statemachine
