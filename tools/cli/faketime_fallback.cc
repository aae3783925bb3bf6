// Lets the programs start under libfaketime, with which operators and tests try wrong clocks.
// jemalloc calls functions of libfaketime while it initializes itself, and libfaketime allocates
// memory during its first call, so each would wait for the other. A program that finds libfaketime
// preloaded therefore starts again with the standard allocator in front of jemalloc.
#include <sys/auxv.h>
#include <unistd.h>

#include <array>
#include <string_view>

namespace annulus::tools {
namespace {

/// This runs before any library is initialized, and must not allocate.
void restart_under_faketime(int /*argc*/, char** argv, char** environment) {
  constexpr std::string_view kStandardAllocator = " libstdc++.so.6 libc.so.6";
  static std::array<char, 8'192> extended{};
  for (char** variable = environment; *variable != nullptr; ++variable) {
    const std::string_view preload = *variable;
    if (!preload.starts_with("LD_PRELOAD=") || preload.find("libfaketime") == preload.npos ||
        preload.ends_with(kStandardAllocator) ||
        preload.size() + kStandardAllocator.size() >= extended.size()) {
      continue;
    }
    const std::size_t copied = preload.copy(extended.data(), preload.size());
    kStandardAllocator.copy(extended.data() + copied, kStandardAllocator.size());
    *variable = extended.data();
    // NOLINTNEXTLINE(performance-no-int-to-ptr): the kernel passes the path as an integer.
    execve(reinterpret_cast<const char*>(getauxval(AT_EXECFN)), argv, environment);
  }
}

[[gnu::used, gnu::section(".preinit_array")]] const auto kBeforeLibraries = &restart_under_faketime;

}  // namespace
}  // namespace annulus::tools
