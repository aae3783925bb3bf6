#include "tools/cli/migrate/piece_joiner.h"

#include <algorithm>
#include <vector>

namespace annulus::tools {

Status PieceJoiner::on_element(std::string_view element) {
  writer_.add_element(element);
  return {};
}

Status PieceJoiner::on_field(std::string_view field, std::string_view value,
                             std::int64_t expiry_ms) {
  if (writer_.dialect() == rdb::Dialect::kRedis) {
    expiry_ms = std::min(expiry_ms, rdb::kRedisFieldExpiryMax);
  }
  writer_.add_field(field, value, expiry_ms);
  return {};
}

Status PieceJoiner::on_member(std::string_view member, double score) {
  writer_.add_member(member, score);
  return {};
}

Status PieceJoiner::on_entry(StreamId id, std::span<const std::string_view> fields) {
  writer_.add_entry(id, fields);
  return {};
}

/// Once the groups have begun, newer counters could count entries that the file lacks.
Status PieceJoiner::on_counters(const rdb::Counters& counters) {
  if (!group_) writer_.set_counters(counters);
  return {};
}

Status PieceJoiner::on_group(const rdb::Group& part) {
  if (group_ && group_->name != part.name) finish_group();
  if (!group_) group_ = rdb::Group{part.name, part.last_delivered, part.entries_read};
  std::vector<std::size_t> indexes;
  indexes.reserve(part.consumers.size());
  for (const rdb::Group::Consumer& consumer : part.consumers) {
    const auto [known, is_new] = consumer_by_name_.emplace(consumer.name, group_->consumers.size());
    if (is_new) group_->consumers.push_back(consumer);
    indexes.push_back(known->second);
  }
  for (rdb::Group::Pending pending : part.pending) {
    pending.consumer = indexes[pending.consumer];
    group_->pending.push_back(pending);
  }
  return {};
}

void PieceJoiner::finish_group() {
  writer_.add_group(*group_);
  group_.reset();
  consumer_by_name_.clear();
}

void PieceJoiner::finish() {
  if (group_) finish_group();
  writer_.finish();
}

}  // namespace annulus::tools
