#include "statemachine/storage/engine_state.h"

#include <algorithm>
#include <cstring>
#include <string>
#include <utility>

#include "dataplane/hash.h"
#include "statemachine/storage/records.h"

namespace annulus::statemachine {
namespace {

constexpr std::size_t kSavedBytesPerStep = 256U << 10U;

/// The stream begins with this. With kHasUpgrades, a u32le count and so many
/// VersionHistory::Upgrade follow; otherwise all versions are 1. With kHasTagRules, a u32le size
/// and an encoded TagRuleSet follow. With kHasFence, a SavedFence and the bytes that it counts
/// follow. With kHasSettings, a u32le count and so many SettingsPages follow. With kHasNames, a
/// SavedNames and its NameRecords follow. With kHasCredit, a SavedCredit and its two lists follow.
/// Then come the lists that it counts, in the same order, and the cached answers fill the rest,
/// each after its ClassId.
struct SavedRoot {
  static constexpr std::uint8_t kIsGiven = 1;
  static constexpr std::uint8_t kHasUpgrades = 2;
  static constexpr std::uint8_t kHasTagRules = 4;
  static constexpr std::uint8_t kHasFence = 8;
  static constexpr std::uint8_t kHasSettings = 16;
  static constexpr std::uint8_t kHasNames = 32;
  static constexpr std::uint8_t kHasCredit = 64;

  u64le partitions;
  u64le held_since;
  u64le ever_opened;
  std::uint8_t limits;  // LimitEntry
  std::uint8_t flags;
  u16le merges;
  u32le slabs;           // SavedSlab
  u32le sessions;        // SessionRecord
  u32le unordered;       // SavedName
  u32le piece_segments;  // each is a record of an image
};
struct SavedFence {
  TagRuleFence::Head head;
  u32le rule_bytes{};
  u32le carried_bytes{};
};
struct SavedNames {
  u64le founding;
  u32le count;
};
struct SavedCredit {
  u32le accounts;  // CreditAccount
  u32le waits;     // CreditWait
};
struct SavedSlab {
  u32le group;
  u32le bytes;
  u32le segments;
};
struct SavedName {
  u64le session;
  u64le sequence;
};

template <typename T>
std::span<const std::byte> wire_bytes(const T& value) {
  return std::as_bytes(std::span{&value, 1});
}

void put_bytes(std::vector<std::byte>& stream, std::span<const std::byte> bytes) {
  const std::size_t at = stream.size();
  stream.resize(at + bytes.size());
  if (!bytes.empty()) std::memcpy(&stream[at], bytes.data(), bytes.size());
}

class StreamParser {
 public:
  explicit StreamParser(std::span<const std::byte> stream) : rest_(stream) {}

  bool empty() const { return rest_.empty(); }
  /// Null if the stream ends too early.
  template <typename T>
  const T* peek() const {
    return rest_.size() < sizeof(T) ? nullptr : reinterpret_cast<const T*>(rest_.data());
  }
  /// Empty if the stream ends too early.
  std::span<const std::byte> take(std::size_t bytes) {
    if (bytes > rest_.size()) return {};
    return std::exchange(rest_, rest_.subspan(bytes)).first(bytes);
  }
  /// Calls `accept` for each of `count` values, until it returns false.
  template <typename T, typename Accept>
  bool take_each(std::uint32_t count, Accept&& accept) {
    for (std::uint32_t i = 0; i < count; ++i) {
      const T* const value = peek<T>();
      if (value == nullptr || !accept(*value)) return false;
      take(sizeof(T));
    }
    return true;
  }

