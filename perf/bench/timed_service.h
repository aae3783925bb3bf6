// A service that notes how long each worker is in it. For measurements of execution alone.
#pragma once

#include <cstdint>
#include <vector>

#include "dataplane/clock.h"
#include "statemachine/owned_service.h"

namespace annulus::bench {

class TimedService final : public statemachine::OwnedService {
 public:
  /// `service` outlives it.
  explicit TimedService(OwnedService& service) : service_(service), spent_(1) {}

  /// By worker: cycles in the service, ever. While nothing is executed.
  std::uint64_t cycles(std::uint32_t owner) const { return spent_[owner].cycles; }
  std::uint32_t owners() const { return static_cast<std::uint32_t>(spent_.size()); }

  void execute(std::span<const statemachine::Command> commands,
               statemachine::Replies& replies) override {
    const std::uint64_t begun = dataplane::cycles_now();
    service_.execute(commands, replies);
    spent_[0].cycles += dataplane::cycles_now() - begun;
  }
  void execute_owned(std::uint32_t owner, std::span<const statemachine::Command> commands,
                     statemachine::Replies& replies) override {
    const std::uint64_t begun = dataplane::cycles_now();
    service_.execute_owned(owner, commands, replies);
    spent_[owner].cycles += dataplane::cycles_now() - begun;
  }
  bool divides(const statemachine::Command& command) const override {
    return service_.divides(command);
  }
  void execute_part(std::uint32_t owner, const statemachine::Command& command,
                    const statemachine::KeyClasses& classes,
                    statemachine::Replies& replies) override {
    const std::uint64_t begun = dataplane::cycles_now();
    service_.execute_part(owner, command, classes, replies);
    spent_[owner].cycles += dataplane::cycles_now() - begun;
  }
  void merge(const statemachine::Command& command, std::span<const statemachine::PartAnswer> parts,
             statemachine::Replies& replies) const override {
    service_.merge(command, parts, replies);
  }
  void set_owners(std::uint32_t owners) override {
    service_.set_owners(owners);
    spent_.resize(owners);
  }

  const char* name() const override { return service_.name(); }
  void footprint(std::span<const std::byte> body,
                 statemachine::Footprint& footprint) const override {
    service_.footprint(body, footprint);
  }
  void route(std::span<const statemachine::Command> commands,
             std::span<statemachine::Route> routes) const override {
    service_.route(commands, routes);
  }
  std::uint64_t room() const override { return service_.room(); }
  statemachine::SegmentStore& segments() override { return service_.segments(); }
  Status on_segment_installed(statemachine::SegmentId id) override {
    return service_.on_segment_installed(id);
  }
  Status on_segments_installed() override { return service_.on_segments_installed(); }
  std::uint32_t key_classes() const override { return service_.key_classes(); }
  void hashes(std::span<statemachine::ContentHash> per_class) const override {
    service_.hashes(per_class);
  }
  void recompute_hashes(std::span<statemachine::ContentHash> per_class) const override {
    service_.recompute_hashes(per_class);
  }

 private:
  struct alignas(64) Spent {
    std::uint64_t cycles = 0;
  };

  OwnedService& service_;
  std::vector<Spent> spent_;  // by owner, who writes it
};

}  // namespace annulus::bench
