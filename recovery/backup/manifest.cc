#include "recovery/backup/manifest.h"

#include <algorithm>
#include <charconv>
#include <functional>

#include "dataplane/hash.h"

namespace annulus::recovery {
namespace {

constexpr std::string_view kChecksumKey = "checksum = ";
/// Leaves the order of a restored cluster room to go on.
constexpr std::uint64_t kInstanceMax = std::uint64_t{1} << 62U;

std::string padded(std::uint64_t number, int base, std::size_t digits) {
  std::string text(20, '0');
  text.resize(std::to_chars(text.data(), text.data() + text.size(), number, base).ptr -
              text.data());
  return std::string(digits - std::min(digits, text.size()), '0') + text;
}

std::uint64_t hash_of_text(std::string_view text) {
  return dataplane::hash_bytes(std::as_bytes(std::span{text}));
}

std::string checksum_line(std::string_view body) {
  return std::string(kChecksumKey) + padded(hash_of_text(body), 16, 16) + "\n";
}

std::string body_of(const Manifest& manifest) {
  using std::to_string;
  std::string text = "# An Annulus backup. Check it with `annulus backup verify`.\n";
  const auto add = [&text](const char* key, const std::string& value) {
    text.append(key).append(" = ").append(value).append("\n");
  };
  add("format", to_string(kBackupFormat));
  // Release 0.8 refuses an unknown line, but takes any text as the name of a release.
  std::string release = manifest.release;
  for (const ProgramBuild& build : manifest.builds) release += "; " + build.text();
  add("release", release);
  add("cluster", "0x" + padded(manifest.cluster, 16, 1));
  if (is_named(manifest.founding)) add("founding", "0x" + padded(raw(manifest.founding), 16, 1));
  add("instance", to_string(raw(manifest.instance)));
  add("time", manifest.time);
  add("quorum", manifest.had_quorum ? "yes" : "no");
  for (const std::string& setting : manifest.settings) add("setting", setting);
  for (const BackupGroup& group : manifest.groups) {
    add("group", "partitions 0x" + padded(raw(group.partitions), 16, 1) + " source " +
                     group.source + " root " + backup_file_name(group.root_file));
  }
  for (const BackupFile& file : manifest.files) {
    add("file", backup_file_name(file.number) + " bytes " + to_string(file.bytes) + " checksum " +
                    padded(file.checksum, 16, 16));
  }
  return text;
}

/// Removes the text up to and including the separator, and returns it without the separator.
std::string_view take_until(std::string_view& text, std::string_view separator) {
  const std::string_view taken = text.substr(0, text.find(separator));
  text.remove_prefix(std::min(text.size(), taken.size() + separator.size()));
  return taken;
}

/// Returns 0 for what is no number.
std::uint64_t number_in(std::string_view text, int base) {
  if (text.starts_with("0x")) text.remove_prefix(2);
  std::uint64_t number = 0;
  std::from_chars(text.data(), text.data() + text.size(), number, base);
  return number;
}

/// It takes whatever it can. The caller finds mistakes by writing the manifest again.
void take_line(std::string_view key, std::string_view value, Manifest& manifest) {
  if (key == "release") {
    manifest.release = take_until(value, "; ");
    while (!value.empty()) manifest.builds.push_back(ProgramBuild::parse(take_until(value, "; ")));
  }
  if (key == "cluster") manifest.cluster = number_in(value, 16);
  if (key == "founding") manifest.founding = consensus::FoundingId{number_in(value, 16)};
  if (key == "instance") manifest.instance = consensus::Instance{number_in(value, 10)};
  if (key == "time") manifest.time = value;
  if (key == "quorum") manifest.had_quorum = value == "yes";
  if (key == "setting") manifest.settings.emplace_back(value);
  if (key == "group") {
    BackupGroup& group = manifest.groups.emplace_back();
    take_until(value, "partitions ");
    group.partitions = consensus::PartitionMask{number_in(take_until(value, " source "), 16)};
    group.source = take_until(value, " root ");
    group.root_file = backup_file_number(value).value_or(0);
  }
  if (key == "file") {
    BackupFile& file = manifest.files.emplace_back();
    file.number = backup_file_number(take_until(value, " bytes ")).value_or(0);
    file.bytes = number_in(take_until(value, " checksum "), 10);
    file.checksum = number_in(value, 16);
  }
}

bool is_consistent(const Manifest& manifest) {
  const auto has_root = [&manifest](const BackupGroup& group) {
    return raw(group.partitions) != 0 && manifest.file(group.root_file) != nullptr;
  };
  return raw(manifest.instance) != 0 && raw(manifest.instance) < kInstanceMax &&
         std::ranges::adjacent_find(manifest.files, std::greater_equal(), &BackupFile::number) ==
             manifest.files.end() &&
         !manifest.groups.empty() && std::ranges::all_of(manifest.groups, has_root);
}

}  // namespace

std::string backup_file_name(std::uint32_t number) { return padded(number, 10, 8) + ".data"; }

std::optional<std::uint32_t> backup_file_number(std::string_view name) {
  const std::uint64_t number = number_in(name, 10);
  if (number > kBackupFileNumberMax) return {};
  const auto narrow = static_cast<std::uint32_t>(number);
  return name == backup_file_name(narrow) ? std::optional(narrow) : std::nullopt;
}

const BackupFile* Manifest::file(std::uint32_t number) const {
  const auto found = std::ranges::lower_bound(files, number, {}, &BackupFile::number);
  return found != files.end() && found->number == number ? &*found : nullptr;
}

std::uint64_t Manifest::bytes() const {
  std::uint64_t sum = 0;
  for (const BackupFile& each : files) sum += each.bytes;
  return sum;
}

std::uint64_t Manifest::checksum() const { return hash_of_text(body_of(*this)); }

std::string to_text(const Manifest& manifest) {
  const std::string body = body_of(manifest);
  return body + checksum_line(body);
}

Result<Manifest> parse_manifest(std::string_view text) {
  const std::string_view body = text.substr(0, text.rfind(kChecksumKey));
  if (text.substr(body.size()) != checksum_line(body)) {
    return Error{"its checksum shows that it was changed or cut short"};
  }
  Manifest manifest;
  for (std::string_view rest = body; !rest.empty();) {
    std::string_view value = take_until(rest, "\n");
    const std::string_view key = take_until(value, " = ");
    if (key == "format" && number_in(value, 10) != kBackupFormat) {
      return Error{"it has format " + std::to_string(number_in(value, 10)) +
                   ", and this release reads format " + std::to_string(kBackupFormat) +
                   ", so only the release that wrote it can tell whether it is intact"};
    }
    take_line(key, value, manifest);
  }
  if (body_of(manifest) != body || !is_consistent(manifest)) return Error{"it is malformed"};
  return manifest;
}

}  // namespace annulus::recovery
