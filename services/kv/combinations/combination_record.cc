#include "services/kv/combinations/combination_record.h"

#include <algorithm>
#include <sstream>

#include "services/kv/combinations/key_pattern.h"

namespace annulus::statemachine::kv {
namespace {

constexpr std::string_view kRecordFormat = "combined-keys-1";
constexpr std::size_t kFoldedPatternsLeast = 16;

void absorb_use(CombinationRecord::Use& use, const CombinationRecord::Use& other) {
  if (other.last_s >= use.last_s) use.command = other.command;
  use.count = std::max(use.count, other.count);
  use.last_s = std::max(use.last_s, other.last_s);
  use.databases |= other.databases;
}

}  // namespace

void CombinationRecord::set_time(std::uint64_t now_s) {
  const std::uint64_t horizon_s = now_s - std::min(now_s, kRememberedSeconds);
  since_s_ = std::max(now_s_ == 0 ? now_s : since_s_, horizon_s);
  now_s_ = now_s;
  if (overflowed_s_ < horizon_s) overflowed_s_ = 0;
  std::erase_if(uses_, [horizon_s](const auto& each) { return each.second.last_s < horizon_s; });
}

/// Returns the use of the pattern itself, or else of a prefix that stands for it, or null.
CombinationRecord::Use* CombinationRecord::find(std::string_view pattern) {
  auto found = uses_.find(pattern);
  for (std::size_t bytes = pattern.size(); found == uses_.end() && bytes != 0; --bytes) {
    if (is_pattern_prefix(pattern, bytes)) {
      found = uses_.find(std::string(pattern.substr(0, bytes)).append("*"));
    }
  }
  return found != uses_.end() ? &found->second : nullptr;
}

/// Adds the pattern unless an entry stands for it already, or notes an overflow if it has no space.
/// It invalidates the pointers that find() has returned, because folding removes entries.
void CombinationRecord::admit(const std::string& pattern) {
  if (find(pattern) != nullptr) return;
  if (uses_.size() >= kPatternsMax && !fold()) {
    version_ += has_overflowed() ? 0 : 1;
    overflowed_s_ = std::max<std::uint64_t>(now_s_, 1);
  } else if (find(pattern) == nullptr) {
    uses_[pattern].family = ++version_;
    is_unfoldable_ = false;
  }
}

/// Replaces the patterns with the longest prefix that kFoldedPatternsLeast of them share by one
/// entry. Their families become one, because the record can no longer tell their keys apart.
/// Returns false if that frees no space.
bool CombinationRecord::fold() {
  if (is_unfoldable_) return false;
  std::vector<std::string> patterns;
  for (const auto& each : uses_) patterns.push_back(each.first);
  const std::string prefix = longest_shared_prefix(patterns, kFoldedPatternsLeast);
  Use folded{.family = ++version_};
  for (const std::string& pattern : patterns) {
    if (prefix.empty() || !pattern.starts_with(prefix)) continue;
    if (!is_pattern_prefix(pattern, prefix.size())) continue;
    const Use use = std::move(uses_.extract(pattern).mapped());
    absorb_use(folded, use);
    link(folded.family, use.family);
  }
  if (!prefix.empty()) uses_[prefix + "*"] = folded;
  is_unfoldable_ = uses_.size() >= kPatternsMax;
  return !is_unfoldable_;
}

void CombinationRecord::link(std::uint64_t family, std::uint64_t other) {
  if (family == other) return;
  ++version_;
  for (auto& each : uses_) {
    if (each.second.family == other) each.second.family = family;
  }
}

/// Puts the patterns into one family. All are admitted first, because that may fold earlier ones.
void CombinationRecord::link_all(const std::vector<std::string>& patterns) {
  for (const std::string& pattern : patterns) admit(pattern);
  const Use* first = nullptr;
  for (const std::string& pattern : patterns) {
    const Use* const use = find(pattern);
    if (use == nullptr || pattern == kEveryKey) continue;
    if (first == nullptr) first = use;
    link(first->family, use->family);
  }
}

void CombinationRecord::add(std::vector<std::string> patterns, std::uint16_t databases,
                            std::string_view command, std::uint64_t count) {
  std::ranges::sort(patterns);
  patterns.erase(std::unique(patterns.begin(), patterns.end()), patterns.end());
  link_all(patterns);
  // A command counts once for each entry, although a folded entry may stand for several patterns.
  std::vector<const Use*> counted;
  for (const std::string& pattern : patterns) {
    Use* const use = find(pattern);
    if (use == nullptr || std::ranges::count(counted, use) != 0) continue;
    counted.push_back(use);
    absorb_use(*use, {std::string(command), use->count + count, now_s_, databases});
  }
}

void CombinationRecord::merge(const CombinationRecord& other, std::int64_t lag_s) {
  const auto own_time = [lag_s](std::uint64_t time_s) {
    return time_s + static_cast<std::uint64_t>(lag_s);
  };
  since_s_ = std::min(since_s_, own_time(other.since_s_));
  if (other.has_overflowed()) {
    overflowed_s_ = std::max(overflowed_s_, own_time(other.overflowed_s_));
  }
  std::map<std::uint64_t, std::vector<std::string>> families;
  for (const auto& [pattern, use] : other.uses_) families[use.family].push_back(pattern);
  for (const auto& family : families) link_all(family.second);
  for (const auto& [pattern, use] : other.uses_) {
    if (Use* const own = find(pattern)) {
      absorb_use(*own, {use.command, use.count, own_time(use.last_s), use.databases});
    }
  }
}

/// Writes a header line, and a line for each pattern. An equals sign precedes the pattern, because
/// decode() splits the line at spaces and would miss an empty one.
std::string CombinationRecord::encode() const {
  std::ostringstream text;
  text << kRecordFormat << ' ' << now_s_ << ' ' << since_s_ << ' ' << overflowed_s_ << ' '
       << uses_.size() << '\n';
  for (const auto& [pattern, use] : uses_) {
    text << use.family << ' ' << use.count << ' ' << use.last_s << ' ' << use.databases << " ="
         << escape_pattern(pattern) << ' ' << use.command << '\n';
  }
  return text.str();
}

std::optional<CombinationRecord> CombinationRecord::decode(std::string_view text) {
  const auto is_printable = [](char c) { return c == '\n' || (c >= ' ' && c <= '~'); };
  if (!text.ends_with('\n') || !std::ranges::all_of(text, is_printable)) return std::nullopt;
  std::istringstream lines{std::string(text)};
  CombinationRecord record;
  std::string word;
  std::size_t size = 0;
  lines >> word >> record.now_s_ >> record.since_s_ >> record.overflowed_s_ >> size;
  if (!lines || word != kRecordFormat || size > kPatternsMax) return std::nullopt;
  for (; size != 0; --size) {
    Use use;
    lines >> use.family >> use.count >> use.last_s >> use.databases >> word;
    if (!std::getline(lines.ignore(), use.command) || !word.starts_with('=')) return std::nullopt;
    record.version_ = std::max(record.version_, use.family);
    record.uses_[unescape_pattern(word.substr(1))] = std::move(use);
  }
  return record;
}

}  // namespace annulus::statemachine::kv
