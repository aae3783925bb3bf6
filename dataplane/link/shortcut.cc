#include "dataplane/link/shortcut.h"

#include <algorithm>
#include <utility>

namespace annulus::dataplane::links {

bool Shortcut::push(TxFrame& frame) {
  if (frame.to != to_ || ring_.full()) return false;
  Entry entry{std::move(frame.payload), static_cast<std::uint32_t>(frame.head.size())};
  std::copy(frame.head.begin(), frame.head.end(), entry.head.begin());
  return ring_.push(std::move(entry));
}

bool Shortcut::pop(BufferPool& pool, RxFrame& frame) {
  const Entry* const entry = ring_.front();
  if (entry == nullptr) return false;
  Slice copy = pool.allocate();
  if (!copy) return false;
  const std::span<const std::byte> payload = entry->payload.bytes();
  copy.truncate(entry->head_bytes + entry->payload.size());
  std::copy(payload.begin(), payload.end(),
            std::copy_n(entry->head.begin(), entry->head_bytes, copy.mutable_data()));
  frame = {from_, std::move(copy), {}};
  ring_.pop();
  return true;
}

}  // namespace annulus::dataplane::links
