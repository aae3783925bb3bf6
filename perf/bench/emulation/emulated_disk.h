// A file on an emulated drive, whose blocks are in memory. A transfer waits for the drive's rate,
// which all of its files share, and then for its latency.
#pragma once

#include <array>
#include <memory>
#include <string>
#include <vector>

#include "dataplane/mapping.h"
#include "perf/bench/emulation/emulated_cores.h"
#include "perf/bench/emulation/serial_channel.h"
#include "perf/bench/load/key_chooser.h"
#include "recovery/disk.h"

namespace annulus::bench {

struct EmulatedDrive {
  EmulatedCores& cores;
  SerialChannel channel;
  Nanos latency = 0;  // until a write is durable, or a read has its data
  /// One transfer in a thousand takes this much longer, as when a drive collects its garbage.
  Nanos tail = 0;
  Random random{1};
};

class EmulatedDisk final : public recovery::Disk, private EmulatedCores::Device {
 public:
  /// `drive` outlives it, and it outlives the runs of the drive's cores.
  EmulatedDisk(EmulatedDrive& drive, std::shared_ptr<dataplane::Mapping> blocks);

  std::uint64_t bytes() const override { return blocks_->size(); }
  const std::string& name() const override { return name_; }
  annulus::Result<std::unique_ptr<recovery::Disk>> again() const override {
    return {std::make_unique<EmulatedDisk>(drive_, blocks_)};
  }
  Status read(std::uint64_t offset, std::span<std::byte> into) override;
  Status write(std::uint64_t offset, std::span<const std::byte> from) override;
  Status attach(std::span<std::byte> /*memory*/) override { return {}; }
  void start(const recovery::Transfer& transfer) override;
  void submit() override {}
  std::uint32_t done(std::span<recovery::TransferDone> into) override;

 private:
  enum Step : std::uint8_t { kSubmitted, kCompleted };

  void on_event(std::uint32_t kind, void* item) override;
  void move_bytes(const recovery::Transfer& transfer);

  EmulatedDrive& drive_;
  const std::shared_ptr<dataplane::Mapping> blocks_;
  const std::string name_ = "emulated disk";
  std::array<recovery::Transfer, kTransfersMax> transfers_;
  std::vector<recovery::Transfer*> unused_;
  std::vector<recovery::TransferDone> completed_;
  EmulatedCores::Pollers pollers_;
};

}  // namespace annulus::bench
