#include "node/simulation/world/disk.h"

#include <algorithm>
#include <cerrno>
#include <cstring>

#include "node/simulation/world/written_bytes.h"
#include "recovery/log/log_format.h"

namespace annulus::sim {

using recovery::BlockKind;
using recovery::kBlockBytes;
using recovery::kLogBlocksAt;
using recovery::kSuperblockAt;
using recovery::Superblock;
using recovery::Transfer;
using recovery::TransferDone;

const char* to_string(DiskEvent event) {
  static constexpr const char* kNames[] = {"written", "read",   "overtaken", "lost_at_crash",
                                           "torn",    "failed", "corrupted", "misdirected"};
  static_assert(std::size(kNames) == static_cast<std::size_t>(DiskEvent::kCount));
  return kNames[static_cast<std::size_t>(event)];
}

// --- Platter

std::shared_ptr<Platter> Platter::clone() const {
  auto copy = std::make_shared<Platter>(blocks(), quality, rng);
  for (std::size_t i = 0; i < blocks_.size(); ++i) {
    if (blocks_[i] != nullptr) copy->blocks_[i] = std::make_unique<Block>(*blocks_[i]);
  }
  return copy;
}

void Platter::read(std::uint64_t offset, std::span<std::byte> into) const {
  CHECK(offset % kBlockBytes == 0 && into.size() % kBlockBytes == 0);
  for (std::size_t at = 0; at < into.size(); at += kBlockBytes) {
    const auto& block = blocks_.at((offset + at) / kBlockBytes);
    if (block == nullptr) std::memset(into.data() + at, 0, kBlockBytes);
    if (block != nullptr) std::memcpy(into.data() + at, block->data(), kBlockBytes);
  }
}

void Platter::write(std::uint64_t offset, std::span<const std::byte> from) {
  CHECK(offset % kSectorBytes == 0 && from.size() % kSectorBytes == 0);
  for (std::size_t at = 0; at < from.size(); at += kSectorBytes) {
    auto& block = blocks_.at((offset + at) / kBlockBytes);
    if (block == nullptr) block = std::make_unique<Block>(Block{});
    std::memcpy(block->data() + (offset + at) % kBlockBytes, from.data() + at, kSectorBytes);
  }
}

void Platter::damage(std::uint64_t choice_seed) {
  Rng choice(choice_seed);
  std::uint64_t covered = ~std::uint64_t{0};
  std::uint64_t begin = 0;
  recovery::RingShape shape;
  for (const std::uint64_t at : kSuperblockAt) {
    std::array<std::byte, kBlockBytes> block;
    read(at * kBlockBytes, block);
    const auto& found = *reinterpret_cast<const Superblock*>(block.data());
    const recovery::LogIdentity whose{found.header.cluster,
                                      consensus::NodeId{found.header.node.get()}, found.members};
    const std::uint64_t copy = at == kSuperblockAt[0] ? 0 : 1;
    // One is damaged or being written: not the other too, nor what only it says is durable.
    if (recovery::check_block(block, BlockKind::kSuperblock, whose, copy) !=
        recovery::BlockState::kValid) {
      return;
    }
    const recovery::LogBegin kept = recovery::log_begin(block);
    covered = std::min<std::uint64_t>(covered, found.covered);
    begin = std::max<std::uint64_t>(begin, kept.block);
    shape = {found.blocks, kept.origin};
  }
  if (choice.chance(200'000)) return damage_block(kSuperblockAt[choice.below(2)], choice, 0);
  if (covered <= begin) return;
  const std::uint64_t used = covered - begin;
  const std::uint64_t count = choice.between(1, 3);
  // Mostly near the end, where what was not decided yet is.
  const std::uint64_t first =
      begin + (choice.coin() ? choice.below(used) : used - 1 - choice.below(std::min(used, 16ul)));
  for (std::uint64_t i = first; i < std::min(first + count, covered); ++i) {
    damage_block(kLogBlocksAt + shape.place(i), choice, std::min(covered, shape.blocks));
  }
}

/// Some of its sectors rot; or another block's write lands on it.
void Platter::damage_block(std::uint64_t block, Rng& choice, std::uint64_t log_blocks) {
  std::array<std::byte, kBlockBytes> bytes;
  if (log_blocks != 0 && choice.chance(300'000)) {
    add(DiskEvent::kMisdirected);
    read((kLogBlocksAt + choice.below(log_blocks)) * kBlockBytes, bytes);
    return write(block * kBlockBytes, bytes);
  }
  add(DiskEvent::kCorrupted);
  read(block * kBlockBytes, bytes);
  const std::uint64_t hit = choice.below(kBlockBytes / kSectorBytes);
  for (std::uint64_t sector = 0; sector < kBlockBytes / kSectorBytes; ++sector) {
    if (sector != hit && choice.chance(700'000)) continue;
    const std::uint64_t at = sector * kSectorBytes + choice.below(kSectorBytes);
    bytes[at] ^= static_cast<std::byte>(choice.between(1, 255));
    if (choice.coin()) std::memset(bytes.data() + sector * kSectorBytes, 0, kSectorBytes);
  }
  write(block * kBlockBytes, bytes);
}

// --- SimDisk

Status SimDisk::read(std::uint64_t offset, std::span<std::byte> into) {
  ++platter_->blocking_reads;
  platter_->bytes_read += into.size();
  platter_->read(offset, into);
  return {};
}

Status SimDisk::write(std::uint64_t offset, std::span<const std::byte> from) {
  platter_->write(offset, from);
  return {};
}

Status SimDisk::attach(std::span<std::byte> memory) {
  memory_ = memory;
  return {};
}

void SimDisk::start(const Transfer& transfer) {
  CHECK(transfer.offset % kBlockBytes == 0 && transfer.bytes % kBlockBytes == 0);
  CHECK(transfer.bytes != 0 && transfer.offset + transfer.bytes <= bytes());
  CHECK(memory_.empty() || (transfer.data >= memory_.data() &&
                            transfer.data + transfer.bytes <= memory_.data() + memory_.size()));
  CHECK(pending_.size() < kTransfersMax);
  if (is_stopped_) return;
  Rng& rng = platter_->rng;
  const DiskQuality& quality = platter_->quality;
  Nanos takes = rng.between(quality.latency_min, quality.latency_max);
  if (rng.chance(quality.slow_ppm)) takes *= rng.between(2, 100);
  if (transfer.write) takes += quality.flush;
  Pending begun{transfer, {}, world_.now() + takes};
  if (transfer.write) begun.data = written_bytes(transfer);
  pending_.push_back(std::move(begun));
  if (transfer.write && platter_->on_write) {
    platter_->on_write(*this, transfer, WriteMoment::kSubmitted);
  }
}

std::uint32_t SimDisk::done(std::span<TransferDone> into) {
  std::uint32_t count = 0;
  while (count < into.size() && !platter_->is_stalled) {
    const auto first =
        std::min_element(pending_.begin(), pending_.end(),
                         [](const Pending& a, const Pending& b) { return a.due < b.due; });
    if (first == pending_.end() || first->due > world_.now()) break;
    if (first != pending_.begin()) platter_->add(DiskEvent::kOvertaken);
    const Transfer transfer = first->transfer;
    into[count++] = {transfer.token, finish(*first)};
    pending_.erase(first);
    if (transfer.write && platter_->on_write) {
      platter_->on_write(*this, transfer, WriteMoment::kCompleted);
    }
  }
  return count;
}

/// What the transfer moved, or the error.
std::int64_t SimDisk::finish(const Pending& pending) {
  const Transfer& transfer = pending.transfer;
  if (!transfer.write) {
    platter_->add(DiskEvent::kRead);
    platter_->bytes_read += transfer.bytes;
    platter_->read(transfer.offset, {transfer.data, transfer.bytes});
    if (!is_read_hit_ || !is_read_hit_()) return transfer.bytes;
    for (std::uint32_t at = 0; at < transfer.bytes; at += Platter::kSectorBytes) {
      transfer.data[at + platter_->rng.below(Platter::kSectorBytes)] ^= std::byte{1};
    }
    return transfer.bytes;
  }
  if (written_bytes(transfer) != pending.data) {
    failure_.set("disk: memory was changed while it was being written");
  }
  if (platter_->fail_after != 0 && --platter_->fail_after == 0) {
    platter_->add(DiskEvent::kFailed);
    keep_part(pending);
    failed_();
    return platter_->rng.coin() ? -EIO : transfer.bytes - std::int64_t{kBlockBytes};
  }
  platter_->add(DiskEvent::kWritten);
  platter_->write(transfer.offset, pending.data);
  return transfer.bytes;
}

/// Nothing of it is on the platter, or any part, in sectors.
void SimDisk::keep_part(const Pending& write) {
  Rng& rng = platter_->rng;
  const auto kept = static_cast<std::uint32_t>(rng.below(1'000'000));
  const bool nothing = rng.chance(400'000);
  platter_->add(nothing ? DiskEvent::kLost : DiskEvent::kTorn);
  for (std::size_t at = 0; !nothing && at < write.data.size(); at += Platter::kSectorBytes) {
    if (!rng.chance(kept)) continue;
    platter_->write(write.transfer.offset + at,
                    std::span(write.data).subspan(at, Platter::kSectorBytes));
  }
}

void SimDisk::lose_power() {
  Rng& rng = platter_->rng;
  const bool all_kept = rng.chance(100'000);
  for (const Pending& pending : pending_) {
    if (!pending.transfer.write) continue;
    if (all_kept || rng.chance(200'000)) {
      platter_->write(pending.transfer.offset, pending.data);
    } else {
      keep_part(pending);
    }
  }
  pending_.clear();
}

void SimDisk::stop(PendingWrites fate) {
  std::erase_if(pending_, [](const Pending& pending) { return !pending.transfer.write; });
  if (fate == PendingWrites::kOnlyNewestKept && !pending_.empty()) {
    platter_->write(pending_.back().transfer.offset, pending_.back().data);
  }
  for (const Pending& write : pending_) {
    if (fate != PendingWrites::kTorn) break;
    for (std::size_t at = 0; at < write.data.size(); at += Platter::kSectorBytes) {
      if (platter_->rng.coin()) continue;
      platter_->write(write.transfer.offset + at,
                      std::span(write.data).subspan(at, Platter::kSectorBytes));
    }
  }
  pending_.clear();
  is_stopped_ = true;
}

}  // namespace annulus::sim
