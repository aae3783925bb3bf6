#include "statemachine/put_off.h"

#include <algorithm>
#include <cstring>
#include <new>

namespace annulus::statemachine {

namespace {
/// Of a queue's chunks: most classes have few commands waiting, or very many.
constexpr std::uint32_t kChunkMin = 256;
constexpr std::uint32_t kChunkMax = 256u << 10;
}  // namespace

std::uint32_t PutOffQueue::bytes_of(const PutOff& item) {
  return static_cast<std::uint32_t>(sizeof(PutOff)) +
         command_bytes(static_cast<std::uint32_t>(item.command.body.size()));
}

std::uint64_t PutOffQueue::push(const PutOff& item) {
  const std::uint32_t bytes = bytes_of(item);
  if (chunks_.empty() || chunks_.back().size - chunks_.back().used < bytes) {
    const std::uint32_t wanted =
        chunks_.empty() ? kChunkMin : std::min(2 * chunks_.back().size, kChunkMax);
    const std::uint32_t size = std::max(wanted, bytes);
    chunks_.push_back({std::unique_ptr<std::byte[]>(new std::byte[size]), size, 0});
  }
  Chunk& chunk = chunks_.back();
  std::byte* const place = chunk.memory.get() + chunk.used;
  std::byte* const header = place + sizeof(PutOff);
  std::byte* const body = header + sizeof(CommandHeader);
  std::memcpy(header, item.command.header, sizeof(CommandHeader));
  std::copy(item.command.body.begin(), item.command.body.end(), body);
  PutOff* const copy = new (place) PutOff(item);
  copy->command = {reinterpret_cast<const CommandHeader*>(header),
                   {body, item.command.body.size()}};
  chunk.used += bytes;
  ++count_;
  return bytes;
}

void PutOffQueue::prepend(PutOffQueue earlier) {
  if (earlier.empty()) return;
  if (!empty()) {
    at(first_);
    chunks_[first_.chunk].begin = first_.offset;
    for (Chunk& each : std::span(chunks_).subspan(first_.chunk)) {
      earlier.chunks_.push_back(std::move(each));
    }
    earlier.count_ += count_;
  }
  *this = std::move(earlier);
}

/// The item there; moves on to the next chunk if this one has no more.
const PutOff& PutOffQueue::at(Place& place) const {
  if (place.offset == chunks_[place.chunk].used) place.offset = chunks_[++place.chunk].begin;
  return *std::launder(
      reinterpret_cast<const PutOff*>(chunks_[place.chunk].memory.get() + place.offset));
}

std::uint32_t PutOffQueue::front(std::span<const PutOff*> into) const {
  const auto count = static_cast<std::uint32_t>(std::min<std::uint64_t>(into.size(), count_));
  Place place = first_;
  for (std::uint32_t i = 0; i < count; ++i) {
    into[i] = &at(place);
    place.offset += bytes_of(*into[i]);
  }
  return count;
}

std::uint64_t PutOffQueue::pop(std::uint32_t count) {
  std::uint64_t bytes = 0;
  for (; count > 0; --count, --count_) {
    const std::size_t before = first_.chunk;
    const std::uint32_t taken = bytes_of(at(first_));
    if (first_.chunk != before) chunks_[before] = {};
    first_.offset += taken;
    bytes += taken;
  }
  if (count_ == 0) {
    chunks_.clear();
    first_ = {};
  }
  return bytes;
}

}  // namespace annulus::statemachine
