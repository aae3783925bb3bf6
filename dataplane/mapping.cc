#include "dataplane/mapping.h"

#include <sys/mman.h>
#include <sys/resource.h>

#include <cstdint>
#include <cstdio>
#include <cstdlib>

#include "dataplane/pages.h"
#include "dataplane/result.h"

namespace annulus::dataplane {

std::byte* map_memory(std::size_t bytes) {
  void* const mapped = mmap(nullptr, bytes, PROT_READ | PROT_WRITE,
                            MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
  if (mapped == MAP_FAILED) memory_refused(bytes);
  return static_cast<std::byte*>(mapped);
}

void memory_refused(std::size_t bytes) {
  rlimit limit{};
  const bool limited = getrlimit(RLIMIT_AS, &limit) == 0 && limit.rlim_cur != RLIM_INFINITY;
  std::fprintf(stderr, "error: cannot reserve ");
  if (bytes != 0) std::fprintf(stderr, "%zu MiB of ", bytes >> 20);
  std::fprintf(stderr, "address space, which is reserved at startup and mostly never used; ");
  if (limited) {
    std::fprintf(stderr,
                 "this process is limited to %llu MiB; remove the limit (ulimit -v unlimited)\n",
                 static_cast<unsigned long long>(limit.rlim_cur >> 20));
  } else {
    std::fprintf(stderr,
                 "allow overcommit (sysctl -w vm.overcommit_memory=1), or lower [limits] and the "
                 "services' 'memory_mb'\n");
  }
  std::quick_exit(1);  // other threads may run
}

Mapping::Mapping(std::size_t bytes) : size_(bytes) {
  // A grain more than needed, so that the first byte can start one.
  mapped_bytes_ = bytes + kGrain;
  mapped_ = map_memory(mapped_bytes_);
  const auto address = reinterpret_cast<std::uintptr_t>(mapped_);
  data_ = mapped_ + ((address + kGrain - 1) / kGrain * kGrain - address);
  prefer_huge_pages({data_, size_});
}

Mapping::~Mapping() { munmap(mapped_, mapped_bytes_); }

void Mapping::give_back(std::size_t from, std::size_t to) {
  CHECK(from % kGrain == 0 && (to % kGrain == 0 || to == size_) && from <= to && to <= size_);
  if (from != to) CHECK(madvise(data_ + from, to - from, MADV_DONTNEED) == 0);
}

}  // namespace annulus::dataplane
