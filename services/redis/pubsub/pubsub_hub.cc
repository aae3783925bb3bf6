#include "services/redis/pubsub/pubsub_hub.h"

#include <algorithm>
#include <array>

#include "dataplane/hash.h"
#include "services/kv/kv_glob.h"

namespace annulus::statemachine::kv::redis {
namespace {

constexpr std::string_view kHeadKey = "0";
constexpr char kMemberSection = '1';
constexpr char kSubscriptionSection = '2';
constexpr std::string_view kDroppedPrefix = "2x";
constexpr char kMessageSection = '3';
constexpr std::size_t kNameOffset = 4;  // in the key of a subscription
constexpr std::size_t kIdBytes = 8;
/// A reading ends before it exceeds these, but has at least one message.
constexpr std::size_t kReadingBytesMax = std::size_t{1} << 20U;
constexpr std::uint64_t kReadingMessagesMax = 8'192;
/// The notices for this many channels are about as long as a reading.
constexpr std::uint64_t kDroppedChannelsMax = 1'024;
constexpr std::uint32_t kLogBytesMaxAtLevel2 = 32U << 20U;

/// The channel of a keyspace event has a prefix before its key.
constexpr std::size_t kOutputChannelBytesMax = kChannelBytesMax + 16;
constexpr std::uint64_t kChannelItemBytes = kOutputChannelBytesMax + 2 * PubsubHub::kItemOverhead;

/// The notes of dropped channels take about as much memory as the log at most.
std::uint64_t dropped_channels_max(std::uint32_t log_bytes_max) {
  return std::min(log_bytes_max / kChannelItemBytes + 1, kDroppedChannelsMax);
}

struct OutputView {
  ChannelKind kind{};
  std::string_view channel;
  std::string_view payload;
};

/// Takes one output off the front of `rest`. Returns false if no valid one is there.
bool take_output(std::string_view& rest, OutputView& output) {
  HubOutput head;
  if (!take_wire(rest, head) || head.kind == ChannelKind::kPattern ||
      head.kind > ChannelKind::kShardChannel || head.channel_bytes > kOutputChannelBytesMax ||
      head.payload_bytes > kValueBytesMax ||
      head.channel_bytes + head.payload_bytes > rest.size()) {
    return false;
  }
  output = {head.kind, rest.substr(0, head.channel_bytes),
            rest.substr(head.channel_bytes, head.payload_bytes)};
  rest.remove_prefix(output.channel.size() + output.payload.size());
  return true;
}

std::string with_number(std::string key, std::uint64_t number, std::size_t bytes = kIdBytes) {
  while (bytes-- > 0) key += static_cast<char>(number >> (8 * bytes));
  return key;
}

std::uint64_t id_at_end(std::string_view key) {
  std::uint64_t id = 0;
  for (const char c : key.substr(key.size() - kIdBytes))
    id = id << 8U | static_cast<std::uint8_t>(c);
  return id;
}

std::string member_key(std::uint64_t id) { return with_number({kMemberSection}, id); }
std::string kind_prefix(ChannelKind kind) {
  return {kSubscriptionSection, static_cast<char>(kind)};
}
std::string name_prefix(ChannelKind kind, std::string_view name) {
  return with_number(kind_prefix(kind), name.size(), 2).append(name);
}

std::uint64_t member_bit(std::uint64_t id) { return std::uint64_t{1} << (id % 64); }

template <typename Wire>
Wire stored_as(std::string_view value) {
  Wire wire{};
  CHECK(take_wire(value, wire));
  return wire;
}

/// The names have no braces, so their classes are the same whether keys are placed by tag or not.
std::array<std::string, kKeyClasses> find_hub_keys() {
  std::array<std::string, kKeyClasses> keys;
  for (std::uint32_t found = 0, number = 0; found < kKeyClasses; ++number) {
    const std::string name = "pubsub:" + std::to_string(number);
    std::string& key = keys[class_of(KvTable::hash_of(StoredKey(kInternalSpace, name).bytes()))];
    if (!key.empty()) continue;
    key = name;
    ++found;
  }
  return keys;
}

}  // namespace

std::string_view hub_key(std::uint8_t key_class) {
  static_assert(kKeyClasses == 256);
  static const std::array<std::string, kKeyClasses> kKeys = find_hub_keys();
  return kKeys[key_class];
}

PubsubHub::PubsubHub(Collection& items, std::uint64_t now_ms, Rules rules)
    : items_(items), now_ms_(now_ms), rules_(rules) {
  if (items_.empty()) return;
  std::string_view stored = items_.at(0).value;
  CHECK(take_wire(stored, head_));
  if (LogAccount account; take_wire(stored, account)) account_ = account;
  for (; 1 + members_ < items_.size(); ++members_) {
    const Item item = items_.at(1 + members_);
    if (item.key[0] != kMemberSection) break;
    if (stored_as<Member>(item.value).lease_end_ms <= now_ms_)
      lapsed_.push_back(id_at_end(item.key));
  }
}

std::optional<PubsubHub::Member> PubsubHub::find_member(std::uint64_t id) const {
  const auto value = items_.find(member_key(id));
  if (!value) return std::nullopt;
  return stored_as<Member>(*value);
}

template <typename Visit>
void PubsubHub::for_each_subscription(std::string_view prefix, const Visit& visit) const {
  const std::uint64_t end = rank_of_message(head_.log_first);
  for (std::uint64_t rank = items_.lower_bound(prefix); rank < end; ++rank) {
    const Item item = items_.at(rank);
    if (!item.key.starts_with(prefix)) break;
    const std::uint64_t member = id_at_end(item.key);
    if (std::ranges::binary_search(lapsed_, member)) continue;
    visit(Subscription{item.key.substr(kNameOffset, item.key.size() - kNameOffset - kIdBytes),
                       member, stored_as<u32le>(item.value)});
  }
}

std::uint64_t PubsubHub::rank_of_message(std::uint64_t number) const {
  return items_.size() - (head_.log_next - number);
}

PubsubHub::Receivers PubsubHub::receivers_of(ChannelKind kind, std::string_view channel) const {
  Receivers receivers;
  const auto count = [&](const Subscription& subscription) {
    receivers.clients += subscription.clients;
    receivers.members |= member_bit(subscription.member);
  };
  for_each_subscription(name_prefix(kind, channel), count);
  if (kind == ChannelKind::kChannel) {
    for_each_subscription(kind_prefix(ChannelKind::kPattern), [&](const Subscription& pattern) {
      if (matches_glob(pattern.name, channel, rules_)) count(pattern);
    });
  }
  return receivers;
}

std::uint64_t PubsubHub::publish(ChannelKind kind, std::string_view channel,
                                 std::string_view payload) {
  drop_lapsed_members();
  const Receivers receivers = receivers_of(kind, channel);
  if (receivers.clients == 0) return 0;
  append({receivers.members, kind, static_cast<std::uint16_t>(channel.size())}, channel, payload);
  trim_log_and_store_head();
  return receivers.clients;
}

void PubsubHub::deliver(std::string_view outputs, std::uint32_t log_bytes_max) {
  delivery_bytes_max_ = log_bytes_max;
  drop_lapsed_members();
  const std::uint64_t first = head_.log_next;
  std::optional<Receivers> receivers;
  for (OutputView output, last; take_output(outputs, output); last = output) {
    // Events often come in long runs for one channel.
    if (!receivers || output.kind != last.kind || output.channel != last.channel) {
      receivers = receivers_of(output.kind, output.channel);
    }
    if (receivers->clients == 0) continue;
    append({receivers->members, output.kind, static_cast<std::uint16_t>(output.channel.size())},
           output.channel, output.payload);
    if (head_.log_bytes > log_bytes_max) trim_log_and_store_head();
  }
  if (head_.log_next != first) trim_log_and_store_head();
}

/// The terms are the log, the notes of dropped channels, and the last message without its payload.
std::uint64_t PubsubHub::deliveries_growth(std::uint32_t log_bytes_max) {
  return log_bytes_max + dropped_channels_max(log_bytes_max) * kChannelItemBytes +
         kChannelItemBytes;
}

std::optional<std::uint64_t> PubsubHub::delivery_growth(std::string_view outputs,
                                                        std::uint32_t log_bytes_max) {
  std::uint64_t sum = 0;
  std::size_t longest = 0;
  for (OutputView output; !outputs.empty();) {
    if (!take_output(outputs, output)) return std::nullopt;
    sum += output.channel.size() + output.payload.size() + 2 * kItemOverhead;
    longest = std::max(longest, output.payload.size());
  }
  return std::min(sum, deliveries_growth(log_bytes_max) + longest);
}

/// The caller stores the head.
void PubsubHub::append(const HubMessage& message, std::string_view channel,
                       std::string_view payload) {
  const std::string value = std::string(wire_text(message)).append(channel).append(payload);
  const auto bytes = static_cast<std::uint32_t>(value.size() + kItemOverhead);
  std::string key = with_number({kMessageSection}, head_.log_next);
  add_account();
  if (account_) {
    key = with_number(std::move(key), account_->offset_next);
    account_->offset_next = account_->offset_next + bytes;
    account_->longest_message = std::max(account_->longest_message.get(), bytes);
  }
  items_.insert(items_.size(), {key, value});
  head_.log_next = head_.log_next + 1;
  head_.log_bytes = head_.log_bytes + bytes;
}

bool PubsubHub::renew(const HubRequest& request) {
  // A member that is late has lost nothing as long as nobody has dropped it.
  std::optional<Member> member = find_member(request.member);
  std::erase(lapsed_, request.member.get());
  if (!member &&
      (request.action != HubAction::kJoin || members_ - lapsed_.size() >= kHubMembersMax)) {
    return false;
  }
  drop_lapsed_members();
  if (!member) {
    member = Member{.cursor = head_.log_next};
    if (items_.empty()) items_.put(kHeadKey, wire_text(head_));
    ++members_;
    add_account();
  }
  member->lease_end_ms = now_ms_ + kHubLeaseMs;
  member->cursor = std::clamp(request.cursor.get(), member->cursor.get(), head_.log_next.get());
  items_.put(member_key(request.member), wire_text(*member));
  head_.log_bytes_max =
      std::min(request.log_bytes_max.get(),
               rules_.accounts_for_messages() ? kHubLogBytesMax : kLogBytesMaxAtLevel2);
  trim_log_and_store_head();
  return true;
}

void PubsubHub::set_clients(std::uint64_t member, const HubSubscription& subscription,
                            std::string_view name, bool may_add) {
  const std::string key = with_number(name_prefix(subscription.kind, name), member);
  const bool existed = items_.search(key).found;
  const bool exists = subscription.clients != 0 && (existed || may_add);
  if (exists) {
    items_.put(key, wire_text(subscription.clients));
  } else {
    items_.remove(key);
  }
  if (exists == existed) return;
  Member record = *find_member(member);
  record.subscriptions = exists ? record.subscriptions + 1 : record.subscriptions - 1;
  items_.put(member_key(member), wire_text(record));
}

void PubsubHub::leave(std::uint64_t member) {
  drop_lapsed_members();
  if (find_member(member)) drop_member(member);
}

void PubsubHub::add_account() {
  if (!rules_.accounts_for_messages() || account_) return;
  account_ = LogAccount{.recorded_first = head_.log_first};
}

void PubsubHub::drop_lapsed_members() {
  for (const std::uint64_t id : lapsed_) drop_member(id);
  lapsed_.clear();
}

void PubsubHub::drop_member(std::uint64_t id) {
  if (--members_ == 0) {
    head_ = {};
    account_.reset();
    return items_.erase(0, items_.size());
  }
  std::uint64_t left = find_member(id)->subscriptions;
  items_.remove(member_key(id));
  for (std::uint64_t rank = 1 + members_; left != 0;) {
    if (id_at_end(items_.at(rank).key) == id) {
      items_.erase(rank);
      --left;
    } else {
      ++rank;
    }
  }
  trim_log_and_store_head();
}

/// Drops the messages that all members have read, and then the oldest ones while there are too
/// many. The longest message does not count, because it alone may exceed the limit.
void PubsubHub::trim_log_and_store_head() {
  std::uint64_t unread_first = head_.log_next;
  for (std::uint32_t i = 0; i < members_; ++i) {
    unread_first = std::min(unread_first, stored_as<Member>(items_.at(1 + i).value).cursor.get());
  }
  const std::uint64_t bytes_max = std::min(
      head_.log_bytes_max + (account_ ? account_->longest_message.get() : 0), delivery_bytes_max_);
  std::uint64_t first = head_.log_first;
  for (; first < unread_first || (head_.log_bytes > bytes_max && first + 1 < head_.log_next);
       ++first) {
    const std::string_view message = items_.at(rank_of_message(first)).value;
    head_.log_bytes = head_.log_bytes - message.size() - kItemOverhead;
    if (account_ && first >= unread_first) record_dropped(first, message);
  }
  items_.erase(rank_of_message(head_.log_first), first - head_.log_first);
  head_.log_first = first;
  std::string stored(wire_text(head_));
  if (account_) {
    if (account_->recorded_next != 0 && unread_first >= account_->recorded_next) forget_dropped();
    if (first == head_.log_next) account_->longest_message = 0;
    stored.append(wire_text(*account_));
  }
  items_.replace(0, {kHeadKey, stored});
}

/// Notes the channel of an unread message, so that only its subscribers are disconnected. The note
/// weighs less than the message.
void PubsubHub::record_dropped(std::uint64_t number, std::string_view message) {
  HubMessage head{};
  CHECK(take_wire(message, head));
  const std::string key = std::string(kDroppedPrefix)
                              .append(1, static_cast<char>(head.kind))
                              .append(message.substr(0, head.channel_bytes));
  const std::uint64_t channels =
      rank_of_message(head_.log_first) - items_.lower_bound(kDroppedPrefix);
  if (channels >= dropped_channels_max(delivery_bytes_max_) && !items_.search(key).found) {
    forget_dropped();
    account_->recorded_first = number;
  }
  items_.put(key, wire_text(u64le{number}));
  account_->recorded_next = number + 1;
}

void PubsubHub::forget_dropped() {
  const std::uint64_t first = items_.lower_bound(kDroppedPrefix);
  items_.erase(first, rank_of_message(head_.log_first) - first);
  account_->recorded_first = account_->recorded_next;
  account_->recorded_next = 0;
}

std::optional<std::string> PubsubHub::read(std::uint64_t member, std::uint64_t cursor) const {
  const std::uint64_t known_first = account_ ? account_->recorded_first : head_.log_first;
  if (!find_member(member) || cursor < known_first || cursor > head_.log_next) return std::nullopt;
  if (cursor < head_.log_first) return read_dropped(cursor);
  std::string reading(sizeof(HubReading), '\0');
  const std::uint64_t end = std::min(head_.log_next.get(), cursor + kReadingMessagesMax);
  for (; cursor < end; ++cursor) {
    const std::string_view value = items_.at(rank_of_message(cursor)).value;
    if ((stored_as<HubMessage>(value).members & member_bit(member)) == 0) continue;
    const std::size_t bytes = reading.size() + sizeof(HubRecord) + value.size();
    if (reading.size() > sizeof(HubReading) && bytes > kReadingBytesMax) break;
    reading.append(wire_text(HubRecord{cursor, static_cast<std::uint32_t>(value.size())}));
    reading.append(value);
  }
  reading.replace(0, sizeof(HubReading), wire_text(HubReading{cursor, head_.log_next}));
  return reading;
}

/// Returns a notice for each channel of which a message from `cursor` on was dropped.
std::string PubsubHub::read_dropped(std::uint64_t cursor) const {
  std::string reading(wire_text(HubReading{head_.log_first, head_.log_next}));
  const std::uint64_t end = rank_of_message(head_.log_first);
  for (std::uint64_t rank = items_.lower_bound(kDroppedPrefix); rank < end; ++rank) {
    const Item item = items_.at(rank);
    if (stored_as<u64le>(item.value) < cursor) continue;
    const auto kind = static_cast<ChannelKind>(item.key[kDroppedPrefix.size()]);
    const std::string_view channel = item.key.substr(kDroppedPrefix.size() + 1);
    const HubMessage notice{0, kind, kMissedChannelMark};
    const HubRecord record{cursor, static_cast<std::uint32_t>(sizeof notice + channel.size())};
    reading.append(wire_text(record)).append(wire_text(notice)).append(channel);
  }
  return reading;
}

HubBacklog PubsubHub::backlog() const {
  std::uint64_t unread_first = head_.log_next;
  for (std::uint32_t i = 0; i < members_; ++i) {
    const auto member = stored_as<Member>(items_.at(1 + i).value);
    const std::uint64_t renewed_at_ms = member.lease_end_ms - kHubLeaseMs;
    if (now_ms_ < renewed_at_ms + kHubPatienceMs) {
      unread_first = std::min(unread_first, member.cursor.get());
    }
  }
  return {bytes_from(unread_first), static_cast<std::uint32_t>(members_ - lapsed_.size())};
}

/// Returns the size of the log from this message on. For a message of level 2 it may be too high.
std::uint64_t PubsubHub::bytes_from(std::uint64_t number) const {
  if (number == head_.log_next) return 0;
  if (number <= head_.log_first) return head_.log_bytes;
  const std::string_view key = items_.key_at(rank_of_message(number));
  const bool has_offset = key.size() == 1 + 2 * kIdBytes;
  return has_offset ? account_->offset_next - id_at_end(key) : head_.log_bytes.get();
}

std::uint64_t PubsubHub::clients_of(ChannelKind kind, std::string_view name) const {
  if (name.size() > kChannelBytesMax) return 0;
  std::uint64_t clients = 0;
  for_each_subscription(name_prefix(kind, name),
                        [&clients](const Subscription& each) { clients += each.clients; });
  return clients;
}

void PubsubHub::for_each_name(ChannelKind kind,
                              const std::function<void(std::string_view)>& visit) const {
  std::optional<std::string> last;
  for_each_subscription(kind_prefix(kind), [&](const Subscription& subscription) {
    if (last != subscription.name) visit(last.emplace(subscription.name));
  });
}

}  // namespace annulus::statemachine::kv::redis
