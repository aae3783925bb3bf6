// The bytes that one connection has sent and that are not consumed yet. They lie in a block that
// is reserved for the connection. A command that outgrows the block gets a mapping of its own.
#pragma once

#include <sys/mman.h>

#include <algorithm>
#include <array>
#include <cstdint>
#include <cstring>
#include <memory>
#include <span>
#include <string_view>

#include "proxy/protocol/resp/resp_parser.h"
#include "proxy/state/shared_budget.h"

namespace annulus::proxy {

class InputBuffer {
 public:
  static constexpr std::uint32_t kBlockBytes = 1'216 * 1'024;  // in whole pages
  static constexpr std::uint32_t kReadBytes = 65'536;
  static constexpr std::uint32_t kCopiedBytesMax = 4'096;
  /// The connections of a thread share this, so that whole commands touch no block.
  using ReadBuffer = std::array<char, kCopiedBytesMax + kReadBytes>;

  /// `block` has kBlockBytes of anonymous memory.
  explicit InputBuffer(char* block = nullptr) : block_(block), data_(block) {}

  char* block() const { return block_; }
  std::string_view stored() const { return {data_ + begin_, size_}; }
  bool is_full() const { return size_ == capacity(); }
  bool is_long() const { return long_memory_ != nullptr; }
  std::uint32_t peak_bytes() const { return peak_bytes_; }

  /// Returns memory that begins with stored() and has room for one read. Call keep() afterwards.
  std::span<char> prepare_read(ReadBuffer& shared) {
    const bool is_short = size_ <= kCopiedBytesMax;
    char* const base = is_short ? shared.data() : data_;
    if (is_short || begin_ > 0) std::memmove(base, data_ + begin_, size_);
    return {base, std::min(size_ + kReadBytes, capacity())};
  }
  /// Makes `rest` the stored input. It lies in the shared buffer or in this one.
  void keep(std::string_view rest) {
    const bool is_own = rest.data() >= data_ && rest.data() <= data_ + capacity();
    size_ = static_cast<std::uint32_t>(rest.size());
    begin_ = is_own && size_ != 0 ? static_cast<std::uint32_t>(rest.data() - data_) : 0;
    if (!is_own && size_ != 0) std::memcpy(data_, rest.data(), size_);
    peak_bytes_ = std::max(peak_bytes_, begin_ + size_);
  }

  /// Doubles a full buffer. `budget` is what all connections may still take. Returns false, with
  /// nothing changed, if there is no memory.
  bool grow(SharedBudget& budget) {
    const std::uint32_t wanted = std::min(2 * size_, kInputBytesMax);
    if (wanted <= long_bytes_ || !budget.take(wanted - long_bytes_)) return false;
    if (!is_long()) {
      void* const mapped = mmap(nullptr, kInputBytesMax, PROT_READ | PROT_WRITE,
                                MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
      if (mapped == MAP_FAILED) {
        budget.give_back(wanted);
        return false;
      }
      data_ = static_cast<char*>(std::memcpy(mapped, block_, size_));
      long_memory_.reset(data_);
    }
    long_bytes_ = wanted;
    return true;
  }
  /// Drops the input, and gives all touched memory back to the system.
  void release(SharedBudget& budget) {
    budget.give_back(long_bytes_);
    madvise(block_, kBlockBytes, MADV_DONTNEED);
    *this = InputBuffer(block_);
  }

 private:
  struct Unmap {
    void operator()(char* memory) const { munmap(memory, kInputBytesMax); }
  };
  std::uint32_t capacity() const { return std::max(long_bytes_, kBlockBytes); }

  char* block_;
  char* data_;  // the block, or the long memory
  std::unique_ptr<char, Unmap> long_memory_;
  std::uint32_t long_bytes_ = 0;  // how much of the long memory may be touched
  std::uint32_t begin_ = 0;
  std::uint32_t size_ = 0;
  std::uint32_t peak_bytes_ = 0;
};

}  // namespace annulus::proxy
