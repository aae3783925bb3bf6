// The names of sessions, and the commands that concern them. A name outlives its sessions, and
// remembers the caller's number of the last write that they have executed. SessionDirectory owns
// the names. See docs/internals/named-sessions.md.
#pragma once

#include <algorithm>
#include <array>
#include <cstdint>
#include <span>
#include <string_view>
#include <vector>

#include "statemachine/batch.h"

namespace annulus::statemachine {

/// The write has lacked memory and does not count, and its named session has stopped. The client
/// reports it as kNoSpace. A write that a replica answers with kNoSpace itself has counted.
constexpr CommandStatus kNameStopped{91};

/// The body of SystemCommand::kOpenNamedSession. The name follows. The reply is a NamedSession, and
/// a repetition of the request gets the same one. With kTryAgain, `holder` was wrong, and the reply
/// is the right one. With kNoSpace, the cluster has kSessionNamesMax other names.
struct OpenNamedSession {
  OpenSession session;
  /// The request is void unless this is the name's NameRecord::holder. So a late copy of the
  /// request of a dead client cannot shut its successor out.
  u64le holder;
};
struct NamedSession {
  u64le id;
  u64le last_executed;
};
/// The body of SystemCommand::kNumberWrites, which has a sequence in its session as a write does.
/// The next write has the caller's number `first`, and the later ones count on from that.
struct NumberWrites {
  SystemHead head;
  u64le first;
};

/// Copies of the state hold it as it is.
struct NameRecord {
  /// No session has this id, so no earlier holder can claim to be the last one.
  static constexpr std::uint64_t kNobody = 1;
  static constexpr std::uint64_t kNoSequence = ~std::uint64_t{0};

  u64le holder{};  // The last session that has opened it, which may have ended. 0 in a free place.
  /// The holder's write with this sequence has `first_number`. It is kNoSequence once the holder
  /// has ended, or has stopped at the memory limit.
  u64le first_sequence{};
  u64le first_number{};
  u64le number_before{};  // of the last write before that one
  std::uint8_t bytes = 0;
  std::array<char, kSessionNameBytesMax> text{};

  /// The number of the last write below this sequence of the holder.
  std::uint64_t number_below(std::uint64_t sequence) const {
    return sequence > first_sequence ? first_number + (sequence - 1 - first_sequence)
                                     : number_before.get();
  }
};
static_assert(sizeof(NameRecord) == 160);

/// Consecutive writes of a named session, with the numbers that they had when they were admitted.
struct NamedRun {
  std::uint64_t session = 0;
  std::uint64_t first = 0;  // a sequence
  std::uint64_t first_number = 0;
  std::uint64_t number_before = 0;  // of the last write before the run
};

/// A name has a place from 1 on, by which its session refers to it.
class SessionNames {
 public:
  /// Returns the place of the name, or else the lowest free place, or 0 if there is none.
  std::uint16_t place_for(std::string_view name) const {
    auto found = std::ranges::find(records_, name, [](const NameRecord& each) {
      return std::string_view(each.text.data(), each.bytes);
    });
    if (found == records_.end()) found = std::ranges::find(records_, 0, &NameRecord::bytes);
    const auto index = static_cast<std::size_t>(found - records_.begin());
    return static_cast<std::uint16_t>(index < kSessionNamesMax ? index + 1 : 0);
  }
  std::uint64_t holder_at(std::uint16_t place) const {
    return place <= records_.size() ? records_[place - 1U].holder.get() : 0;
  }
  /// Gives the name to a new session. The earlier one has ended.
  void hold(std::uint16_t place, std::string_view name, std::uint64_t session) {
    if (place > records_.size()) records_.emplace_back();
    NameRecord& record = at(place);
    record = {session, 1, record.number_before + 1, record.number_before,
              static_cast<std::uint8_t>(name.size())};
    std::ranges::copy(name, record.text.begin());
  }
  NameRecord& at(std::uint16_t place) { return records_[place - 1U]; }
  std::span<NameRecord> records() { return records_; }
  std::span<const NameRecord> records() const { return records_; }

  /// Appends a saved record. Returns false for bad input.
  bool restore(const NameRecord& record) {
    if (records_.size() == kSessionNamesMax || record.bytes > kSessionNameBytesMax) return false;
    records_.push_back(record);
    return true;
  }

  /// The founding in whose order the holders have opened their names. It is no part of the state's
  /// hash, which a restore leaves as it is.
  std::uint64_t founding = 0;

 private:
  std::vector<NameRecord> records_;
};

}  // namespace annulus::statemachine
