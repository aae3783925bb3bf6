// Memory for a command that outgrows its connection's input block. It is mapped when such a
// command comes, and unmapped when the connection's input is empty again.
#pragma once

#include <sys/mman.h>

#include <algorithm>
#include <cstdint>
#include <cstring>
#include <memory>
#include <string_view>

#include "proxy/resp/resp_parser.h"

namespace annulus::proxy {

class LongInput {
 public:
  /// Null if there is none.
  char* data() const { return memory_.get(); }
  std::uint32_t capacity() const { return capacity_; }

  /// Makes room for twice `input`, which fills all that the connection has, and keeps it at data().
  /// `budget` is what all connections may still take. Returns false, with nothing changed, if there
  /// is no memory.
  bool grow(std::string_view input, std::uint64_t& budget) {
    const auto wanted =
        static_cast<std::uint32_t>(std::min<std::size_t>(2 * input.size(), kInputBytesMax));
    if (wanted <= capacity_ || wanted - capacity_ > budget) return false;
    if (memory_ == nullptr) {
      void* const mapped = mmap(nullptr, kInputBytesMax, PROT_READ | PROT_WRITE,
                                MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
      if (mapped == MAP_FAILED) return false;
      memory_.reset(static_cast<char*>(mapped));
      std::memcpy(mapped, input.data(), input.size());
    }
    budget -= wanted - capacity_;
    capacity_ = wanted;
    return true;
  }
  void release(std::uint64_t& budget) {
    memory_.reset();
    budget += capacity_;
    capacity_ = 0;
  }

 private:
  struct Unmap {
    void operator()(char* memory) const { munmap(memory, kInputBytesMax); }
  };

  std::unique_ptr<char, Unmap> memory_;
  std::uint32_t capacity_ = 0;  // how much of the memory may be touched
};

}  // namespace annulus::proxy
