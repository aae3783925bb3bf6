#include "services/kv/collections/page_directory.h"

#include <algorithm>
#include <bit>

namespace annulus::statemachine::kv {

/// The chunk must have room.
std::uint32_t PageDirectory::Chunk::first_unused() const {
  std::uint32_t word = 0;
  while (~used[word] == 0) ++word;
  return word * kBitsPerWord + static_cast<std::uint32_t>(std::countr_one(used[word]));
}

void PageDirectory::append_chunk() {
  chunks_with_room_.insert(static_cast<std::uint32_t>(chunks_.size()));
  chunks_.emplace_back();
}

PageNumber PageDirectory::add(Page& page) {
  if (chunks_with_room_.empty()) append_chunk();
  const std::uint32_t index = *chunks_with_room_.begin();
  const std::uint32_t slot = chunks_[index] ? chunks_[index]->first_unused() : 0;
  const PageNumber number = 1 + index * kPagesPerChunk + slot;
  insert(number, page);
  return number;
}

bool PageDirectory::insert(PageNumber number, Page& page) {
  if (contains(number)) return false;
  while (number >= end()) append_chunk();
  std::unique_ptr<Chunk>& chunk = chunks_[chunk_of(number)];
  if (!chunk) chunk = std::make_unique<Chunk>();
  const std::uint32_t slot = slot_of(number);
  chunk->pages[slot] = &page;
  chunk->used[slot / kBitsPerWord] |= std::uint64_t{1} << (slot % kBitsPerWord);
  if (++chunk->count == kPagesPerChunk) chunks_with_room_.erase(chunk_of(number));
  return true;
}

void PageDirectory::remove(PageNumber number) {
  std::unique_ptr<Chunk>& chunk = chunks_[chunk_of(number)];
  if (chunk->count == kPagesPerChunk) chunks_with_room_.insert(chunk_of(number));
  const std::uint32_t slot = slot_of(number);
  chunk->pages[slot] = nullptr;
  chunk->used[slot / kBitsPerWord] &= ~(std::uint64_t{1} << (slot % kBitsPerWord));
  if (--chunk->count == 0) chunk.reset();
}

bool PageDirectory::contains(PageNumber number) const {
  return number != kNoPage && number < end() && chunks_[chunk_of(number)] &&
         entry(number) != nullptr;
}

std::size_t PageDirectory::count_allocated_chunks() const {
  return chunks_.size() -
         static_cast<std::size_t>(std::count(chunks_.begin(), chunks_.end(), nullptr));
}

}  // namespace annulus::statemachine::kv
