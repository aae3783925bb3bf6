#include "statemachine/sessions/answer_log.h"

#include <algorithm>
#include <utility>

namespace annulus::statemachine {
namespace {

constexpr std::size_t kAnswerIndexSlotsLeast = 16;

std::size_t answer_hash(std::uint64_t session, std::uint64_t sequence) {
  constexpr std::uint64_t kOdd = 0x9e3779b97f4a7c15ULL;
  return ((session * kOdd + sequence) * kOdd) >> 32U;
}

}  // namespace

const CachedAnswer* AnswerLog::find(std::uint64_t session, std::uint64_t sequence) {
  if (used_ == 0) return nullptr;
  extend_index();
  const std::size_t mask = index_.size() - 1;
  for (std::size_t slot = answer_hash(session, sequence); index_[slot & mask] != 0; ++slot) {
    const CachedAnswer& answer = at(index_[slot & mask] - 1);
    if (answer.session == session && answer.sequence == sequence) return &answer;
  }
  return nullptr;
}

void AnswerLog::extend_index() {
  if (indexed_bytes_ == 0) index_.assign(kAnswerIndexSlotsLeast, 0);
  while (indexed_bytes_ < used_) {
    if (2 * indexed_answers_ >= index_.size()) {
      index_.assign(4 * index_.size(), 0);
      indexed_bytes_ = indexed_answers_ = 0;
    }
    const CachedAnswer& answer = at(indexed_bytes_);
    const std::size_t mask = index_.size() - 1;
    std::size_t slot = answer_hash(answer.session, answer.sequence);
    while (index_[slot & mask] != 0) ++slot;
    index_[slot & mask] = indexed_bytes_ + 1;
    indexed_bytes_ += answer.size();
    ++indexed_answers_;
  }
}

AnswerSnapshot AnswerLog::snapshot() {
  is_shared_ = true;
  return {memory_, {memory_.get(), used_}};
}

void AnswerLog::trim(const SessionFloors& floors, std::uint32_t ignored_holds) {
  if (is_held(ignored_holds)) return;
  const std::byte* const from = memory_.get();
  std::shared_ptr<std::byte[]> shared;
  if (std::exchange(is_shared_, false)) {
    shared = std::exchange(memory_, std::make_unique_for_overwrite<std::byte[]>(capacity_));
  }
  const std::size_t end = used_;
  std::size_t kept = 0;
  for (std::size_t offset = 0; offset < end;) {
    const auto& answer = *reinterpret_cast<const CachedAnswer*>(from + offset);
    const std::size_t size = answer.size();
    if (floors.is_needed(answer.session, answer.sequence) || is_held(ignored_holds)) {
      if (kept != offset || from != memory_.get())
        std::memmove(memory_.get() + kept, &answer, size);
      kept += size;
    }
    offset += size;
  }
  if (kept != end) indexed_bytes_ = indexed_answers_ = 0;
  used_ = kept;
}

void AnswerLog::resize(std::size_t capacity) {
  auto memory = capacity == 0 ? nullptr : std::make_unique_for_overwrite<std::byte[]>(capacity);
  if (memory != nullptr) std::copy_n(memory_.get(), used_, memory.get());
  memory_ = std::move(memory);
  capacity_ = capacity;
  is_shared_ = false;
  index_ = std::vector<std::size_t>();
  indexed_bytes_ = indexed_answers_ = 0;
}

void AnswerLog::clear() {
  used_ = 0;
  resize(0);
}

}  // namespace annulus::statemachine
