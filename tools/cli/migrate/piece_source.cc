#include "tools/cli/migrate/piece_source.h"

#include <algorithm>
#include <optional>

#include "services/kv/kv_key_space.h"
#include "services/kv/table/kv_table.h"
#include "tools/cli/backup/progress_bar.h"
#include "tools/cli/migrate/redis_port.h"

namespace annulus::tools {
namespace {

namespace kv = statemachine::kv;

/// A pass over a smaller file ends too soon to need a progress bar.
constexpr std::uint64_t kShownFileBytesMin = 1U << 20U;
/// The progress bar reads the clock, which is too slow for each key.
constexpr std::uint64_t kShownStepBytes = 64U << 10U;

/// Returns why Annulus cannot have this key whatever its value is, or nothing.
std::string key_problem(const rdb::FileKey& key) {
  if (key.database >= kv::kDatabases) return "Annulus has only the databases 0 to 15";
  const std::size_t bytes = kv::stored_key_bytes(static_cast<std::uint8_t>(key.database), key.name);
  if (bytes > kv::kKeyBytesMax) {
    return "its name has " + std::to_string(key.name.size()) + " bytes, and the limit is " +
           std::to_string(kv::kKeyBytesMax - (bytes - key.name.size()));
  }
  return key.expiry_ms > kv::kTimeMax ? "it expires in over two million years" : "";
}

std::uint64_t weight_min(const rdb::FileKey& key, std::uint64_t value_bytes) {
  return key.type == kv::KvType::kString ? kv::entry_weight(key.name.size(), value_bytes)
                                         : sizeof(kv::KvEntry) + key.name.size() + value_bytes;
}

}  // namespace

std::string FileSummary::unsupported_text() const {
  constexpr std::size_t kListedKeysMax = 20;
  const std::size_t count = unsupported_keys.size();
  std::string text = "Annulus cannot hold " + keys_text(count) + " of it:\n";
  for (std::size_t i = 0; i < std::min(count, kListedKeysMax); ++i) {
    text += "  " + unsupported_keys[i] + "\n";
  }
  if (count <= kListedKeysMax) return text;
  return text + "  and " + std::to_string(count - kListedKeysMax) + " more\n";
}

Result<FileSummary> PieceSource::check(const OnProperty& on_property) {
  return scan(
      "checking", [](const auto&...) { return Status(); }, on_property);
}

Status PieceSource::read(const std::string& activity, const Target& target,
                         const OnProperty& on_property) {
  Status delivered;
  const Result<FileSummary> summary = scan(
      activity, [&](const auto&... piece) { return delivered = target(piece...); }, on_property);
  if (!delivered) return delivered;
  return summary ? Status() : summary.error();
}

Result<FileSummary> PieceSource::scan(const std::string& activity, const Target& target,
                                      const OnProperty& on_property) {
  rdb::Input input = file_.input();
  rdb::FileReader reader(input, on_property);
  std::optional<ProgressBar> progress;
  if (file_.size() >= kShownFileBytesMin) progress.emplace(activity, file_.size());
  std::uint64_t shown_offset = 0;
  const auto show = [&] {
    if (progress) progress->add(input.offset() - std::exchange(shown_offset, input.offset()));
  };
  FileSummary summary;
  for (std::uint64_t position = 0; const rdb::FileKey* const key = reader.next(); ++position) {
    const bool has_expired = key->expiry_ms && *key->expiry_ms <= rule_.now_ms;
    if (has_expired || unsupported_.contains(position)) {
      rdb::IgnoringSink ignored;
      reader.read(ignored);
      summary.expired_keys += has_expired ? 1 : 0;
      continue;
    }
    bool has_pieces = false;
    PieceCutter cutter(key->type, rule_,
                       [&](const std::string& payload, bool is_first, bool is_last) {
                         has_pieces = true;
                         if (input.offset() - shown_offset >= kShownStepBytes) show();
                         return target(*key, payload, is_first, is_last);
                       });
    reader.read(cutter);
    if (input.ok()) input.stop_unless(cutter.finish());
    std::string problem = reader.unsupported();
    if (problem.empty()) problem = cutter.unsupported();
    if (problem.empty()) problem = key_problem(*key);
    if (!problem.empty()) {
      unsupported_.insert(position);
      summary.unsupported_keys.push_back(key->description() + ": " + problem);
    } else if (has_pieces) {
      ++summary.keys;
      summary.stored_bytes_min += weight_min(*key, cutter.stored_bytes_min());
    } else if (cutter.has_expired_fields()) {
      ++summary.expired_keys;
    }
  }
  if (Status read = reader.status(); !read) return read.error();
  show();
  summary.has_checksum = reader.has_checksum();
  summary.libraries = reader.libraries();
  summary.skipped_module_data = reader.skipped_module_data();
  return summary;
}

}  // namespace annulus::tools
