// What `backup verify` and a restore parse: a backup's manifest, the root of a group, and the
// log of a continuous backup.
#include <algorithm>
#include <array>
#include <cinttypes>
#include <cstdio>
#include <string>

#include "dataplane/hash.h"
#include "recovery/archive/archive_log.h"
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

/// The input follows a right checksum of a record's head.
void check_record(std::span<const std::byte> input) {
  const std::uint64_t checksum =
      dataplane::hash_bytes(input.first(std::min<std::size_t>(input.size(), 58)));
  std::vector<std::byte> bytes(sizeof checksum + input.size());
  std::ranges::copy(input,
                    std::ranges::copy(std::as_bytes(std::span{&checksum, 1}), bytes.begin()).out);
  std::span<const std::byte> rest = bytes;
  ArchiveRecord record;
  if (take_record(rest, record) != RecordOutcome::kTaken) return;
  std::vector<std::byte> again;
  append_record(record, again);
  CHECK(std::ranges::equal(again, std::span{bytes}.first(bytes.size() - rest.size())));
}

}  // namespace
}  // namespace annulus::recovery

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  using namespace annulus::recovery;
  const std::span<const std::byte> bytes = std::as_bytes(std::span(data, size));
  const std::string_view text(reinterpret_cast<const char*>(data), size);
  check_manifest(text);
  check_record(bytes);
  if (const auto name = LogFileName::parse(std::string(text))) CHECK(name->text() == text);
  if (size >= 2) check_manifest(manifest_with(text.substr(2), data[0], data[1]));
  if (const auto root = GroupRoot::parse(bytes)) CHECK(std::ranges::equal(root->encode(), bytes));
  return 0;
}
