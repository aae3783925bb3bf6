// What an acceptor's log reads back while it runs: what its start left out, and values for those
// who are behind, in stretches, as others will want what follows.
#include <algorithm>

#include "recovery/log/acceptor_log.h"

namespace annulus::recovery {

using consensus::LogRead;
using consensus::LogValue;

bool AcceptorLog::read(const LogRead& wanted) {
  const bool lost = knows(wanted.instance) && index_.at(wanted.instance).blocks == 0;
  if (lost) return true;  // the acceptor knows
  for (LogRead& each : wanted_) {
    if (each.instance != wanted.instance || each.to != wanted.to) continue;
    each.fragments |= wanted.fragments;  // asked for again before it was read
    return true;
  }
  if (wanted_.size() == kWantedMax) {
    counters_[LogCounter::kReadsRefused].add();
    return false;
  }
  wanted_.push_back(wanted);
  return true;
}

/// One is done; returns the bytes that it was to have.
std::int64_t AcceptorLog::read_done(std::uint32_t token) {
  if (token >= kRestToken) return rest_->done(token - kRestToken);
  Stretch& stretch = stretches_[token - kReadToken];
  stretch.reading = false;
  return std::int64_t{stretch.blocks} * kBlockBytes;
}

/// All of it is read in about the time that an election takes: it keeps no disk busy.
bool AcceptorLog::is_short() const {
  constexpr std::uint64_t kShortBytes = 16u << 20;
  return (next_block_ - begin_) * kBlockBytes <= kShortBytes;
}

/// A write waits for the reads that the disk has before it. An election that waits too long for its
/// promises is begun again.
std::uint32_t AcceptorLog::rest_depth() const {
  if (is_short()) return LogRest::kReadsMax;
  return promise_number_ > promise_durable_ ? 0 : 1;
}

/// Goes on with what the start left out. The acceptor is told what is missing there.
void AcceptorLog::read_on() {
  if (rest_ == nullptr || rest_->go_on()) return;
  const std::unique_ptr<LogRest> rest = std::move(rest_);
  counters_[LogCounter::kBlocksReadLater].add(rest->blocks());
  for (Instance i = trimmed_below_; i < rest->below(); ++i) {
    if (index_.at(i).blocks == 0) lost_.push_back(i);
  }
  if (rest->found().damage.empty()) return;
  const std::size_t known = findings_.size();
  note_damage(rest->found().damage, lost_.size());
  options_.tell("warning: " + disk_->name() + ": " + findings_.substr(known) +
                "examine it with: annulus inspect log " + disk_->name());
}

void AcceptorLog::note_damage(const std::vector<DamagedBlocks>& damage, std::uint64_t missing) {
  std::uint64_t damaged = 0;
  for (const DamagedBlocks& lost : damage) {
    damaged += lost.below - lost.from;
    findings_ += "log blocks " + std::to_string(lost.from) + " to " +
                 std::to_string(lost.below - 1) + " are damaged (" + to_string(lost.state) + "); ";
  }
  if (damaged != 0) {
    findings_ += std::to_string(missing) +
                 " decided instances were lost and will be fetched from the other acceptors; ";
  }
  counters_[LogCounter::kDamagedBlocks].add(damaged);
  counters_[LogCounter::kMissingInstances].add(missing);
}

/// Whether somebody reads in order there: the record follows what was read, or one that follows it
/// is wanted as well.
bool AcceptorLog::worth_reading_ahead(const RecordPlace& place) const {
  const auto before = [&](const Stretch& each) {
    return each.blocks != 0 && each.block <= place.block && place.block <= each.block + each.blocks;
  };
  const auto behind = [&](const LogRead& each) {
    const RecordPlace other = place_of(each);
    return other.blocks != 0 && other.block > place.block &&
           other.block < place.block + read_bytes_ / kBlockBytes;
  };
  return is_short() || std::ranges::any_of(stretches_, before) ||
         std::ranges::any_of(wanted_, behind);
}

/// Fetches the stretches that are wanted. Only those give way in which nothing is: else, with more
/// wanted than fits, each would be given up for the next before anybody had read from it.
void AcceptorLog::start_reads() {
  std::array<bool, kReadsMax> needed{};
  for (const LogRead& wanted : wanted_) {
    const RecordPlace place = place_of(wanted);
    for (std::size_t i = 0; i < needed.size(); ++i) needed[i] |= stretches_[i].holds(place);
  }
  for (const LogRead& wanted : wanted_) {
    const RecordPlace place = place_of(wanted);
    if (place.blocks == 0 || place.block + place.blocks > durable_block_) continue;
    if (std::any_of(stretches_.begin(), stretches_.end(),
                    [&](const Stretch& each) { return each.holds(place); })) {
      continue;
    }
    Stretch* oldest = nullptr;
    for (std::size_t i = 0; i < needed.size(); ++i) {
      Stretch& each = stretches_[i];
      if (each.reading || needed[i]) continue;
      if (oldest == nullptr || each.used < oldest->used) oldest = &each;
    }
    if (oldest == nullptr) return;
    const std::uint64_t blocks =
        worth_reading_ahead(place)
            ? std::min<std::uint64_t>(read_bytes_ / kBlockBytes, durable_block_ - place.block)
            : place.blocks;
    *oldest = {place.block, static_cast<std::uint32_t>(blocks), true, ++read_turn_};
    counters_[LogCounter::kDiskReads].add();
    const auto index = static_cast<std::uint32_t>(oldest - stretches_.data());
    ring_.start({.write = false,
                 .token = kReadToken + index,
                 .data = stretch_memory(index),
                 .bytes = oldest->blocks * kBlockBytes},
                place.block);
  }
}

bool AcceptorLog::next_read(LogValue& value) {
  if (!lost_.empty()) {
    value = {.wanted = {.instance = lost_.back()}};
    lost_.pop_back();
    return true;
  }
  for (std::size_t i = 0; i < wanted_.size(); ++i) {
    const LogRead wanted = wanted_[i];
    const RecordPlace place = place_of(wanted);
    if (place.blocks == 0 && knows(wanted.instance)) {  // found damaged meanwhile
      value = {.wanted = wanted};
      wanted_.erase(wanted_.begin() + static_cast<std::ptrdiff_t>(i));
      return true;
    }
    for (Stretch& stretch : stretches_) {
      if (stretch.reading || !stretch.holds(place)) continue;
      stretch.used = ++read_turn_;
      if (!decode(wanted, stretch, place, value)) return false;
      wanted_.erase(wanted_.begin() + static_cast<std::ptrdiff_t>(i));
      return true;
    }
  }
  return false;
}

/// False if there is no memory for the value now.
bool AcceptorLog::decode(const LogRead& wanted, const Stretch& stretch, const RecordPlace& place,
                         LogValue& value) {
  const auto index = static_cast<std::uint64_t>(&stretch - stretches_.data());
  const std::byte* blocks = stretch_memory(index) + (place.block - stretch.block) * kBlockBytes;
  bool whole = true;
  for (std::uint32_t i = 0; i < place.blocks; ++i) {
    whole = whole && check_block({blocks + std::size_t{i} * kBlockBytes, kBlockBytes},
                                 BlockKind::kLog, identity_, place.block + i) == BlockState::kValid;
  }
  const std::span<const std::byte> span{blocks, std::size_t{place.blocks} * kBlockBytes};
  LogRecord record;
  whole = whole && read_record(span, place.offset, record, {}) &&
          record.instance == raw(wanted.instance) && record.value.bytes <= values_.capacity();
  value = {.wanted = wanted};
  if (!whole) {
    counters_[LogCounter::kReadsDamaged].add();
    index_.lose(wanted.instance, place.block);
    return true;
  }
  if (record.value.bytes != 0) {
    dataplane::Slice bytes = values_.allocate();
    if (!bytes) return false;
    bytes.truncate(record.value.bytes);
    CHECK(read_record(span, place.offset, record, {bytes.mutable_data(), bytes.size()}));
    value.bytes = std::move(bytes);
  }
  value.ballot = consensus::Ballot{record.ballot.get()};
  value.value = from_wire(record.value);
  counters_[LogCounter::kValuesRead].add();
  return true;
}

}  // namespace annulus::recovery
