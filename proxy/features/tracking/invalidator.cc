#include "proxy/features/tracking/invalidator.h"

#include <algorithm>
#include <utility>

#include "services/kv/kv_glob.h"

namespace annulus::proxy {
namespace {

constexpr std::size_t kTableBytesMax = 256U << 20U;
/// Names that share a slot only cause a needless invalidation of a read that was in flight.
constexpr std::size_t kLastChangeSlots = 1U << 15U;

bool covers(const TrackingOptions& options, std::string_view name) {
  const auto begins = [name](const std::string& prefix) { return name.starts_with(prefix); };
  return !options.broadcasts || std::ranges::any_of(options.prefixes, begins);
}

/// A broadcast must not show a user the names of other users' keys.
bool may_know(const Connection& connection, std::string_view name) {
  if (connection.user == nullptr || connection.user->is_unrestricted) return true;
  for (const acl::Selector& selector : connection.user->permissions.selectors) {
    for (const acl::Selector::KeyPattern& key : selector.keys) {
      if (key.pattern == "*" || statemachine::kv::matches_glob(key.pattern, name)) return true;
    }
  }
  return false;
}

}  // namespace

void Invalidator::update_client(Connection& connection) {
  Tracker& tracker = *connection.tracker;
  if (tracker.reader == 0) tracker.reader = table_.add_reader();
  clients_[tracker.reader] = &connection;
  for (const std::string& prefix : tracker.options.prefixes) {
    table_.add_prefix(prefix, tracker.reader);
  }
}

void Invalidator::remove_client(const Connection& connection) {
  clients_.erase(connection.tracker->reader);
  table_.remove_reader(connection.tracker->reader, connection.tracker->options.prefixes);
}

Invalidator::LastChange& Invalidator::last_change_of(std::string_view name) {
  if (last_changes_.empty()) last_changes_.resize(kLastChangeSlots);
  return last_changes_[std::hash<std::string_view>()(name) % kLastChangeSlots];
}

/// A read is linearizable, so it reflects the rounds that had ended before it was sent.
void Invalidator::on_read(Connection& connection, const statemachine::kv::ReadKeys& keys,
                          std::uint64_t as_of, std::uint64_t rounds_before) {
  if (!keys.is_complete()) return sender_.send(connection, {});
  const Tracker& tracker = *connection.tracker;
  const bool is_unsure =
      feed_.state() != ChangeFeed::State::kLive || rounds_before < feed_.last_gap();
  keys.for_each([&](std::string_view name) {
    const LastChange& last = last_change_of(name);
    if (is_unsure || (last.round > rounds_before && last.instance > as_of)) {
      if (covers(tracker.options, name)) sender_.send(connection, {&name, 1});
    } else if (!tracker.options.broadcasts) {
      table_.add_key(name, tracker.reader, as_of);
      ++keys_added_;
    }
  });
}

void Invalidator::on_own_write(const Connection& connection, std::uint64_t write_id,
                               std::uint64_t round) {
  own_writes_[write_id] = {connection.tracker->reader, round};
}

void Invalidator::apply(const ChangeFeed::Round& round) {
  if (round.changes_all) {
    table_.clear_keys();
    for (const auto& [reader, connection] : clients_) sender_.send(*connection, {});
  }
  for (auto first = round.changes.begin(); first != round.changes.end() && !round.changes_all;) {
    const auto end = std::ranges::upper_bound(first, round.changes.end(), first->instance, {},
                                              &KeyChange::instance);
    apply_instance({first, end});
    first = end;
  }
  std::erase_if(own_writes_,
                [this](const auto& own) { return own.second.round <= feed_.rounds(); });
}

/// As in Redis, a broadcast has the keys of one prefix that have changed together.
void Invalidator::apply_instance(std::span<const KeyChange> changes) {
  std::map<std::pair<std::uint64_t, std::string_view>, std::vector<std::string_view>> broadcasts;
  for (const KeyChange& change : changes) {
    LastChange& last = last_change_of(change.name);
    last = {std::max(last.instance, change.instance), feed_.rounds()};
    const auto own = own_writes_.find(change.write_id);
    const std::uint64_t writer = own == own_writes_.end() ? 0 : own->second.reader;
    invalidate(change.name, change.instance, writer);
    table_.for_each_prefix(change.name, [&](std::string_view prefix, std::uint64_t reader) {
      if (reader == writer || !may_know(*clients_.at(reader), change.name)) return;
      broadcasts[{reader, prefix}].push_back(change.name);
    });
  }
  for (auto& [receiver, names] : broadcasts) {
    std::ranges::sort(names);
    sender_.send(*clients_.at(receiver.first),
                 {names.begin(), std::unique(names.begin(), names.end())});
  }
}

void Invalidator::invalidate(std::string_view name, std::uint64_t instance,
                             std::uint64_t kept_reader) {
  for (const std::uint64_t reader : table_.take_outdated(name, instance, kept_reader)) {
    sender_.send(*clients_.at(reader), {&name, 1});
  }
}

bool Invalidator::trim() {
  std::size_t steps = std::exchange(keys_added_, 0) + 1'024;
  const std::size_t threads = state_.shared.threads.size();
  const std::size_t setting = state_.shared.settings.tracked_keys_max();
  const std::size_t keys_max = setting == 0 ? SIZE_MAX : (setting + threads - 1) / threads;
  while (table_.keys() > keys_max || table_.bytes() > kTableBytesMax / threads) {
    if (steps-- == 0) return true;
    invalidate(table_.any_key(), UINT64_MAX, 0);
  }
  return table_.tidy();
}

}  // namespace annulus::proxy
