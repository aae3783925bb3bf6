// The pages of one key class's large collections. Pages refer to each other by numbers that hold
// within the class, so its segments can be copied as they are, and a page can move. New pages go to
// the end of the newest segment, and tidy() empties segments in which much has been freed.
#pragma once

#include <cstddef>
#include <cstdint>
#include <span>
#include <vector>

#include "dataplane/prefetch.h"
#include "services/kv/collections/page_directory.h"
#include "services/kv/table/kv_segment_store.h"
#include "statemachine/segment.h"

namespace annulus::statemachine::kv {

enum class PageKind : std::uint32_t { kLeaf = 1, kBranch = 2, kChain = 3 };

/// The page's content follows.
struct alignas(16) Page {
  PageNumber number;    // kNoPage: the page has been freed
  std::uint32_t bytes;  // including this head
  PageKind kind;
  union {
    PageNumber next;           // of a chain
    std::uint32_t run_offset;  // of a leaf, in its content; it is 0 unless Rules::slides_runs()
  };

  char* content() { return reinterpret_cast<char*>(this + 1); }
  const char* content() const { return reinterpret_cast<const char*>(this + 1); }
  std::size_t capacity() const { return bytes - sizeof(Page); }
};
static_assert(sizeof(Page) == 16);

/// Pages follow without gaps, up to the segment's used bytes.
struct alignas(64) PageSegment {
  SegmentHeader common;
  KvSegmentKind kind;

  /// Whether foreign bytes are a sequence of pages. What they hold is checked with their trees.
  bool sound() const;
};

/// A segment holds 64 pages with this much content, or 16 of the largest size.
constexpr std::size_t kNodeBytes = 4'064;
constexpr std::size_t kPageContentBytesMax = 16'352;

class PageObserver {
 public:
  /// The page is about to be changed or freed.
  virtual void before_change(PageNumber number) = 0;

 protected:
  ~PageObserver() = default;
};

/// Only the owner of the class uses it. Where pages lie, and which numbers they have, differs
/// between replicas, so nothing that is hashed or answered may depend on it.
class alignas(64) PageHeap {
 public:
  /// `live_bytes` is shared by the heaps of all classes, and has an entry for each segment.
  PageHeap(KvSegmentStore& segments, SegmentTable<std::uint32_t>& live_bytes,
           std::uint32_t key_class)
      : store_(segments), live_bytes_(live_bytes), key_class_(key_class) {}

  /// The content of the new page is arbitrary. Only resize(), hand_over() and tidy() move pages.
  Page& allocate(PageKind kind, std::size_t content_bytes);
  void free(PageNumber number);
  /// Moves a page to a larger place.
  Page& resize(PageNumber number, std::size_t content_bytes);

  const Page& read(PageNumber number) const { return pages_[number]; }
  /// Every change goes through this, so that a checkpoint can copy the segment first.
  Page& write(PageNumber number) {
    if (observer_ != nullptr) [[unlikely]] {
      observer_->before_change(number);
    }
    Page& page = pages_[number];
    store_.before_change(segment_of(&page));
    return page;
  }
  /// Starts loading the head of the page that a walk over `numbers` will reach soon after `index`.
  void prefetch_ahead(std::span<const PageNumber> numbers, std::size_t index) const {
    constexpr std::size_t kDistance = 8;
    if (index + kDistance < numbers.size()) {
      dataplane::prefetch_to_read(&pages_[numbers[index + kDistance]]);
    }
  }
  bool exists(PageNumber number) const { return pages_.contains(number); }
  /// All numbers are below this.
  PageNumber end() const { return pages_.end(); }
  /// Whether a change of the page would first copy its segment for a checkpoint.
  bool is_protected(PageNumber number) const {
    return store_.is_protected(segment_of(&pages_[number]));
  }

  /// Null removes the observer, and so does clear().
  void set_observer(PageObserver* observer) { observer_ = observer; }
  bool has_observer() const { return observer_ != nullptr; }

  /// Gives pages to the heap of another class, and replaces `numbers` by those that they have
  /// there. A segment goes with them if they fill more of it than the other pages do, so it copies
  /// at most as much as the other pages of this class hold.
  void hand_over(std::span<PageNumber> numbers, PageHeap& target);

  /// Keeps three quarters of the memory in use. Its work is in proportion to what has been freed.
  void tidy();

  /// Forgets all pages, because the segments have been destroyed.
  void clear();
  /// Takes in sound segments that were installed. Returns false if two pages have one number.
  bool adopt(std::span<const SegmentId> segments);

 private:
  SegmentId segment_of(const Page* page) const { return store_.id_at(page); }
  std::uint32_t& live_bytes_of(SegmentId id) { return live_bytes_[static_cast<std::uint32_t>(id)]; }
  Page& place(std::uint32_t bytes);
  void release(Page& page);
  bool is_wasteful() const;
  void evacuate_emptiest();
  void move_out(const Page& page);

  KvSegmentStore& store_;
  SegmentTable<std::uint32_t>& live_bytes_;
  std::uint32_t key_class_;
  PageObserver* observer_ = nullptr;
  PageDirectory pages_;
  std::vector<SegmentId> segments_;  // The last one takes new pages.
  std::uint64_t total_live_bytes_ = 0;
  std::uint64_t freed_bytes_ = 0;  // since the last tidy()
};

}  // namespace annulus::statemachine::kv
