// Tells an object that it is a copy in the child of a fork(). Such a copy shares its sockets, its
// sequence numbers and its nonces with the original, so it must not be used.
#pragma once

#include <sys/mman.h>
#include <unistd.h>

#include "dataplane/mapping.h"

namespace annulus::statemachine {

class ForkGuard {
 public:
  ForkGuard() {
    void* const page =
        mmap(nullptr, sizeof(bool), PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    if (page == MAP_FAILED) dataplane::memory_refused(sizeof(bool));
    is_original_ = static_cast<bool*>(page);
    // qemu-user accepts any advice and ignores it, so only a system that refuses some is believed.
    constexpr int kNoSuchAdvice = -1;
    is_wiped_on_fork_ = madvise(page, sizeof(bool), kNoSuchAdvice) != 0 &&
                        madvise(page, sizeof(bool), MADV_WIPEONFORK) == 0;
    *is_original_ = is_wiped_on_fork_;
  }
  ForkGuard(const ForkGuard&) = delete;
  ForkGuard& operator=(const ForkGuard&) = delete;
  ~ForkGuard() { munmap(is_original_, sizeof(bool)); }

  /// It costs one load, or a system call if the kernel or a sandbox lacks MADV_WIPEONFORK.
  bool is_in_child() const { return !*is_original_ && (is_wiped_on_fork_ || getpid() != pid_); }

 private:
  bool* is_original_;
  bool is_wiped_on_fork_;
  const pid_t pid_ = getpid();
};

}  // namespace annulus::statemachine
