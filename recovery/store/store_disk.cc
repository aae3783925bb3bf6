#include "recovery/store/store_disk.h"

#include <cerrno>
#include <cstring>
#include <map>
#include <utility>
#include <vector>

namespace annulus::recovery {
namespace {

/// It relies on what the store does: each read lies within one earlier write.
class RamDisk final : public Disk {
 public:
  std::uint64_t bytes() const override { return std::uint64_t{1} << 60U; }
  const std::string& name() const override { return name_; }
  Result<std::unique_ptr<Disk>> again() const override { return Error{"it cannot be shared"}; }
  Status attach(std::span<std::byte> /*memory*/) override { return {}; }

  Status read(std::uint64_t offset, std::span<std::byte> into) override {
    auto found = writes_.upper_bound(offset);
    if (found == writes_.begin()) return Error{kUnreadable};
    const auto& [begin, written] = *--found;
    if (offset + into.size() > begin + written.size()) return Error{kUnreadable};
    std::memcpy(into.data(), &written[offset - begin], into.size());
    return {};
  }
  Status write(std::uint64_t offset, std::span<const std::byte> from) override {
    writes_.erase(writes_.lower_bound(offset), writes_.lower_bound(offset + from.size()));
    writes_[offset].assign(from.begin(), from.end());
    return {};
  }
  void start(const Transfer& transfer) override {
    const std::span<std::byte> data{transfer.data, transfer.bytes};
    const Status moved =
        transfer.write ? write(transfer.offset, data) : read(transfer.offset, data);
    done_.push_back({transfer.token, moved ? std::int64_t{transfer.bytes} : -EIO});
  }
  void submit() override {}
  std::uint32_t done(std::span<TransferDone> into) override {
    std::ranges::copy(done_, into.begin());
    return static_cast<std::uint32_t>(std::exchange(done_, {}).size());
  }

 private:
  const std::string name_ = "memory";
  std::map<std::uint64_t, std::vector<std::byte>> writes_;  // by offset
  std::vector<TransferDone> done_;
};

bool lies_within(const Io& io, const Disk& disk) {
  return io.offset < disk.bytes() && io.bytes <= disk.bytes() - io.offset;
}

}  // namespace

Result<std::span<const std::byte>> Io::content(const Extent& extent) const {
  if (state != State::kDone) return Error{kUnreadable};
  if (const Status intact = verify(extent, data()); !intact) return intact.error();
  return unverified_content();
}

void StoreDisk::start(std::shared_ptr<Io> io) {
  if (!lies_within(*io, *disk_)) {
    io->state = Io::State::kFailed;
    return;
  }
  ++transfers_begun_;
  waiting_.push_back(std::move(io));
}

void StoreDisk::poll() {
  if (!is_busy()) return;
  for (std::uint32_t token = 0; token < running_.size() && !waiting_.empty(); ++token) {
    if (running_[token] != nullptr) continue;
    const Io& io = *(running_[token] = std::move(waiting_.front()));
    waiting_.pop_front();
    ++running_count_;
    background_count_ += io.is_background ? 1 : 0;
    disk_->start({io.is_write, token, io.offset / kBlockBytes * kBlockBytes, io.memory.get(),
                  static_cast<std::uint32_t>(io.block_bytes())});
  }
  std::array<TransferDone, Disk::kTransfersMax> done;
  for (const TransferDone& each : std::span{done}.first(disk_->done(done))) {
    const std::shared_ptr<Io> io = std::move(running_[each.token]);
    --running_count_;
    background_count_ -= io->is_background ? 1 : 0;
    const bool is_whole = each.result == static_cast<std::int64_t>(io->block_bytes());
    io->state = is_whole ? Io::State::kDone : Io::State::kFailed;
    io->error = each.result < 0 ? static_cast<int>(-each.result) : 0;
  }
  disk_->submit();
}

Io read_now(Disk& disk, const Extent& extent) {
  Io io(extent);
  const bool is_read =
      lies_within(io, disk) &&
      disk.read(io.offset / kBlockBytes * kBlockBytes, {io.memory.get(), io.block_bytes()}).ok();
  io.state = is_read ? Io::State::kDone : Io::State::kFailed;
  return io;
}

std::unique_ptr<Disk> make_memory_disk() { return std::make_unique<RamDisk>(); }

}  // namespace annulus::recovery
