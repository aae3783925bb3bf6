#include "perf/bench/harness/forked.h"

#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include <array>
#include <csignal>
#include <cstdio>
#include <cstring>
#include <new>
#include <string>

namespace annulus::bench {
namespace {

/// The child leaves this in shared memory, followed by its outcome.
struct ChildVerdict {
  bool succeeded = false;
  std::array<char, 2'048> error{};
};

}  // namespace

Status run_forked(const std::function<Status()>& work, std::span<std::byte> outcome) {
  const std::size_t bytes = sizeof(ChildVerdict) + outcome.size();
  void* const memory =
      mmap(nullptr, bytes, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
  CHECK(memory != MAP_FAILED);
  auto* const shared = new (memory) ChildVerdict;
  std::byte* const shared_outcome = static_cast<std::byte*>(memory) + sizeof(ChildVerdict);
  std::fflush(nullptr);
  const pid_t parent = getpid();
  const pid_t child = fork();
  CHECK(child >= 0);
  if (child == 0) {
    prctl(PR_SET_PDEATHSIG, SIGKILL);
    if (getppid() != parent) _exit(1);
    const Status done = work();
    if (!done) done.error().message.copy(shared->error.data(), shared->error.size() - 1);
    std::memcpy(shared_outcome, outcome.data(), outcome.size());
    shared->succeeded = done.ok();
    _exit(0);
  }
  int status = 0;
  CHECK(waitpid(child, &status, 0) == child);
  const ChildVerdict verdict = *shared;
  if (verdict.succeeded) std::memcpy(outcome.data(), shared_outcome, outcome.size());
  munmap(memory, bytes);
  if (WIFSIGNALED(status)) {
    return Error{std::string("the measuring process died: ") + strsignal(WTERMSIG(status))};
  }
  if (WEXITSTATUS(status) != 0) {
    return Error{"the measuring process exited with " + std::to_string(WEXITSTATUS(status))};
  }
  return verdict.succeeded ? Status{} : Error{verdict.error.data()};
}

}  // namespace annulus::bench