 private:
  std::span<const std::byte> rest_;
};

bool parse_upgrades(StreamParser& in, const SavedRoot& root, VersionHistory& versions) {
  if ((root.flags & SavedRoot::kHasUpgrades) == 0) return true;
  const auto* const count = in.peek<u32le>();
  if (count == nullptr) return false;
  in.take(sizeof *count);
  return in.take_each<VersionHistory::Upgrade>(
      *count, [&versions](const VersionHistory::Upgrade& each) { return versions.add(each); });
}

bool parse_tag_rules(StreamParser& in, const SavedRoot& root, TagRuleSet& rules) {
  if ((root.flags & SavedRoot::kHasTagRules) == 0) return true;
  const auto* const bytes = in.peek<u32le>();
  if (bytes == nullptr) return false;
  in.take(sizeof *bytes);
  rules = TagRuleSet::decode(in.take(*bytes)).value_or(TagRuleSet{});
  return rules.version != 0;
}

void put_fence(std::vector<std::byte>& stream, const TagRuleFence& fence) {
  put_bytes(stream,
            wire_bytes(SavedFence{fence.head, static_cast<std::uint32_t>(fence.rules.size()),
                                  static_cast<std::uint32_t>(fence.carried.size())}));
  put_bytes(stream, fence.rules);
  put_bytes(stream, fence.carried);
}

bool parse_fence(StreamParser& in, const SavedRoot& root, TagRuleFence& fence) {
  if ((root.flags & SavedRoot::kHasFence) == 0) return true;
  const auto* const saved = in.peek<SavedFence>();
  if (saved == nullptr) return false;
  in.take(sizeof *saved);
  fence.head = saved->head;
  put_bytes(fence.rules, in.take(saved->rule_bytes));
  put_bytes(fence.carried, in.take(saved->carried_bytes));
  return fence.is_up() && fence.rules.size() == saved->rule_bytes &&
         fence.carried.size() == saved->carried_bytes;
}

void put_settings(std::vector<std::byte>& stream, std::span<const SettingsPage> pages) {
  put_bytes(stream, wire_bytes(u32le{static_cast<std::uint32_t>(pages.size())}));
  put_bytes(stream, std::as_bytes(pages));
}

bool parse_settings(StreamParser& in, const SavedRoot& root, EnforcedSettings& settings) {
  if ((root.flags & SavedRoot::kHasSettings) == 0) return true;
  const auto* const count = in.peek<u32le>();
  if (count == nullptr) return false;
  in.take(sizeof *count);
  return in.take_each<SettingsPage>(
      *count, [&settings](const SettingsPage& page) { return settings.restore(page); });
}

void put_names(std::vector<std::byte>& stream, const SessionNames& names) {
  const auto count = static_cast<std::uint32_t>(names.records().size());
  put_bytes(stream, wire_bytes(SavedNames{names.founding, count}));
  put_bytes(stream, std::as_bytes(names.records()));
}

bool parse_names(StreamParser& in, const SavedRoot& root, SessionNames& names) {
  if ((root.flags & SavedRoot::kHasNames) == 0) return true;
  const auto* const saved = in.peek<SavedNames>();
  if (saved == nullptr) return false;
  in.take(sizeof *saved);
  names.founding = saved->founding;
  return in.take_each<NameRecord>(saved->count,
                                  [&names](const NameRecord& each) { return names.restore(each); });
}

void put_credit(std::vector<std::byte>& stream, const SharedCredit& credit) {
  put_bytes(stream, wire_bytes(SavedCredit{static_cast<std::uint32_t>(credit.accounts().size()),
                                           static_cast<std::uint32_t>(credit.waits().size())}));
  put_bytes(stream, std::as_bytes(credit.accounts()));
  put_bytes(stream, std::as_bytes(credit.waits()));
}

bool parse_credit(StreamParser& in, const SavedRoot& root, SharedCredit& credit) {
  if ((root.flags & SavedRoot::kHasCredit) == 0) return true;
  const auto* const saved = in.peek<SavedCredit>();
  if (saved == nullptr) return false;
  in.take(sizeof *saved);
  const auto restore = [&credit](const auto& each) { return credit.restore(each); };
  return in.take_each<CreditAccount>(saved->accounts, restore) &&
         in.take_each<CreditWait>(saved->waits, restore);
}

bool parse_sessions(StreamParser& in, const SavedRoot& root, SessionDirectory& sessions) {
  const auto slab = [&](const SavedSlab& saved) {
    return sessions.memory().restore_segments({saved.group, saved.bytes}, saved.segments);
  };
  const auto record = [&](const SessionRecord& saved) { return sessions.restore(saved); };
  const auto name = [&](const SavedName& saved) {
    return sessions.restore_executed({saved.session, saved.sequence});
  };
  if (!in.take_each<SavedSlab>(root.slabs, slab) ||
      !in.take_each<SessionRecord>(root.sessions, record) ||
      !in.take_each<SavedName>(root.unordered, name)) {
    return false;
  }
  for (std::uint32_t i = 0; i < root.piece_segments; ++i) {
    const auto* const head = in.peek<RecordHead>();
    if (head == nullptr) return false;
    // Format 5 also allows a segment without a record's head.
    const auto* const bare = head->bytes == kSegmentMagic ? in.peek<SegmentHeader>() : nullptr;
    const std::span<const std::byte> taken =
        in.take(bare != nullptr ? bare->used_bytes.get() : head->size());
    if (taken.empty() || !sessions.restore_pieces(bare != nullptr ? taken : head->payload())) {
      return false;
    }
  }
  return sessions.long_commands().complete();
}

bool parse_answers(StreamParser& in, AnswerCache& answers) {
  while (!in.empty()) {
    const auto* const saved_class = in.peek<u32le>();
    if (saved_class == nullptr) return false;
    in.take(sizeof *saved_class);
    const auto* const answer = in.peek<CachedAnswer>();
    if (answer == nullptr || answer->bytes > kLongReplyBytesMax ||
        in.take(answer->size()).empty()) {
      return false;
    }
    // A later version of a service may have fewer classes.
    const ClassId id{saved_class->get()};
    answers.keep(answers.has_class(id) ? id : kSequencerClass, *answer, answer->reply().data());
  }
  return true;
}

}  // namespace

void EngineState::clear() {
  finish_save();
  sessions.clear();
  answers.clear();
  held = {consensus::kAllPartitions};
  merges = 0;
  is_given = false;
  limits.clear();
  versions = {};
  tag_rules = {};
  fence = {};
  settings = {};
  credit = {};
}

std::uint64_t EngineState::hash(bool recompute) {
  ContentHash sum = answers.hash();
  for (const SessionRecord& record : sessions.records()) {
    if (record.id != 0) sum.add(dataplane::hash_bytes(wire_bytes(record)));
  }
  for (const auto& [session, sequence] : sessions.executed_unordered()) {
    sum.add(dataplane::hash_bytes(wire_bytes(SavedName{session, sequence})));
  }
  if (const auto names = sessions.names().records(); !names.empty()) {
    sum.add(dataplane::hash_bytes(std::as_bytes(names)));
  }
  for (const VersionHistory::Upgrade& upgrade : versions.upgrades()) {
    sum.add(dataplane::hash_bytes(wire_bytes(upgrade)));
  }
  if (tag_rules.version != 0) sum.add(dataplane::hash_bytes(tag_rules.encode()));
  if (fence.is_up()) {
    sum.add(dataplane::hash_bytes(fence.rules, dataplane::hash_bytes(wire_bytes(fence.head))));
    sum.add(dataplane::hash_bytes(fence.carried));
  }
  if (settings.is_in_use()) sum.add(dataplane::hash_bytes(std::as_bytes(settings.pages())));
  if (!credit.accounts().empty()) {
    sum.add(dataplane::hash_bytes(std::as_bytes(credit.waits()),
                                  dataplane::hash_bytes(std::as_bytes(credit.accounts()))));
  }
  const SegmentStore& pieces = sessions.piece_segments();
  if (!recompute) sum += sessions.long_commands().hash();
  for (std::uint32_t i = 0; recompute && i < pieces.id_end(); ++i) {
    if (pieces.live(SegmentId{i})) sum += sessions.long_commands().hash_of(pieces.at(SegmentId{i}));
  }
  const std::array<u64le, 5> root{raw(held.partitions), raw(held.since), sessions.ever_opened(),
                                  static_cast<std::uint64_t>(sum.sum),
                                  static_cast<std::uint64_t>(sum.sum >> 64U)};
  return dataplane::hash_bytes(std::as_bytes(std::span{limits}),
                               dataplane::hash_bytes(wire_bytes(root)));
}

void EngineState::begin_save(std::vector<std::byte>& stream) {
  CHECK(!is_saving());
  saved_ = &stream;
  SegmentStore& pieces = sessions.piece_segments();
  const auto& slabs = sessions.memory().slabs();
  const auto& unordered = sessions.executed_unordered();
  const std::span<const VersionHistory::Upgrade> upgrades = versions.upgrades();
  const bool has_fence = fence.is_up();
  const bool has_names = sessions.names().founding != 0 || !sessions.names().records().empty();
  const auto flags = static_cast<std::uint8_t>(
      (is_given ? SavedRoot::kIsGiven : 0) | (has_names ? SavedRoot::kHasNames : 0) |
      (tag_rules.version == 0 ? 0 : SavedRoot::kHasTagRules) |
      (settings.is_in_use() ? SavedRoot::kHasSettings : 0) |
      (credit.accounts().empty() ? 0 : SavedRoot::kHasCredit) |
      (has_fence ? SavedRoot::kHasFence : 0) | (upgrades.empty() ? 0 : SavedRoot::kHasUpgrades));
  stream.clear();
  put_bytes(stream, wire_bytes(SavedRoot{.partitions = raw(held.partitions),
                                         .held_since = raw(held.since),
                                         .ever_opened = sessions.ever_opened(),
                                         .limits = static_cast<std::uint8_t>(limits.size()),
                                         .flags = flags,
                                         .merges = merges,
                                         .slabs = static_cast<std::uint32_t>(slabs.size()),
                                         .sessions = sessions.count(),
                                         .unordered = static_cast<std::uint32_t>(unordered.size()),
                                         .piece_segments = pieces.count()}));
  if (!upgrades.empty()) {
    put_bytes(stream, wire_bytes(u32le{static_cast<std::uint32_t>(upgrades.size())}));
    put_bytes(stream, std::as_bytes(upgrades));
  }
  if (tag_rules.version != 0) {
    const std::vector<std::byte> encoded = tag_rules.encode();
    put_bytes(stream, wire_bytes(u32le{static_cast<std::uint32_t>(encoded.size())}));
    put_bytes(stream, encoded);
  }
  if (has_fence) put_fence(stream, fence);
  if (settings.is_in_use()) put_settings(stream, settings.pages());
  if (has_names) put_names(stream, sessions.names());
  if (!credit.accounts().empty()) put_credit(stream, credit);
  put_bytes(stream, std::as_bytes(std::span{limits}));
  for (const auto& [kind, slab] : slabs) {
    put_bytes(stream, wire_bytes(SavedSlab{kind.group, kind.bytes, slab.segments}));
  }
  sessions.freeze();
  std::vector<std::byte> names;
  for (const auto& [session, sequence] : unordered) {
    put_bytes(names, wire_bytes(SavedName{session, sequence}));
  }
  answers.for_each_in(kSequencerClass, [this](const CachedAnswer& answer) {
    put_bytes(saved_answers_, wire_bytes(u32le{raw(kSequencerClass)}));
    put_bytes(saved_answers_, {wire_bytes(answer).data(), answer.size()});
  });
  std::size_t rest =
      sessions.count() * sizeof(SessionRecord) + names.size() + saved_answers_.size();
  std::vector<SegmentId> segments;
  for (std::uint32_t i = 0; i < pieces.id_end(); ++i) {
    if (!pieces.live(SegmentId{i})) continue;
    segments.push_back(SegmentId{i});
    rest += sizeof(RecordHead) + pieces.bytes(SegmentId{i}).size();
  }
  saved_pieces_.begin(std::move(names), &pieces, std::move(segments));
  // A stream that grew would be copied whole.
  stream.reserve(stream.size() + rest);
}

void EngineState::continue_save(std::size_t bytes_max) {
  std::vector<std::byte>& stream = *saved_;
  std::size_t walked = 0;
  for (SessionRecord record; sessions.next_frozen(record);) {
    if (record.id != 0) put_bytes(stream, wire_bytes(record));
    walked += sizeof record;
    if (walked >= std::min(bytes_max, kSavedBytesPerStep)) return;
  }
  if (saved_pieces_.progress() == ImageCopy::Progress::kCopying) {
    const std::size_t at = stream.size();
    stream.resize(std::min(at + kSavedBytesPerStep, stream.capacity()));
    stream.resize(at + saved_pieces_.read(std::span{stream}.subspan(at), false));
    return;
  }
  put_bytes(stream, std::exchange(saved_answers_, {}));
  saved_ = nullptr;
}

void EngineState::finish_save() {
  while (is_saving()) continue_save(kSavedBytesPerStep);
}

std::vector<std::byte> EngineState::save() {
  finish_save();
  std::vector<std::byte> stream;
  begin_save(stream);
  finish_save();
  return stream;
}

Status EngineState::load(std::span<const std::byte> saved) {
  if (parse(saved)) return {};
  return Error{
      "the sessions are damaged, or need more than 'sessions' and 'session_memory_mb' allow"};
}

bool EngineState::parse(std::span<const std::byte> stream) {
  StreamParser in(stream);
  const auto* const root = in.peek<SavedRoot>();
  if (root == nullptr || root->limits > kLimitEntriesMax) return false;
  in.take(sizeof *root);
  held = {consensus::PartitionMask{root->partitions.get()},
          consensus::Instance{root->held_since.get()}};
  if (held.partitions != consensus::kAllPartitions && !is_run(held.partitions)) return false;
  merges = root->merges;
  is_given = (root->flags & SavedRoot::kIsGiven) != 0;
  sessions.clear(root->ever_opened);
  const auto limit = [this](const LimitEntry& entry) {
    limits.push_back(entry);
    return true;
  };
  return parse_upgrades(in, *root, versions) && parse_tag_rules(in, *root, tag_rules) &&
         parse_fence(in, *root, fence) && parse_settings(in, *root, settings) &&
         parse_names(in, *root, sessions.names()) && parse_credit(in, *root, credit) &&
         in.take_each<LimitEntry>(root->limits, limit) && parse_sessions(in, *root, sessions) &&
         parse_answers(in, answers);
}

consensus::Versions EngineState::versions_in(std::span<const std::byte> saved) {
  return history_in(saved).active();
}

VersionHistory EngineState::history_in(std::span<const std::byte> saved) {
  StreamParser in(saved);
  VersionHistory history;
  if (const auto* const root = in.peek<SavedRoot>()) {
    in.take(sizeof *root);
    parse_upgrades(in, *root, history);
  }
  return history;
}

TagRuleSet EngineState::tag_rules_in(std::span<const std::byte> saved) {
  StreamParser in(saved);
  VersionHistory history;
  TagRuleSet rules;
  if (const auto* const root = in.peek<SavedRoot>()) {
    in.take(sizeof *root);
    if (parse_upgrades(in, *root, history)) parse_tag_rules(in, *root, rules);
  }
  return rules;
}

void EngineState::forget_merges(std::span<std::byte> saved) {
  if (saved.size() >= sizeof(SavedRoot)) reinterpret_cast<SavedRoot*>(saved.data())->merges = 0;
}

consensus::PartitionMask EngineState::partitions_in(std::span<const std::byte> saved) {
  const auto* const root = StreamParser(saved).peek<SavedRoot>();
  return root == nullptr ? consensus::kAllPartitions
                         : consensus::PartitionMask{root->partitions.get()};
}

}  // namespace annulus::statemachine
