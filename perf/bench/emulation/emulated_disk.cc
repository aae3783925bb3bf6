#include "perf/bench/emulation/emulated_disk.h"

#include <algorithm>
#include <cstring>

namespace annulus::bench {

EmulatedDisk::EmulatedDisk(EmulatedDrive& drive, std::shared_ptr<dataplane::Mapping> blocks)
    : drive_(drive), blocks_(std::move(blocks)) {
  for (recovery::Transfer& transfer : transfers_) unused_.push_back(&transfer);
}

Status EmulatedDisk::read(std::uint64_t offset, std::span<std::byte> into) {
  CHECK(offset + into.size() <= bytes());
  std::memcpy(into.data(), blocks_->data() + offset, into.size());
  return {};
}

Status EmulatedDisk::write(std::uint64_t offset, std::span<const std::byte> from) {
  CHECK(offset + from.size() <= bytes());
  std::memcpy(blocks_->data() + offset, from.data(), from.size());
  return {};
}

void EmulatedDisk::start(const recovery::Transfer& transfer) {
  CHECK(!unused_.empty() && transfer.offset + transfer.bytes <= bytes());
  *unused_.back() = transfer;
  drive_.cores.post(*this, kSubmitted, unused_.back());
  unused_.pop_back();
}

std::uint32_t EmulatedDisk::done(std::span<recovery::TransferDone> into) {
  const auto count = static_cast<std::uint32_t>(std::min(into.size(), completed_.size()));
  drive_.cores.on_polled(pollers_, count != 0);
  std::copy_n(completed_.begin(), count, into.begin());
  completed_.erase(completed_.begin(), completed_.begin() + count);
  return count;
}

void EmulatedDisk::on_event(std::uint32_t kind, void* item) {
  auto* const transfer = static_cast<recovery::Transfer*>(item);
  EmulatedCores& cores = drive_.cores;
  if (kind == kSubmitted) {
    const Nanos moved_at = drive_.channel.transfer(cores.now(), transfer->bytes);
    const Nanos tail = drive_.random.below(1'000) == 0 ? drive_.tail : 0;
    return cores.schedule(moved_at + drive_.latency + tail, *this, kCompleted, transfer);
  }
  move_bytes(*transfer);
  cores.discard_page_faults();
  completed_.push_back({transfer->token, transfer->bytes});
  unused_.push_back(transfer);
  cores.wake(pollers_);
}

void EmulatedDisk::move_bytes(const recovery::Transfer& transfer) {
  std::byte* place = blocks_->data() + transfer.offset;
  if (!transfer.write) {
    std::memcpy(transfer.data, place, transfer.bytes);
  } else if (transfer.parts.empty()) {
    std::memcpy(place, transfer.data, transfer.bytes);
  }
  for (const iovec& part : transfer.parts) {
    std::memcpy(place, part.iov_base, part.iov_len);
    place += part.iov_len;
  }
}

}  // namespace annulus::bench
