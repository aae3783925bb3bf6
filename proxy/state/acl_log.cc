#include "proxy/state/acl_log.h"

#include <algorithm>
#include <tuple>
#include <utility>

#include "services/redis/numbers.h"

namespace annulus::proxy {
namespace {

/// Redis merges a refusal with one of this many entries, if that is at most this old.
constexpr std::size_t kMergedEntriesMax = 10;
constexpr Nanos kMergedAgeMax = 60 * kSecond;

auto identity_of(const AclLog::Entry& entry) {
  return std::tie(entry.reason, entry.context, entry.object, entry.user);
}

}  // namespace

void AclLog::add(Entry entry, std::size_t entries_max) {
  const std::lock_guard lock(mutex_);
  ++totals_[entry.reason];
  const auto end =
      entries_.begin() + static_cast<std::ptrdiff_t>(std::min(entries_.size(), kMergedEntriesMax));
  const auto same = std::find_if(entries_.begin(), end, [&entry](const Entry& earlier) {
    return identity_of(earlier) == identity_of(entry) && entry.at - earlier.at <= kMergedAgeMax;
  });
  entry.id = same != end ? same->id : id_next_++;
  entry.created_unix_ms = same != end ? same->created_unix_ms : entry.updated_unix_ms;
  if (same != end) {
    entry.count += same->count;
    entries_.erase(same);
  }
  entries_.push_front(std::move(entry));
  entries_.resize(std::min(entries_.size(), entries_max));
}

void AclLog::write(std::size_t entries_max, Nanos now, RespWriter& writer) const {
  const std::lock_guard lock(mutex_);
  const std::size_t count = std::min(entries_.size(), entries_max);
  writer.array(count);
  for (std::size_t i = 0; i < count; ++i) {
    const Entry& entry = entries_[i];
    writer.map(10);
    writer.bulk("count");
    writer.count(entry.count);
    for (const std::string_view text : std::initializer_list<std::string_view>{
             "reason", entry.reason, "context", entry.context, "object", entry.object, "username",
             entry.user, "age-seconds"}) {
      writer.bulk(text);
    }
    const Nanos age_ms = std::max<Nanos>(now - entry.at, 0) / kMillisecond;
    const statemachine::kv::redis::NumberText age(static_cast<double>(age_ms) / 1'000);
    writer.resp3() ? writer.raw("," + std::string(age.view()) + "\r\n") : writer.bulk(age.view());
    writer.bulk("client-info");
    writer.bulk(entry.client);
    writer.bulk("entry-id");
    writer.integer(entry.id);
    writer.bulk("timestamp-created");
    writer.integer(entry.created_unix_ms);
    writer.bulk("timestamp-last-updated");
    writer.integer(entry.updated_unix_ms);
  }
}

void AclLog::clear() {
  const std::lock_guard lock(mutex_);
  entries_.clear();
}

std::uint64_t AclLog::total(std::string_view reason) const {
  const std::lock_guard lock(mutex_);
  const auto found = totals_.find(reason);
  return found == totals_.end() ? 0 : found->second;
}

void AclLog::reset_totals() {
  const std::lock_guard lock(mutex_);
  totals_.clear();
}

}  // namespace annulus::proxy
