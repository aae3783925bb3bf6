#include "services/kv/collections/page_heap.h"

#include <algorithm>
#include <cstring>
#include <utility>

namespace annulus::statemachine::kv {
namespace {

constexpr std::uint32_t kPageAreaBytes = kSegmentBytes - sizeof(PageSegment);
static_assert(64 * (sizeof(Page) + kNodeBytes) <= kPageAreaBytes &&
              16 * (sizeof(Page) + kPageContentBytesMax) <= kPageAreaBytes);
/// This allows for more than 100 GB in one class, and keeps a damaged number from taking all
/// memory.
constexpr PageNumber kPageNumberMax = 1U << 27U;

std::uint32_t page_bytes_for(std::size_t content_bytes) {
  DCHECK(content_bytes <= kPageContentBytesMax);
  return static_cast<std::uint32_t>(sizeof(Page) + (content_bytes + 15) / 16 * 16);
}

template <typename Visit>
void for_each_live_page(SegmentStore& store, SegmentId id, const Visit& visit) {
  for (std::uint32_t at = sizeof(PageSegment); at < store.header(id).used_bytes;) {
    Page& page = *reinterpret_cast<Page*>(store.at(id) + at);
    at += page.bytes;
    if (page.number != kNoPage) visit(page);
  }
}

}  // namespace

bool PageSegment::sound() const {
  const std::uint32_t end = common.used_bytes;
  if (end < sizeof(PageSegment) || end % sizeof(Page) != 0) return false;
  for (std::uint32_t at = sizeof(PageSegment); at < end;) {
    const Page& page = *reinterpret_cast<const Page*>(reinterpret_cast<const char*>(this) + at);
    if (page.bytes < sizeof(Page) || page.bytes % sizeof(Page) != 0 || page.bytes > end - at ||
        page.capacity() > kPageContentBytesMax || page.number > kPageNumberMax) {
      return false;
    }
    at += page.bytes;
  }
  return true;
}

Page& PageHeap::place(std::uint32_t bytes) {
  if (segments_.empty() || store_.header(segments_.back()).used_bytes + bytes > kSegmentBytes) {
    const SegmentId id = store_.allocate(key_class_);
    auto& fresh = *reinterpret_cast<PageSegment*>(store_.at(id));
    fresh.kind = KvSegmentKind::kPages;
    fresh.common.used_bytes = std::uint32_t{sizeof(PageSegment)};
    live_bytes_of(id) = 0;
    segments_.push_back(id);
  }
  const SegmentId id = segments_.back();
  store_.before_change(id);
  u32le& used_bytes = store_.header(id).used_bytes;
  Page& page = *reinterpret_cast<Page*>(store_.at(id) + used_bytes);
  used_bytes = used_bytes + bytes;
  live_bytes_of(id) += bytes;
  total_live_bytes_ += bytes;
  return page;
}

void PageHeap::release(Page& page) {
  page.number = kNoPage;
  live_bytes_of(segment_of(&page)) -= page.bytes;
  total_live_bytes_ -= page.bytes;
  freed_bytes_ += page.bytes;
}

Page& PageHeap::allocate(PageKind kind, std::size_t content_bytes) {
  const std::uint32_t bytes = page_bytes_for(content_bytes);
  Page& page = place(bytes);
  page = {.number = pages_.add(page), .bytes = bytes, .kind = kind, .next = kNoPage};
  return page;
}

void PageHeap::free(PageNumber number) {
  release(write(number));
  pages_.remove(number);
}

Page& PageHeap::resize(PageNumber number, std::size_t content_bytes) {
  Page& old = write(number);
  const std::uint32_t bytes = page_bytes_for(content_bytes);
  DCHECK(bytes >= old.bytes);
  Page& page = place(bytes);
  std::memcpy(&page, &old, old.bytes);
  page.bytes = bytes;
  release(old);
  pages_.relocate(number, page);
  return page;
}

bool PageHeap::is_wasteful() const {
  return segments_.size() > 1 &&
         total_live_bytes_ < std::uint64_t{kPageAreaBytes} * (segments_.size() - 1) / 4 * 3;
}

void PageHeap::tidy() {
  // Each evacuation gains at least a quarter of a segment.
  std::uint64_t turns = 1 + 4 * std::exchange(freed_bytes_, 0) / kPageAreaBytes;
  for (; turns > 0 && is_wasteful(); --turns) evacuate_emptiest();
  if (total_live_bytes_ != 0 || segments_.size() != 1) return;
  u32le& used_bytes = store_.header(segments_[0]).used_bytes;
  if (used_bytes == sizeof(PageSegment)) return;
  store_.before_change(segments_[0]);
  used_bytes = std::uint32_t{sizeof(PageSegment)};
}

void PageHeap::evacuate_emptiest() {
  const auto emptiest = std::min_element(
      segments_.begin(), segments_.end() - 1,
      [this](SegmentId a, SegmentId b) { return live_bytes_of(a) < live_bytes_of(b); });
  const SegmentId id = *emptiest;
  segments_.erase(emptiest);
  total_live_bytes_ -= live_bytes_of(id);
  for_each_live_page(store_, id, [this](const Page& page) { move_out(page); });
  store_.destroy(id);
}

/// The page lies in a segment that no longer counts as part of this heap.
void PageHeap::move_out(const Page& page) {
  Page& copy = place(page.bytes);
  std::memcpy(&copy, &page, page.bytes);
  pages_.relocate(copy.number, copy);
}

void PageHeap::hand_over(std::span<PageNumber> numbers, PageHeap& target) {
  std::vector<Page*> leaving(numbers.size());
  std::vector<std::uint32_t> leaving_bytes(store_.id_end());
  for (std::size_t i = 0; i < numbers.size(); ++i) {
    prefetch_ahead(numbers, i);
    leaving[i] = &write(numbers[i]);
    leaving_bytes[static_cast<std::uint32_t>(segment_of(leaving[i]))] += leaving[i]->bytes;
    pages_.remove(numbers[i]);
  }
  const auto first_given = std::stable_partition(segments_.begin(), segments_.end(), [&](auto id) {
    return 2 * leaving_bytes[static_cast<std::uint32_t>(id)] <= live_bytes_of(id);
  });
  const std::vector<SegmentId> given(first_given, segments_.end());
  segments_.erase(first_given, segments_.end());
  for (const SegmentId id : given) {
    const std::uint32_t bytes = leaving_bytes[static_cast<std::uint32_t>(id)];
    total_live_bytes_ -= live_bytes_of(id);
    if (std::exchange(live_bytes_of(id), bytes) != bytes) {
      for_each_live_page(store_, id, [this](Page& page) {
        if (!pages_.contains(page.number)) return;
        move_out(page);
        page.number = kNoPage;
      });
    }
    store_.reassign(id, target.key_class_);
    target.total_live_bytes_ += bytes;
    target.freed_bytes_ += kPageAreaBytes - bytes;
  }
  target.segments_.insert(target.segments_.begin(), given.begin(), given.end());
  for (std::size_t i = 0; i < numbers.size(); ++i) {
    Page* page = leaving[i];
    if (store_.key_class(segment_of(page)) == key_class_) {
      page = static_cast<Page*>(std::memcpy(&target.place(page->bytes), page, page->bytes));
      release(*leaving[i]);
    }
    numbers[i] = page->number = target.pages_.add(*page);
  }
  tidy();
}

void PageHeap::clear() {
  observer_ = nullptr;
  pages_ = {};
  segments_.clear();
  total_live_bytes_ = 0;
  freed_bytes_ = 0;
}

bool PageHeap::adopt(std::span<const SegmentId> segments) {
  segments_.assign(segments.begin(), segments.end());
  bool is_sound = true;
  for (const SegmentId id : segments) {
    live_bytes_of(id) = 0;
    for_each_live_page(store_, id, [&](Page& page) {
      is_sound &= pages_.insert(page.number, page);
      live_bytes_of(id) += page.bytes;
    });
    total_live_bytes_ += live_bytes_of(id);
  }
  return is_sound;
}

}  // namespace annulus::statemachine::kv
