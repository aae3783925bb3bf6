#include "services/kv/changes/change_log.h"

#include <algorithm>
#include <cstring>

namespace annulus::statemachine::kv {

void ChangeLog::renew(std::uint32_t key_class, std::uint64_t instance, std::uint64_t end_ms) {
  ClassLog& log = logs_[key_class];
  log.end_ms = std::max(log.end_ms, end_ms);
  if (is_on(key_class)) return;
  is_on_[key_class] = true;
  log.complete_after = instance;
}

void ChangeLog::stop(std::uint32_t key_class) {
  if (!is_on(key_class)) return;
  is_on_[key_class] = false;
  blocks_.fetch_sub(logs_[key_class].blocks.size(), std::memory_order_relaxed);
  logs_[key_class] = ClassLog();
}

void ChangeLog::add(std::uint32_t key_class, std::uint64_t instance, std::uint64_t write_id,
                    Bytes key) {
  static_assert(kKeyBytesMax + sizeof(Trailer) <= kBlockBytes);
  CHECK(key.size() <= kKeyBytesMax);
  ClassLog& log = logs_[key_class];
  const std::size_t bytes = key.size() + sizeof(Trailer);
  if (log.blocks.empty() || log.blocks.back().used + bytes > kBlockBytes) {
    const std::size_t total = blocks_.fetch_add(1, std::memory_order_relaxed) * kBlockBytes;
    if (total >= kSharedBytes && log.blocks.size() >= kOwnBlocks) drop_oldest(log);
    log.blocks.emplace_back();
  }
  Block& block = log.blocks.back();
  block.instance_max = log.instance_max = std::max(log.instance_max, instance);
  block.ticked_at_ms = 0;
  const Trailer trailer{{instance, write_id, static_cast<std::uint16_t>(key.size())},
                        log.instance_max};
  detail::write(detail::write(&block.bytes[block.used], key), trailer);
  block.used += bytes;
}

void ChangeLog::on_tick(std::uint32_t key_class, std::uint64_t now_ms) {
  ClassLog& log = logs_[key_class];
  if (now_ms >= log.end_ms) return stop(key_class);
  for (auto block = log.blocks.rbegin(); block != log.blocks.rend(); ++block) {
    if (block->ticked_at_ms != 0) break;
    block->ticked_at_ms = now_ms;
  }
  while (!log.blocks.empty() && log.blocks.front().ticked_at_ms + kKeptMs <= now_ms) {
    drop_oldest(log);
  }
}

void ChangeLog::drop_oldest(ClassLog& log) {
  log.complete_after = std::max(log.complete_after, log.blocks.front().instance_max);
  log.blocks.pop_front();
  blocks_.fetch_sub(1, std::memory_order_relaxed);
}

bool ChangeLog::read(std::uint32_t key_class, std::uint64_t after, std::uint64_t last,
                     std::span<std::byte>& room) const {
  const ClassLog& log = logs_[key_class];
  if (after < log.complete_after) return false;
  if (after >= log.instance_max) return true;
  for (auto block = log.blocks.rbegin(); block != log.blocks.rend(); ++block) {
    for (std::size_t end = block->used; end != 0;) {
      const auto& trailer = *reinterpret_cast<const Trailer*>(&block->bytes[end - sizeof(Trailer)]);
      if (trailer.instance_max <= after) return true;
      const KvChange& change = trailer.change;
      end -= sizeof(Trailer) + change.key_bytes;
      if (change.instance <= after || change.instance > last) continue;
      const Bytes key(&block->bytes[end], change.key_bytes.get());
      if (room.size() < sizeof(change) + key.size()) return false;
      detail::write(detail::write(room.data(), change), key);
      room = room.subspan(sizeof(change) + key.size());
    }
  }
  return true;
}

}  // namespace annulus::statemachine::kv
