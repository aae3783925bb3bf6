#include "tools/cli/replay/timeline_reader.h"

#include <algorithm>
#include <cstdlib>

#include "services/entity/entity_protocol.h"
#include "tools/cli/replay/recorded_cluster.h"
#include "tools/cli/replay/replayed_groups.h"

namespace annulus::tools {
namespace {

/// Finds the calendar times that proxies and timer drivers have put into the log after a backup.
class TickReader {
 public:
  explicit TickReader(const recovery::FullBackup& full)
      : full_(full), cluster_(recorded_cluster(full.manifest, machine_memory_mb())) {}

  /// Only the values whose times the acceptors did not witness are searched.
  std::optional<std::int64_t> tick_us(const recovery::ArchiveRecord& record);

 private:
  std::optional<std::int64_t> store_tick_ms(std::span<const std::byte> body,
                                            const recovery::ArchiveRecord& record);

  const recovery::FullBackup& full_;
  const Result<ClusterConfig> cluster_;
  const std::uint8_t store_ = cluster_ ? service_id(cluster_->services, "kv") : 0;
  RecordedBatch batch_;
  std::int64_t store_clock_ms_ = 0;
  std::optional<std::int64_t> offset_ms_;  // the store's clock minus calendar time
};

std::optional<std::int64_t> TickReader::store_tick_ms(std::span<const std::byte> body,
                                                      const recovery::ArchiveRecord& record) {
  using statemachine::kv::KvHead;
  using statemachine::kv::KvOp;
  if (body.size() != sizeof(KvHead) + sizeof(u64le)) return std::nullopt;
  const auto op = static_cast<KvOp>(body[0]);
  const std::int64_t number =
      std::clamp(statemachine::kv::decode_integer(body.subspan(sizeof(KvHead))),
                 -statemachine::kv::kTimeMax, statemachine::kv::kTimeMax);
  if (op == KvOp::kSetOffset) offset_ms_ = number;
  // A tick that was sent again after a failover is older than its place in the log.
  if (op != KvOp::kTime || number <= store_clock_ms_) return std::nullopt;
  store_clock_ms_ = number;
  // Few stores have an offset, so the state is loaded only if that may explain a contradiction.
  if (!offset_ms_ && record.earliest_us == recovery::ArchiveRecord::kUnchecked &&
      std::abs(number - record.time_us / 1'000) > recovery::kArchiveToleranceUs / 1'000) {
    ReplayedGroups groups(*cluster_);
    offset_ms_ = groups.load(full_.directory, "reading the clock") ? groups.clock_offset_ms() : 0;
  }
  return number - offset_ms_.value_or(0);
}

std::optional<std::int64_t> TickReader::tick_us(const recovery::ArchiveRecord& record) {
  // A client chooses the time of a tick, which must not overflow in microseconds.
  constexpr std::int64_t kTickMsMax = std::int64_t{1} << 47U;
  if (record.kind != recovery::ArchiveRecord::Kind::kValue ||
      record.time_us - record.earliest_us <= recovery::kArchiveToleranceUs) {
    return std::nullopt;
  }
  batch_.assign(record);
  std::int64_t latest_ms = 0;
  for (const statemachine::Command& command : batch_.commands()) {
    if (command.header->service == statemachine::kSystemService) continue;
    const auto* const request =
        statemachine::entity::parse_request(statemachine::kv::as_text(command.body));
    if (command.header->service == store_) {
      latest_ms = std::max(latest_ms, store_tick_ms(command.body, record).value_or(0));
    } else if (request != nullptr && request->kind == statemachine::entity::RequestKind::kTick) {
      latest_ms = std::max(latest_ms, static_cast<std::int64_t>(request->number.get()));
    }
  }
  if (latest_ms == 0) return std::nullopt;
  return std::min(latest_ms, kTickMsMax) * 1'000;
}

/// Returns false if it has stopped early, which it does only after the instance `needed`.
bool read_timeline_segment(const recovery::Archive& archive, const recovery::FullBackup& full,
                           consensus::Instance needed, Timeline& timeline) {
  timeline.begin_segment(full.manifest.instance);
  TickReader ticks(full);
  recovery::LogCursor cursor = archive.read_from(full.manifest.instance + 1);
  auto record = cursor.next_of_any_kind();
  // The cursor skips the files of an idle period after the backup, which may also have expired.
  if (!record || *record == nullptr ||
      ((*record)->kind != recovery::ArchiveRecord::Kind::kValue &&
       (*record)->earliest_us != recovery::ArchiveRecord::kNoTime &&
       (*record)->time_us > full.time_us)) {
    timeline.add({.instance = full.manifest.instance, .time_us = full.time_us}, std::nullopt);
  }
  for (; record && *record != nullptr; record = cursor.next_of_any_kind()) {
    timeline.add(**record, ticks.tick_us(**record));
    if ((*record)->instance >= needed && timeline.is_far_enough()) return false;
  }
  if (!record) timeline.end_segment(record.error().message, cursor.is_at_gap());
  return true;
}

}  // namespace

Timeline read_timeline(const recovery::Archive& archive,
                       std::span<const recovery::FullBackup> fulls, std::int64_t since_us,
                       std::int64_t until_us) {
  // A wrong clock may have named the full backups, so all that could precede the times are passed,
  // and the reading begins with the one before them.
  while (fulls.size() > 2 &&
         std::max({fulls[0].time_us, fulls[1].time_us, fulls[2].time_us}) < since_us) {
    fulls = fulls.subspan(1);
  }
  consensus::Instance needed{};
  for (const recovery::FullBackup& full : fulls) {
    if (full.time_us <= until_us) needed = full.manifest.instance;
  }
  Timeline timeline(since_us, until_us);
  consensus::Instance next{};
  for (const recovery::FullBackup& full : fulls) {
    if (full.manifest.instance < next) continue;
    if (!read_timeline_segment(archive, full, needed, timeline)) break;
    // A full backup of the last instance adds nothing, unless it leads past a bad file.
    const Timeline::Segment& segment = timeline.segments().back();
    next = segment.last + (segment.error.empty() ? 1 : 0);
  }
  timeline.finish();
  return timeline;
}

std::string history_text(const recovery::Archive& archive) {
  const recovery::ArchiveListing& listing = archive.listing();
  std::string text =
      "the history from " + recovery::utc_text(listing.fulls.front().time_us) + " in";
  for (const recovery::FullBackup& full : listing.fulls) {
    text += " full/" + std::to_string(full.time_us);
  }
  if (listing.logs.empty()) return text;
  return text + " and log/" + listing.logs.front().text() + " to " + listing.logs.back().text();
}

}  // namespace annulus::tools
