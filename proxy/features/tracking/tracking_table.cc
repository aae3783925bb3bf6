#include "proxy/features/tracking/tracking_table.h"

#include <algorithm>

#include "dataplane/result.h"

namespace annulus::proxy {

std::uint64_t TrackingTable::add_reader() {
  items_of_reader_.emplace(reader_next_, 0);
  return reader_next_++;
}

void TrackingTable::remove_reader(std::uint64_t reader, std::span<const std::string> prefixes) {
  for (const std::string& prefix : prefixes) {
    auto& group = prefixes_.at(prefix.size());
    group.at(prefix).erase(reader);
    if (group.at(prefix).empty()) group.erase(prefix);
    if (group.empty()) prefixes_.erase(prefix.size());
  }
  orphans_ += items_of_reader_.at(reader);
  items_of_reader_.erase(reader);
}

bool TrackingTable::tidy() {
  constexpr int kSteps = 1'024;
  for (int step = 0; step < kSteps && !cleared_.empty(); ++step) cleared_.erase(cleared_.begin());
  if (unswept_buckets_ == 0 && orphans_ > items_ / 2) unswept_buckets_ = keys_.bucket_count();
  for (int step = 0; step < kSteps && unswept_buckets_ != 0; ++step) {
    const std::size_t bucket = --unswept_buckets_ % keys_.bucket_count();
    for (auto key = keys_.begin(bucket); key != keys_.end(bucket);) {
      take_items(keys_.find((key++)->first), 0, 0);
    }
  }
  return !cleared_.empty() || unswept_buckets_ != 0;
}

void TrackingTable::add_key(std::string_view name, std::uint64_t reader, std::uint64_t as_of) {
  auto key = keys_.find(name);
  if (key == keys_.end()) {
    key = keys_.try_emplace(std::string(name)).first;
    name_bytes_ += name.size();
  }
  std::vector<Item>& items = key->second;
  const auto item = std::ranges::lower_bound(items, reader, {}, &Item::reader);
  if (item != items.end() && item->reader == reader) {
    // The client may still have the older reply, if that was to another command.
    item->as_of = std::min(item->as_of, as_of);
    return;
  }
  items.insert(item, {reader, as_of});
  ++items_;
  ++items_of_reader_.at(reader);
}

TrackingTable::Readers TrackingTable::take_outdated(std::string_view name, std::uint64_t instance,
                                                    std::uint64_t kept) {
  const auto key = keys_.find(name);
  return key == keys_.end() ? Readers() : take_items(key, instance, kept);
}

/// It also drops the key's orphans.
TrackingTable::Readers TrackingTable::take_items(Keys::iterator key, std::uint64_t instance,
                                                 std::uint64_t kept) {
  Readers readers;
  std::vector<Item>& items = key->second;
  items_ -= std::erase_if(items, [&](const Item& item) {
    const auto count = items_of_reader_.find(item.reader);
    if (count == items_of_reader_.end()) {
      --orphans_;
      return true;
    }
    if (item.as_of >= instance || item.reader == kept) return false;
    --count->second;
    readers.push_back(item.reader);
    return true;
  });
  if (items.empty()) {
    name_bytes_ -= key->first.size();
    keys_.erase(key);
  } else if (items.capacity() > 2 * items.size()) {
    items.shrink_to_fit();
  }
  return readers;
}

std::string TrackingTable::any_key() {
  CHECK(!keys_.empty());
  if (keys_.bucket_count() > 64 * keys_.size()) keys_.rehash(0);
  for (;;) {
    bucket_ = (bucket_ + 1) % keys_.bucket_count();
    if (keys_.bucket_size(bucket_) != 0) return keys_.begin(bucket_)->first;
  }
}

void TrackingTable::clear_keys() {
  if (keys_.size() > cleared_.size()) cleared_.swap(keys_);
  keys_ = Keys();
  items_ = orphans_ = name_bytes_ = unswept_buckets_ = 0;
  for (auto& [reader, count] : items_of_reader_) count = 0;
}

void TrackingTable::add_prefix(const std::string& prefix, std::uint64_t reader) {
  prefixes_[prefix.size()][prefix].insert(reader);
}

std::size_t TrackingTable::prefixes() const {
  std::size_t count = 0;
  for (const auto& [length, group] : prefixes_) count += group.size();
  return count;
}

}  // namespace annulus::proxy
