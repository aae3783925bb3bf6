#include "statemachine/batch/batch_indexer.h"

#include <algorithm>
#include <bit>
#include <cstring>
#include <utility>

#include "statemachine/partition_map.h"

namespace annulus::statemachine {
namespace {

std::vector<Service*> services_to_ask(const RoutingServices* services, PartitionMap* map) {
  std::vector<Service*> borrowed;
  if (services == nullptr) return borrowed;
  for (const auto& service : services->by_id) borrowed.push_back(service.get());
  const std::uint8_t tagged = map != nullptr && services->hash_tags ? map->tagged_service() : 0;
  if (tagged != 0 && tagged < borrowed.size()) borrowed[tagged] = map->service(tagged);
  return borrowed;
}

void name_partitions(const PartitionLayout& layout, const std::byte* commands,
                     std::span<IndexEntry> entries) {
  for (IndexEntry& entry : entries) {
    const auto& header = *reinterpret_cast<const CommandHeader*>(commands);
    if (entry.id() == kSystemClass) {
      const PartitionNeeds needs =
          layout.needs(header.service, {commands + sizeof header, header.bytes.get()});
      entry.key_class = raw(undeclared_in(static_cast<std::uint16_t>(needs.partitions)));
    }
    commands += entry.bytes();
  }
}

}  // namespace

BatchIndexer::BatchIndexer(std::shared_ptr<const RoutingServices> services, PartitionMap* map)
    : services_(std::move(services)), router_(services_to_ask(services_.get(), map)) {
  runs_.reserve(kCommandsPerBatchMax);
  run_by_session_.reserve(std::size_t{2} * kCommandsPerBatchMax);
}

std::uint32_t BatchIndexer::append_index(std::span<std::byte> memory, std::uint32_t bytes,
                                         const PartitionLayout* layout) {
  auto& batch = *reinterpret_cast<BatchHeader*>(memory.data());
  const std::uint32_t count = batch.count;
  if (bytes + index_bytes(count, 0) > memory.size()) return bytes;
  const bool hash_tags = services_ != nullptr && services_->hash_tags;
  footer_ = {0U, 0, static_cast<std::uint16_t>(count | (hash_tags ? IndexFooter::kHashTags : 0U))};
  runs_.clear();
  run_by_session_.assign(std::bit_ceil(2 * count), 0);
  waiting_count_ = 0;
  has_outputs_ = false;
  auto* const entries = reinterpret_cast<IndexEntry*>(&memory[bytes]);
  const std::byte* at = &memory[sizeof(BatchHeader)];
  for (IndexEntry* entry = entries; entry != entries + count; ++entry) {
    const auto& header = *reinterpret_cast<const CommandHeader*>(at);
    const Command command{&header, {at + sizeof header, header.bytes.get()}};
    const bool is_group = header.service == kSystemService;
    if (is_group && system_kind(command.body) != SystemCommand::kAtomic) return bytes;
    std::uint32_t run = IndexEntry::kNoRun;
    if (!has_valid_flags(header) || !add_to_run(header, run)) return bytes;
    *entry = IndexEntry::make(kSystemClass, command_bytes(header.bytes), run);
    at += command_bytes(header.bytes);
    if (waiting_count_ != 0 &&
        (waiting_count_ == kRoutedTogether || waiting_[0].header->service != header.service)) {
      route_waiting(entry);
    }
    if (router_.knows(header.service)) {
      waiting_[waiting_count_++] = command;
    } else if (const auto id = is_group ? router_.declarable_class(command.body, &has_outputs_)
                                        : std::nullopt) {
      declare(*entry, command, *id);
    }
  }
  if (waiting_count_ != 0) route_waiting(entries + count);
  if (layout != nullptr && footer_.has_undeclared()) {
    name_partitions(*layout, &memory[sizeof(BatchHeader)], {entries, count});
  }
  if (has_outputs_) footer_.services = footer_.services | kOutputsBit;
  footer_.runs = static_cast<std::uint16_t>(runs_.size());
  const std::uint32_t total = bytes + index_bytes(count, footer_.runs);
  if (total > memory.size()) return bytes;
  std::ranges::copy(runs_, reinterpret_cast<SessionRun*>(entries + count));
  std::memcpy(&memory[total - sizeof footer_], &footer_, sizeof footer_);
  batch.version = kIndexedBatchVersion;
  return total;
}

/// Returns false if a run cannot describe the command.
inline bool BatchIndexer::add_to_run(const CommandHeader& header, std::uint32_t& number) {
  if (is_read(header)) {
    const bool awaits_write = (header.acked_distance & kNoWriteAwaited) == 0 && header.session != 0;
    return !awaits_write || read_position(header).next_write <= runs_[run_of(header)].end();
  }
  number = run_of(header);
  SessionRun& run = runs_[number];
  if (write_name(header).sequence != run.end() || header.acked_distance >= kSessionWindowMax)
    return false;
  // The floor is the highest that any write of the run reports.
  std::uint32_t unanswered = header.acked_distance + 1U;
  if (run.count != 0) unanswered = std::min(unanswered, run.unanswered + 1U);
  run.unanswered = static_cast<std::uint16_t>(unanswered);
  run.count = static_cast<std::uint16_t>(run.count + 1);
  return true;
}

/// Most sessions are in the first slot of their probe.
inline std::uint32_t BatchIndexer::run_of(const CommandHeader& header) {
  const std::uint32_t found = run_by_session_[header.session & (run_by_session_.size() - 1)];
  return found != 0 && runs_[found - 1].session == header.session ? found - 1
                                                                  : find_or_begin_run(header);
}

/// A new run begins at the write, or at the write that follows the read.
std::uint32_t BatchIndexer::find_or_begin_run(const CommandHeader& header) {
  const std::size_t mask = run_by_session_.size() - 1;
  for (std::size_t at = header.session & mask;; at = (at + 1) & mask) {
    std::uint16_t& place = run_by_session_[at];
    if (place == 0) {
      const std::uint64_t first =
          is_read(header) ? read_position(header).next_write : write_name(header).sequence;
      runs_.push_back({header.session, first, 0, 0});
      place = static_cast<std::uint16_t>(runs_.size());
    }
    if (runs_[place - 1U].session == header.session) return place - 1U;
  }
}

inline void BatchIndexer::declare(IndexEntry& entry, const Command& command, ClassId id) {
  entry.key_class = raw(id);
  footer_.undeclared = static_cast<std::uint16_t>(footer_.undeclared - 1);
  if (!is_read(*command.header)) footer_.services = footer_.services | service_bit(service_of(id));
}

/// `end` follows the entry of the last command that waits.
void BatchIndexer::route_waiting(IndexEntry* end) {
  const std::uint32_t count = std::exchange(waiting_count_, 0);
  const std::uint8_t service = waiting_[0].header->service;
  router_.route(service, {waiting_.data(), count}, routes_);
  IndexEntry* const entries = end - count;
  for (std::uint32_t i = 0; i < count; ++i) {
    if (!router_.is_declarable(service, routes_[i], waiting_[i].body.size())) continue;
    has_outputs_ |= routes_[i].has_outputs;
    declare(entries[i], waiting_[i], class_id(service, routes_[i].first_class));
  }
}

}  // namespace annulus::statemachine
