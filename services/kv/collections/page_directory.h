// Gives numbers to the pages of one key class, and finds a page by its number. The numbers are kept
// in chunks, and a chunk is freed with its last page, because the memory limit does not count the
// directory. A freed chunk leaves only its entries in the two containers, about 56 bytes.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <set>
#include <vector>

namespace annulus::statemachine::kv {

struct Page;
using PageNumber = std::uint32_t;
constexpr PageNumber kNoPage = 0;

class PageDirectory {
 public:
  static constexpr std::uint32_t kPagesPerChunk = 512;

  /// Returns the lowest unused number, which keeps the pages together in few chunks.
  PageNumber add(Page& page);
  /// Adds a page that has a number already. Returns false if that number is in use.
  bool insert(PageNumber number, Page& page);
  /// Records the new place of a page.
  void relocate(PageNumber number, Page& page) { entry(number) = &page; }
  void remove(PageNumber number);

  /// The page must exist.
  Page& operator[](PageNumber number) const { return *entry(number); }
  /// Accepts any number.
  bool contains(PageNumber number) const;
  /// All numbers are below this.
  PageNumber end() const { return static_cast<PageNumber>(1 + chunks_.size() * kPagesPerChunk); }
  /// Tests use this to see that memory is given back. It looks at every chunk.
  std::size_t count_allocated_chunks() const;

 private:
  static constexpr std::uint32_t kBitsPerWord = 64;

  struct Chunk {
    std::array<Page*, kPagesPerChunk> pages{};
    std::array<std::uint64_t, kPagesPerChunk / kBitsPerWord> used{};  // one bit for each page
    std::uint32_t count = 0;

    std::uint32_t first_unused() const;
  };

  static std::uint32_t chunk_of(PageNumber number) { return (number - 1) / kPagesPerChunk; }
  static std::uint32_t slot_of(PageNumber number) { return (number - 1) % kPagesPerChunk; }
  Page*& entry(PageNumber number) const {
    return chunks_[chunk_of(number)]->pages[slot_of(number)];
  }
  void append_chunk();

  std::vector<std::unique_ptr<Chunk>> chunks_;  // A chunk without pages is null.
  std::set<std::uint32_t> chunks_with_room_;
};

}  // namespace annulus::statemachine::kv
