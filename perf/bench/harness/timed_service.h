// A service that notes how long each worker spends in it. It is for measurements of execution
// alone. Reading the clock costs time, so a replica whose throughput is measured must not use it.
#pragma once

#include <cstdint>
#include <vector>

#include "dataplane/clock.h"
#include "statemachine/owned_service.h"

namespace annulus::bench {

class TimedService final : public statemachine::OwnedService {
 public:
  using Command = statemachine::Command;
  using Replies = statemachine::Replies;

  /// `service` outlives it.
  explicit TimedService(OwnedService& service) : service_(service), spent_(1) {}

  /// The cycles that a worker has spent executing commands, speculatively too, and making and
  /// applying their inverses. Call it while nothing is executed.
  std::uint64_t cycles(std::uint32_t owner) const {
    return owner < spent_.size() ? spent_[owner].cycles : 0;
  }

  /// Only the first worker executes without owning.
  void execute(std::span<const Command> commands, Replies& replies) override {
    const Timer timer(spent_[0]);
    service_.execute(commands, replies);
  }
  void execute_owned(std::uint32_t owner, std::span<const Command> commands,
                     Replies& replies) override {
    const Timer timer(spent_[owner]);
    service_.execute_owned(owner, commands, replies);
  }
  void execute_part(std::uint32_t owner, const Command& command,
                    const statemachine::KeyClasses& classes, Replies& replies) override {
    const Timer timer(spent_[owner]);
    service_.execute_part(owner, command, classes, replies);
  }
  bool make_inverse(std::uint32_t owner, const Command& command,
                    std::vector<std::byte>& inverse) override {
    const Timer timer(spent_[owner]);
    return service_.make_inverse(owner, command, inverse);
  }
  void apply_inverse(std::uint32_t owner, std::span<const std::byte> inverse) override {
    const Timer timer(spent_[owner]);
    service_.apply_inverse(owner, inverse);
  }
  void release_inverse(std::uint32_t owner, std::span<const std::byte> inverse) override {
    service_.release_inverse(owner, inverse);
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
  void route(std::span<const Command> commands,
             std::span<statemachine::Route> routes) const override {
    service_.route(commands, routes);
  }
  bool list_classes(const Command& command, std::vector<std::uint32_t>& classes) const override {
    return service_.list_classes(command, classes);
  }
  bool divides(const Command& command) const override { return service_.divides(command); }
  void merge(const Command& command, std::span<const statemachine::PartAnswer> parts,
             Replies& replies) const override {
    service_.merge(command, parts, replies);
  }
  std::uint64_t room() const override { return service_.room(); }
  std::uint64_t unfreed_bytes() const override { return service_.unfreed_bytes(); }
  statemachine::ClassStorage* class_storage() override { return service_.class_storage(); }
  statemachine::MemoryLimit* memory_limit() override { return service_.memory_limit(); }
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
  /// Adds its own lifetime to what a worker has spent.
  class Timer {
   public:
    explicit Timer(Spent& spent) : spent_(spent) {}
    Timer(const Timer&) = delete;
    Timer& operator=(const Timer&) = delete;
    ~Timer() { spent_.cycles += dataplane::cycles_now() - begun_; }

   private:
    Spent& spent_;
    const std::uint64_t begun_ = dataplane::cycles_now();
  };

  OwnedService& service_;
  std::vector<Spent> spent_;  // Each is written by its owner alone.
};

}  // namespace annulus::bench
