// Runs a measurement in a child process, because a process can start DPDK only once.
#pragma once

#include <cstddef>
#include <functional>
#include <span>
#include <type_traits>

#include "dataplane/result.h"

namespace annulus::bench {

/// Calls `work` in a child process, and then copies the child's `outcome` over the caller's. Fails
/// if `work` does, or if the child dies. The caller must have no other threads.
Status run_forked(const std::function<Status()>& work, std::span<std::byte> outcome);

template <typename Outcome>
Status run_forked(const std::function<Status()>& work, Outcome* outcome) {
  static_assert(std::is_trivially_copyable_v<Outcome>);
  return run_forked(work, std::as_writable_bytes(std::span{outcome, 1}));
}

}  // namespace annulus::bench
