// A library that CopyCounting preloads into servers. It adds the bytes of each large memcpy and
// memmove to a counter in the file $ANNULUS_COPIES/PID.
#include <fcntl.h>
#include <strings.h>
#include <sys/mman.h>
#include <unistd.h>

#include <atomic>
#include <cstdint>
#include <cstdio>
#include <cstdlib>

namespace {

/// Smaller copies are mostly of headers and keys.
constexpr std::size_t kCountedBytesMin = 256;

std::uint64_t* map_counter() {
  const char* const directory = std::getenv("ANNULUS_COPIES");
  if (directory == nullptr) return nullptr;
  char path[4'096];
  std::snprintf(path, sizeof path, "%s/%d", directory, getpid());
  const int file = open(path, O_RDWR | O_CREAT | O_CLOEXEC, 0600);
  if (file < 0) return nullptr;
  void* mapped = MAP_FAILED;
  if (ftruncate(file, sizeof(std::uint64_t)) == 0) {
    mapped = mmap(nullptr, sizeof(std::uint64_t), PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
  }
  close(file);
  return mapped == MAP_FAILED ? nullptr : static_cast<std::uint64_t*>(mapped);
}

/// This is null while other libraries initialize themselves. The benchmark reads the file when the
/// servers are idle, so the additions need no ordering.
std::uint64_t* const copied_bytes = map_counter();

void* count_and_copy(void* to, const void* from, std::size_t bytes) {
  if (bytes >= kCountedBytesMin && copied_bytes != nullptr) {
    std::atomic_ref(*copied_bytes).fetch_add(bytes, std::memory_order_relaxed);
  }
  bcopy(from, to, bytes);  // This reaches the C library's own memmove.
  return to;
}

}  // namespace

extern "C" void* memmove(void* to, const void* from, std::size_t bytes) noexcept {
  return count_and_copy(to, from, bytes);
}

extern "C" void* memcpy(void* to, const void* from, std::size_t bytes) noexcept {
  return count_and_copy(to, from, bytes);
}
