#include "recovery/log/log_reader.h"

#include <algorithm>

namespace annulus::recovery {

using consensus::LogRead;
using consensus::LogValue;

namespace {

bool is_short(std::uint64_t log_blocks) { return log_blocks * kBlockBytes <= 16U << 20U; }

}  // namespace

LogReader::LogReader(const LogIdentity& identity, LogRing& ring, LogIndex& index,
                     dataplane::Counters<LogCounter>& counters, dataplane::BufferPool& values,
                     std::byte* memory, std::uint32_t read_bytes, std::unique_ptr<LogRest> rest)
    : identity_(identity),
      ring_(ring),
      index_(index),
      counters_(counters),
      values_(values),
      memory_(memory),
      read_bytes_(read_bytes),
      rest_(std::move(rest)) {
  wanted_.reserve(kWantedMax);
}

bool LogReader::request(const LogRead& wanted) {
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

std::int64_t LogReader::on_done(std::uint32_t token) {
  if (token >= kRestToken) return rest_->done(token - kRestToken);
  Stretch& stretch = stretches_[token - kReadToken];
  stretch.reading = false;
  return std::int64_t{stretch.blocks} * kBlockBytes;
}

std::unique_ptr<LogRest> LogReader::advance_rest(Instance trimmed_below) {
  if (rest_ == nullptr) return nullptr;
  const bool has_more = rest_->advance();
  counters_[LogCounter::kBlocksReadLater].set(rest_->blocks());
  if (has_more) return nullptr;
  for (Instance i = trimmed_below; i < rest_->below(); ++i) {
    if (index_.at(i).blocks == 0) lost_.push_back(i);
  }
  return std::move(rest_);
}

void LogReader::trim(Instance below) {
  if (rest_ != nullptr) rest_->trim(below);
  std::erase_if(wanted_, [&](const LogRead& each) { return each.instance < below; });
}

bool LogReader::busy() const {
  return (rest_ != nullptr && (!is_rest_delayed_ || rest_->is_reading())) || !wanted_.empty() ||
         std::ranges::any_of(stretches_, &Stretch::reading);
}

/// Whether a node reads in order there: the record follows one that was read, or precedes one that
/// is wanted.
bool LogReader::worth_reading_ahead(const RecordPlace& place) const {
  const auto before = [&](const Stretch& each) {
    return each.blocks != 0 && each.block <= place.block && place.block <= each.block + each.blocks;
  };
  const auto behind = [&](const LogRead& each) {
    const RecordPlace other = place_of(each);
    return other.blocks != 0 && other.block > place.block &&
           other.block < place.block + read_bytes_ / kBlockBytes;
  };
  return std::ranges::any_of(stretches_, before) || std::ranges::any_of(wanted_, behind);
}

/// A short log is read in about the time of an election. In a long one, a promise would wait behind
/// the reads, and an election that waits too long is started again. The replica's first answers
/// would wait too, so these go first unless somebody needs the log or its space.
void LogReader::start_rest(std::uint64_t log_blocks, bool promise_waits, Nanos now) {
  constexpr Nanos kFirstAnswersWithin = kSecond;
  is_rest_delayed_ = false;
  if (is_short(log_blocks)) return rest_->start(ring_, kRestToken, LogRest::kReadsMax, false);
  started_at_ = std::min(started_at_, now);
  const bool is_awaited =
      std::ranges::any_of(wanted_, [this](const LogRead& each) { return !knows(each.instance); });
  const bool is_due = is_awaited || 4 * log_blocks > 3 * ring_.shape().blocks ||
                      now - started_at_ >= kFirstAnswersWithin;
  is_rest_delayed_ = !is_due;
  rest_->start(ring_, kRestToken, is_due && !promise_waits ? 1 : 0, is_awaited);
}

void LogReader::start(std::uint64_t durable_block, std::uint64_t log_blocks, bool promise_waits,
                      Nanos now) {
  if (rest_ != nullptr) start_rest(log_blocks, promise_waits, now);
  // Only stretches without a wanted record are replaced. Otherwise, with more wanted than fits,
  // each would be replaced before anybody had read from it.
  std::array<bool, kReadsMax> needed{};
  for (const LogRead& wanted : wanted_) {
    const RecordPlace place = place_of(wanted);
    for (std::size_t i = 0; i < needed.size(); ++i) needed[i] |= stretches_[i].holds(place);
  }
  for (const LogRead& wanted : wanted_) {
    const RecordPlace place = place_of(wanted);
    if (place.blocks == 0 || place.block + place.blocks > durable_block) continue;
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
        is_short(log_blocks) || worth_reading_ahead(place)
            ? std::min<std::uint64_t>(read_bytes_ / kBlockBytes, durable_block - place.block)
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

bool LogReader::next(LogValue& value) {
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
bool LogReader::decode(const LogRead& wanted, const Stretch& stretch, const RecordPlace& place,
                       LogValue& value) {
  const auto index = static_cast<std::uint64_t>(&stretch - stretches_.data());
  const std::byte* blocks = stretch_memory(index) + (place.block - stretch.block) * kBlockBytes;
  const bool is_extent = reinterpret_cast<const BlockHeader*>(blocks)->version == kExtentFormat;
  bool whole = true;
  for (std::uint32_t i = 0; i < (is_extent ? 1 : place.blocks); ++i) {
    whole = whole && check_block({blocks + std::size_t{i} * kBlockBytes, kBlockBytes},
                                 BlockKind::kLog, identity_, place.block + i) == BlockState::kValid;
  }
  const std::span<const std::byte> span{blocks, std::size_t{place.blocks} * kBlockBytes};
  LogRecord record;
  whole = whole && read_record(span, place.offset, record, {}) &&
          record.instance == raw(wanted.instance) && record.value.bytes <= values_.capacity();
  dataplane::Slice bytes;
  if (whole && record.value.bytes != 0) {
    bytes = values_.allocate();
    if (!bytes) return false;
    bytes.truncate(record.value.bytes);
    whole = read_record(span, place.offset, record, {bytes.mutable_data(), bytes.size()});
  }
  value = {.wanted = wanted};
  if (!whole) {
    counters_[LogCounter::kReadsDamaged].add();
    index_.lose(wanted.instance, place.block);
    return true;
  }
  value.bytes = std::move(bytes);
  value.ballot = consensus::Ballot{record.ballot.get()};
  value.value = from_wire(record.value);
  counters_[LogCounter::kValuesRead].add();
  return true;
}

}  // namespace annulus::recovery
