// What `backup verify` and a restore parse: a backup's manifest, and the root of a group.
#include <algorithm>
#include <array>
#include <cinttypes>
#include <cstdio>
#include <string>

#include "dataplane/hash.h"
#include "recovery/backup/group_root.h"
#include "recovery/backup/manifest.h"

namespace annulus::recovery {
namespace {

/// Puts the input into a valid manifest, with a right checksum, so that it reaches the parser.
std::string manifest_with(std::string_view input, std::size_t at, std::size_t replaced) {
  std::string text = to_text({.release = "1.0",
                              .cluster = 7,
                              .instance = consensus::Instance{9},
                              .time = "2030-01-01T00:00:00Z",
                              .settings = {"[cluster] partitions = 2"},
                              .groups = {{consensus::PartitionMask{3}, "10.0.0.1:4001", 2}},
                              .files = {{1, 100, 5}, {2, 60, 6}}});
  text.resize(text.rfind("checksum = "));
  text.replace(at * text.size() / 255, replaced, input);
  std::array<char, 32> checksum{};
  std::snprintf(checksum.data(), checksum.size(), "checksum = %016" PRIx64 "\n",
                dataplane::hash_bytes(std::as_bytes(std::span{text})));
  return text + checksum.data();
}

void check_manifest(std::string_view text) {
  const auto manifest = parse_manifest(text);
  if (!manifest) return;
  CHECK(to_text(*manifest) == text && !manifest->files.empty());
  for (const BackupGroup& group : manifest->groups) {
    CHECK(manifest->file(group.root_file) != nullptr);
  }
}

}  // namespace
}  // namespace annulus::recovery

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  using namespace annulus::recovery;
  const std::span<const std::byte> bytes = std::as_bytes(std::span(data, size));
  const std::string_view text(reinterpret_cast<const char*>(data), size);
  check_manifest(text);
  if (size >= 2) check_manifest(manifest_with(text.substr(2), data[0], data[1]));
  if (const auto root = GroupRoot::parse(bytes)) CHECK(std::ranges::equal(root->encode(), bytes));
  return 0;
}
