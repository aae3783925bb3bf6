#include "tools/cli/follow/comparison.h"

#include <algorithm>
#include <cstdlib>

#include "services/kv/kv_key_space.h"
#include "tools/cli/backup/progress_bar.h"
#include "tools/cli/follow/bookmark.h"
#include "tools/cli/follow/held_expiry.h"

namespace annulus::tools {
namespace {

/// The keys of one round trip: at most so many, and about so many bytes of the snapshot.
constexpr std::size_t kComparedKeysMax = 4'000;
constexpr std::uint64_t kComparedBytes = 1U << 20U;
constexpr std::uint64_t kPrintedDifferencesMax = 100;
/// An inexact value is replaced in one transaction, so that an interruption leaves no part of it.
constexpr std::uint64_t kInexactBytesMax = 16U << 20U;

std::uint64_t hash_key_name(std::uint64_t database, std::string_view name) {
  return hash_text(name, hash_text({}, database));
}

}  // namespace

Status scan_cluster(
    RedisPort& port,
    const std::function<Status(std::uint64_t, std::span<const std::string>)>& visit) {
  const auto counts = port.key_counts();
  if (!counts) return counts.error();
  for (std::uint64_t database = 0; database < counts->size(); ++database) {
    if ((*counts)[database] == 0) continue;
    if (Status selected = port.select(database); !selected) return selected;
    std::string cursor = "0";
    do {
      Result<FlatReply> found =
          port.call({"SCAN", cursor, "COUNT", std::to_string(kComparedKeysMax)});
      if (!found) return found.error();
      if (found->values.empty()) return Error{port.address() + ": SCAN has returned no cursor"};
      cursor = found->values[0];
      const auto is_bookmark = [](const std::string& key) { return key.starts_with(kBookmarkKey); };
      if (database == 0) std::erase_if(found->values, is_bookmark);
      if (Status done = visit(database, std::span(found->values).subspan(1)); !done) return done;
    } while (cursor != "0");
  }
  return {};
}

Status Comparison::run(const RdbFile& snapshot) {
  rdb::Input input = snapshot.input();
  rdb::FileReader reader(input);
  std::optional<ProgressBar> progress(std::in_place, "comparing", snapshot.size());
  std::uint64_t compared_offset = 0;
  while (const rdb::FileKey* const key = reader.next()) {
    if (!queued_.empty() &&
        (queued_.size() == kComparedKeysMax || queued_[0].key.database != key->database ||
         input.offset() - compared_offset >= kComparedBytes)) {
      if (Status compared = compare_queued(); !compared) return compared;
      progress->add(input.offset() - std::exchange(compared_offset, input.offset()));
    }
    ValueDigest digest(key->type);
    reader.read(digest);
    names_.push_back(hash_key_name(key->database, key->name));
    if (!reader.unsupported().empty() || key->database >= statemachine::kv::kDatabases ||
        key->expiry_ms >= kExpiryHoldMs) {
      report(key->description() + " is beyond what Annulus holds");
    } else {
      queued_.push_back(
          {*key, digest.result(), digest.take_expiring_fields(), digest.outline(), digest.bytes()});
    }
  }
  if (Status read = reader.status(); !read) {
    return Error{"the source's snapshot: " + read.error().message};
  }
  Status compared = compare_queued();
  progress->add(snapshot.size());
  progress.reset();
  if (compared) compared = compare_libraries(reader.libraries());
  return compared ? find_extra_keys() : compared;
}

Status Comparison::compare_queued() {
  if (queued_.empty()) return {};
  if (Status selected = port_.select(queued_[0].key.database); !selected) return selected;
  for (const Wanted& wanted : queued_) port_.queue({"DUMP.PIECE", wanted.key.name, "0"});
  if (Status sent = port_.flush(); !sent) return sent;
  std::vector<FlatReply> pieces;
  while (pieces.size() < queued_.size()) {
    Result<FlatReply> piece = port_.receive();
    if (!piece) return piece.error();
    pieces.push_back(std::move(*piece));
  }
  std::vector<std::pair<const rdb::FileKey*, Difference>> suspects;
  for (std::size_t i = 0; i < queued_.size(); ++i) {
    const Result<Difference> found = difference(queued_[i], std::move(pieces[i]));
    if (!found) return found.error();
    if (!found->text.empty()) suspects.emplace_back(&queued_[i].key, *found);
  }
  // The source goes on deleting the keys and fields that expire after its snapshot.
  const Result<std::int64_t> now_ms = suspects.empty() ? Result<std::int64_t>(0) : clock_();
  if (!now_ms) return now_ms.error();
  for (const auto& [key, found] : suspects) {
    if (found.explained_at_ms > *now_ms) {
      report(key->description() + " " + std::string(found.text));
    }
  }
  queued_.clear();
  return {};
}

std::int64_t Comparison::Wanted::end_ms() const {
  const bool all_expire = !expiring_fields.empty() && digest == ValueDigest(key.type).result();
  return std::min(key.expiry_ms.value_or(INT64_MAX),
                  all_expire ? expiring_fields.back().first : INT64_MAX);
}

/// `piece` is the first reply to DUMP.PIECE.
Result<Comparison::Difference> Comparison::difference(const Wanted& wanted, FlatReply piece) {
  const rdb::FileKey& key = wanted.key;
  ValueDigest digest(key.type);
  for (;;) {
    if (!piece.error.empty()) return Error{key.description() + ": " + piece.error};
    if (piece.values.size() != 3) return Difference{"is missing in the cluster", wanted.end_ms()};
    rdb::Payload payload(piece.values[2]);
    if (payload.type() != key.type) return Difference{"has another type"};
    if (Status read = payload.read(digest); !read) {
      return Error{key.description() + ": " + read.error().message};
    }
    if (piece.values[0] == "0") break;
    Result<FlatReply> next = port_.ask({"DUMP.PIECE", key.name, piece.values[0]});
    if (!next) return next.error();
    piece = std::move(*next);
  }
  if (digest.result() != wanted.digest) {
    if (!is_inexact(wanted, digest)) return Difference{"has another value"};
    inexact_keys_.emplace(key.database, key.name);
  }
  const std::int64_t expiry_ms = std::strtoll(piece.values[1].c_str(), nullptr, 10);
  const bool is_equal = !key.expiry_ms     ? expiry_ms == -1
                        : has_exact_times_ ? expiry_ms == held_expiry(*key.expiry_ms)
                                           : expiry_ms >= kExpiryHoldMs;
  return is_equal ? difference_of_fields(wanted, digest) : Difference{"has another expiry time"};
}

/// Later commands can carry an open result to other keys, so its own key says nothing.
bool Comparison::is_inexact(const Wanted& wanted, const ValueDigest& present) const {
  using statemachine::kv::KvType;
  if (wanted.bytes > kInexactBytesMax) return false;
  if (wanted.key.type == KvType::kList) return has_open_results_;
  return wanted.key.type == KvType::kSortedSet &&
         (has_open_results_ || wanted.outline.is_near(present.outline()));
}

Comparison::Difference Comparison::difference_of_fields(const Wanted& wanted,
                                                        ValueDigest& present) {
  const std::vector<ValueDigest::ExpiringField> held = present.take_expiring_fields();
  Difference found;
  auto next = held.begin();
  for (const auto& [expiry_ms, hash] : wanted.expiring_fields) {
    if (next != held.end() && next->first - kExpiryHoldMs == expiry_ms && next->second == hash) {
      ++next;
    } else {
      found = {"lacks a field", expiry_ms};
    }
  }
  return next == held.end() ? found : Difference{"has a field with another value or expiry time"};
}

Status Comparison::compare_libraries(std::vector<std::string> wanted) {
  Result<std::vector<std::string>> present = port_.libraries();
  if (!present) return present.error();
  std::ranges::sort(wanted);
  std::ranges::sort(*present);
  std::vector<std::string> unmatched;
  std::ranges::set_symmetric_difference(wanted, *present, std::back_inserter(unmatched));
  for (const std::string& code : unmatched) {
    report("this version of the function library " +
           rdb::quoted_name(code.substr(0, code.find('\n'))) + " is only in the " +
           (std::ranges::binary_search(wanted, code) ? "source" : "cluster"));
  }
  return {};
}

Status Comparison::find_extra_keys() {
  std::ranges::sort(names_);
  return scan_cluster(port_, [this](std::uint64_t database, std::span<const std::string> names) {
    for (const std::string& name : names) {
      if (std::ranges::binary_search(names_, hash_key_name(database, name))) continue;
      report(rdb::FileKey{.database = database, .name = name}.description() +
             " is only in the cluster");
    }
    return Status();
  });
}

void Comparison::report(const std::string& difference) {
  if (++differences_ <= kPrintedDifferencesMax) say("Difference: " + difference + ".");
}

}  // namespace annulus::tools
