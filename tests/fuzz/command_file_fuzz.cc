// `annulus bench load` reads a user's commands from a file, as text or in hexadecimal. The first
// byte of the input chooses which, and the rest is the file.
#include <sys/mman.h>
#include <unistd.h>

#include <algorithm>

#include "perf/bench/load/command_file.h"

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  using annulus::bench::CommandFile;
  constexpr int kNoStopDescriptor = -1;
  if (size == 0) return 0;
  const bool is_hex = data[0] % 2 != 0;
  const annulus::dataplane::Descriptor memory(memfd_create("commands", 0));
  CHECK(write(memory.get(), data + 1, size - 1) == static_cast<ssize_t>(size - 1));
  auto file = CommandFile::open("/proc/self/fd/" + std::to_string(memory.get()), is_hex);
  CHECK(file.ok());
  // Each step leaves a command for the next one, and together they repeat a short file.
  const std::uint64_t count = 1 + data[0] / 2;
  for (int step = 0; step < 3 && file->read_ahead(count + 1, kNoStopDescriptor); ++step) {
    for (std::uint64_t i = 0; i < count; ++i) {
      CHECK(file->has_next());
      const auto command = file->at(file->take());
      CHECK(!command.empty() && command.size() < size);
      CHECK(is_hex || !std::ranges::contains(command, std::byte{'\n'}));
    }
  }
  return 0;
}
