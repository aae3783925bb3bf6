#include "services/btree/btree.h"

#include <algorithm>
#include <cstring>
#include <utility>

namespace annulus::statemachine::btree {

namespace {

/// Added to an owner's room while the limit does not apply.
constexpr std::int64_t kEnough = std::int64_t{1} << 62;

/// Fills all of `request` from a body by anyone: kOk, kMalformed or kTooLarge.
CommandStatus decode(Bytes body, BtreeRequest& request) {
  if (body.size() < sizeof(BtreeHead)) return CommandStatus::kMalformed;
  const auto& head = *reinterpret_cast<const BtreeHead*>(body.data());
  const Bytes rest = body.subspan(sizeof(BtreeHead));
  request.op = static_cast<BtreeOp>(head.op);
  request.key = head.key;
  request.last = 0;
  request.limit = head.limit;
  request.bytes_limit = 0;
  request.value = {};
  if (head.reserved != 0) return CommandStatus::kMalformed;
  switch (request.op) {
    case BtreeOp::kInsert:
      if (rest.size() != head.value_bytes || head.limit != 0) return CommandStatus::kMalformed;
      if (rest.size() > kValueBytesMax) return CommandStatus::kTooLarge;
      request.value = rest;
      return CommandStatus::kOk;
    case BtreeOp::kDelete:
    case BtreeOp::kRead:
      return rest.empty() && head.value_bytes == 0 && head.limit == 0 ? CommandStatus::kOk
                                                                      : CommandStatus::kMalformed;
    case BtreeOp::kRange:
    case BtreeOp::kCount: {
      if (rest.size() != sizeof(BtreeRange) || head.value_bytes != 0) {
        return CommandStatus::kMalformed;
      }
      const auto& range = *reinterpret_cast<const BtreeRange*>(rest.data());
      request.last = range.last;
      request.bytes_limit = range.bytes_limit;
      const bool limited = request.limit != 0 || request.bytes_limit != 0;
      if (range.reserved != 0 || (request.op == BtreeOp::kCount && limited)) {
        return CommandStatus::kMalformed;
      }
      return CommandStatus::kOk;
    }
    case BtreeOp::kClear: {
      const bool bare = head.value_bytes == 0 && head.limit == 0 && head.key == 0;
      return bare && rest.empty() ? CommandStatus::kOk : CommandStatus::kMalformed;
    }
  }
  return CommandStatus::kMalformed;
}

bool is_empty_range(const BtreeRequest& request) {
  return (request.op == BtreeOp::kRange || request.op == BtreeOp::kCount) &&
         request.key > request.last;
}

std::uint32_t range_bytes(const BtreeRequest& request, const Replies& replies) {
  // A range goes on in the next command, so it needs no reply that has to be fetched.
  const std::uint32_t most = std::min(replies.reply_bytes_max(), kReplyBytesMax);
  return request.bytes_limit == 0 ? most
                                  : std::min(std::max(request.bytes_limit, kRangeBytesLeast), most);
}

void answer(Replies& replies, Bytes bytes) {
  const std::span<std::byte> room = replies.reserve(static_cast<std::uint32_t>(bytes.size()));
  if (room.size() < bytes.size()) return replies.done(CommandStatus::kTooLarge);
  if (!bytes.empty()) std::memcpy(room.data(), bytes.data(), bytes.size());
  replies.done(CommandStatus::kOk, static_cast<std::uint32_t>(bytes.size()));
}

void answer_integer(Replies& replies, std::uint64_t value) {
  const u64le wire = value;
  answer(replies, std::as_bytes(std::span{&wire, 1}));
}

/// Writes entries behind each other into a reply, as many as fit.
class RangeWriter {
 public:
  RangeWriter(std::span<std::byte> room, std::uint32_t entries_max)
      : begin_(room.data()),
        at_(room.data() + sizeof(RangeHead)),
        end_(room.data() + room.size()),
        left_(entries_max) {}

  /// False when a limit ends the reply before all entries [first, last) of the leaf.
  bool add(const BtreeSegment& segment, const Leaf& leaf, std::uint32_t first, std::uint32_t last) {
    // In locals: for all the compiler knows, what is written could be the members.
    std::byte* at = at_;
    const std::uint32_t end = first + std::min(last - first, left_);
    std::uint32_t i = first;
    for (; i < end; ++i) {
      const std::uint16_t size = leaf.sizes[i];
      if (static_cast<std::size_t>(end_ - at) < sizeof(RangeEntry) + size) break;
      std::memcpy(at, &leaf.keys[i], sizeof(leaf.keys[i]));
      std::memcpy(at + 8, &size, sizeof(size));
      if (size == 8) {
        std::memcpy(at + sizeof(RangeEntry), &leaf.words[i], 8);
      } else if (size > 0) {
        std::memcpy(at + sizeof(RangeEntry), segment.value(leaf, i).data(), size);
      }
      at += sizeof(RangeEntry) + size;
    }
    at_ = at;
    left_ -= i - first;
    count_ += i - first;
    more_ = i < last;
    return !more_;
  }
  /// Writes the head; returns the reply's bytes.
  std::uint32_t finish() {
    RangeHead head{};
    head.count = count_;
    head.more = more_ ? 1 : 0;
    std::memcpy(begin_, &head, sizeof(head));
    return static_cast<std::uint32_t>(at_ - begin_);
  }

 private:
  std::byte* const begin_;
  std::byte* at_;
  std::byte* const end_;
  std::uint32_t left_;
  std::uint32_t count_ = 0;
  bool more_ = false;
};

void append_request(const BtreeRequest& request, std::vector<std::byte>& to) {
  const std::size_t begin = to.size();
  to.resize(begin + body_bytes(request));
  encode(request, std::span{to}.subspan(begin));
}

}  // namespace

BtreeService::BtreeService(const BtreeOptions& options)
    : service_(options.service),
      reserved_(options.limit_bytes),
      limit_(options.limit_bytes),
      tree_(options.service, options.limit_bytes),
      owners_(1),
      storage_(tree_,
               [this](std::uint32_t owner) -> BtreeTree::Owner& { return owners_[owner].part; }) {
  owners_[0].part.room = static_cast<std::int64_t>(limit_);
}

void BtreeService::footprint(std::span<const std::byte> body, Footprint& footprint) const {
  BtreeRequest request;
  if (decode(body, request) != CommandStatus::kOk) return;
  if (request.op == BtreeOp::kClear) return footprint.add({0, kLastKey, true});
  const bool wide = request.op == BtreeOp::kRange || request.op == BtreeOp::kCount;
  const std::uint64_t last = wide ? std::max(request.key, request.last) : request.key;
  footprint.add({request.key, last, !read_only(request.op)});
}

void BtreeService::route(std::span<const Command> commands, std::span<Route> routes) const {
  for (std::size_t i = 0; i < commands.size(); ++i) {
    Route& route = routes[i] = {};
    BtreeRequest request;
    if (decode(commands[i].body, request) != CommandStatus::kOk) continue;
    route.first_class = route.last_class = class_of(request.key);
    if (request.op == BtreeOp::kInsert) {
      route.growth = BtreeTree::weight_of(request.value.size());
    } else if (request.op == BtreeOp::kClear) {
      route.last_class = kKeyClasses - 1;
    } else if (request.last > request.key) {
      route.last_class = class_of(request.last);
    }
  }
}

std::int64_t BtreeService::signed_room() const {
  std::int64_t sum = 0;
  for (const Owner& owner : owners_) sum += owner.part.room;
  return sum;
}

std::uint64_t BtreeService::room() const {
  return static_cast<std::uint64_t>(std::max<std::int64_t>(signed_room(), 0));
}

std::uint64_t BtreeService::used_bytes() const {
  return static_cast<std::uint64_t>(local_limit() - signed_room());
}

void BtreeService::set_limit(std::uint64_t bytes) {
  const std::int64_t before = local_limit();
  limit_ = bytes;
  owners_[0].part.room += local_limit() - before;
}

bool BtreeService::has_room_for(std::span<const AtomicCommand> group, Rules /*rules*/) const {
  std::uint64_t growth = 0;
  for (const AtomicCommand& part : group) {
    if (part.service != service_) continue;
    const Command command{nullptr, part.body};
    Route its;
    route({&command, 1}, {&its, 1});
    if (held_.has(its.first_class)) growth += its.growth;
  }
  return growth == 0 || used_bytes() + growth <= limit_;
}

SegmentChanges BtreeService::changes() const {
  SegmentChanges sum;
  for (const Owner& owner : owners_) sum += owner.part.changes;
  return sum;
}

void BtreeService::set_owners(std::uint32_t owners) {
  const std::int64_t sum = signed_room();
  owners_ = std::vector<Owner>(owners);
  owners_[0].part.room = sum;
}

/// Damage is reported when the segment's class is loaded.
Status BtreeService::on_segment_installed(SegmentId id) {
  tree_.check(id);
  return {};
}

Status BtreeService::on_segments_installed() {
  const Status status = tree_.rebuild();
  for (Owner& owner : owners_) owner.part.room = 0;
  owners_[0].part.room = local_limit() - static_cast<std::int64_t>(tree_.weight());
  return status;
}

void BtreeService::execute(std::span<const Command> commands, Replies& replies) {
  Owner& first = owners_[0];
  for (Owner& owner : owners_) {
    if (&owner != &first) first.part.room += std::exchange(owner.part.room, 0);
  }
  const std::uint64_t before = refusals_;
  execute(first, commands, replies);
  if (limit_ > reserved_ && refusals_ != before) exit_for_lack_of_memory(name(), reserved_, limit_);
}

void BtreeService::execute_owned(std::uint32_t owner, std::span<const Command> commands,
                                 Replies& replies) {
  owners_[owner].part.room += kEnough;
  execute(owners_[owner], commands, replies);
  owners_[owner].part.room -= kEnough;
}

/// The inverse is itself a command: it inserts the key's present value, or deletes an absent key.
bool BtreeService::make_inverse(std::uint32_t /*owner*/, const Command& command,
                                std::vector<std::byte>& inverse) {
  BtreeRequest request;
  if (decode(command.body, request) != CommandStatus::kOk ||
      (request.op != BtreeOp::kInsert && request.op != BtreeOp::kDelete)) {
    return false;
  }
  BtreeRequest undo{.op = BtreeOp::kDelete, .key = request.key};
  if (tree_.find(tree_.locate(request.key), undo.value)) undo.op = BtreeOp::kInsert;
  append_request(undo, inverse);
  return true;
}

/// The inverse of a clear inserts every entry again.
bool BtreeService::make_costly_inverse(std::uint32_t /*owner*/, const Command& command,
                                       InverseCost cost, std::vector<std::byte>& inverse) {
  BtreeRequest request;
  if (decode(command.body, request) != CommandStatus::kOk || request.op != BtreeOp::kClear ||
      tree_.weight() > std::to_underlying(cost)) {
    return false;
  }
  const auto save = [&inverse](const BtreeSegment& segment, const Leaf& leaf, std::uint32_t first,
                               std::uint32_t last) {
    for (std::uint32_t i = first; i < last; ++i) {
      append_request({.op = BtreeOp::kInsert, .key = leaf.keys[i], .value = segment.value(leaf, i)},
                     inverse);
    }
    return true;
  };
  tree_.scan(tree_.locate(0), kLastKey, save);
  return true;
}

void BtreeService::apply_inverse(std::uint32_t owner, std::span<const std::byte> inverse) {
  BtreeTree::Owner& part = owners_[owner].part;
  part.room += kEnough;
  while (!inverse.empty()) {
    const auto& head = *reinterpret_cast<const BtreeHead*>(inverse.data());
    const std::size_t bytes = sizeof head + head.value_bytes;
    BtreeRequest request;
    CHECK(decode(inverse.first(bytes), request) == CommandStatus::kOk);
    inverse = inverse.subspan(bytes);
    if (request.op == BtreeOp::kInsert) {
      tree_.store(part, tree_.locate(request.key), request.value);
    } else {
      tree_.remove(part, tree_.locate(request.key));
    }
  }
  part.room -= kEnough;
}

bool BtreeService::hold(const KeyClasses& classes) {
  held_ = classes;
  for (std::uint32_t c = 0; c < kKeyClasses; ++c) {
    if (!classes.has(c)) tree_.clear(owners_[0].part, c);
  }
  return true;
}

/// Of what is here, for others have the rest.
void BtreeService::keep_to_held(Staged& staged) const {
  if (staged.status != CommandStatus::kOk || staged.request.op == BtreeOp::kClear) return;
  if (staged.request.op == BtreeOp::kRange || staged.request.op == BtreeOp::kCount) {
    cut(staged.request, held_);
  } else if (!held_.has(class_of(staged.request.key))) {
    staged.status = CommandStatus::kOtherPartition;
  }
}

/// To the keys of some classes; an empty range if it has none of them.
void BtreeService::cut(BtreeRequest& request, const KeyClasses& classes) {
  request.key = std::max(request.key, class_first(classes.first));
  request.last = std::min(request.last, class_last(std::min(classes.last, kKeyClasses - 1)));
  if (request.key > request.last) request.key = 1, request.last = 0;
}

void BtreeService::execute(Owner& owner, std::span<const Command> commands, Replies& replies) {
  for (std::size_t begin = 0; begin < commands.size(); begin += kStaged) {
    const std::size_t size = std::min<std::size_t>(commands.size() - begin, kStaged);
    const std::span<Staged> all{owner.staged.data(), size};
    // Level by level over all commands, so that each level's cache misses overlap.
    for (std::size_t i = 0; i < size; ++i) {
      Staged& staged = all[i];
      staged.status = decode(commands[begin + i].body, staged.request);
      if (!held_.has({0, kKeyClasses - 1})) keep_to_held(staged);
      if (staged.status != CommandStatus::kOk || is_empty_range(staged.request)) {
        staged.cursor = {};  // it needs no class, and any that it looked into might be another's
        continue;
      }
      staged.cursor.key = staged.request.key;
      tree_.seek_segment(staged.cursor);
    }
    for (Staged& staged : all) staged.cursor.prefetch_root();
    for (Staged& staged : all) staged.cursor.seek_group();
    for (Staged& staged : all) staged.cursor.seek_leaf();
    // A leaf has several cache lines, so it is loaded while a few earlier commands are executed.
    constexpr std::size_t kAhead = 4;
    for (Staged& staged : all.first(std::min(size, kAhead))) staged.cursor.prefetch_leaf();
    for (std::size_t i = 0; i < size; ++i) {
      if (i + kAhead < size) all[i + kAhead].cursor.prefetch_leaf();
      Staged& staged = all[i];
      if (staged.status != CommandStatus::kOk) {
        replies.done(staged.status);
        continue;
      }
      // A command before it may have moved the key to another leaf or segment.
      if (staged.cursor.key_class != nullptr && !staged.cursor.current()) {
        staged.cursor = tree_.locate(staged.request.key);
      }
      run(owner, staged, replies);
    }
  }
}

void BtreeService::run(Owner& owner, const Staged& staged, Replies& replies) {
  const BtreeRequest& request = staged.request;
  switch (request.op) {
    case BtreeOp::kInsert: {
      const BtreeTree::Stored stored = tree_.store(owner.part, staged.cursor, request.value);
      if (stored == BtreeTree::Stored::kNoSpace) {
        ++refusals_;
        return replies.done(CommandStatus::kNoSpace);
      }
      return answer_integer(replies, stored == BtreeTree::Stored::kNew ? 1 : 0);
    }
    case BtreeOp::kDelete: {
      const bool removed = tree_.remove(owner.part, staged.cursor);
      return replies.done(removed ? CommandStatus::kOk : CommandStatus::kNotFound);
    }
    case BtreeOp::kRead: {
      Bytes value;
      if (!tree_.find(staged.cursor, value)) return replies.done(CommandStatus::kNotFound);
      return answer(replies, value);
    }
    case BtreeOp::kRange:
      return range(staged, replies);
    case BtreeOp::kCount: {
      const bool empty = request.key > request.last;
      return answer_integer(replies, empty ? 0 : tree_.count(staged.cursor, request.last));
    }
    case BtreeOp::kClear:
      tree_.clear(owner.part);
      return replies.done(CommandStatus::kOk);
  }
}

void BtreeService::range(const Staged& staged, Replies& replies) {
  const BtreeRequest& request = staged.request;
  RangeWriter writer(replies.reserve(range_bytes(request, replies)),
                     request.limit == 0 ? ~0u : request.limit);
  if (request.key <= request.last) {
    tree_.scan(staged.cursor, request.last,
               [&](const BtreeSegment& segment, const Leaf& leaf, std::uint32_t first,
                   std::uint32_t last) { return writer.add(segment, leaf, first, last); });
  }
  replies.done(CommandStatus::kOk, writer.finish());
}

bool BtreeService::divides(const Command& command) const {
  BtreeRequest request;
  return decode(command.body, request) == CommandStatus::kOk &&
         (request.op == BtreeOp::kRange || request.op == BtreeOp::kCount);
}

bool BtreeService::spreads(const Command& command) const {
  BtreeRequest request;
  return divides(command) ||
         (decode(command.body, request) == CommandStatus::kOk && request.op == BtreeOp::kClear);
}

void BtreeService::execute_part(std::uint32_t owner, const Command& command,
                                const KeyClasses& classes, Replies& replies) {
  Staged staged;
  CHECK(decode(command.body, staged.request) == CommandStatus::kOk);
  cut(staged.request, classes);
  if (staged.request.key > staged.request.last) {  // none of it is this owner's
    if (staged.request.op == BtreeOp::kCount) return answer_integer(replies, 0);
    constexpr RangeHead kEmpty{};
    return answer(replies, std::as_bytes(std::span{&kEmpty, 1}));
  }
  staged.cursor = tree_.locate(staged.request.key);
  run(owners_[owner], staged, replies);
}

/// A range without a limit of its own still ends where its reply is full.
bool BtreeService::has_limited_answer(const Command& command) const {
  BtreeRequest request;
  return decode(command.body, request) == CommandStatus::kOk && request.op == BtreeOp::kRange;
}

bool BtreeService::ends_answer(const Command& /*command*/, const PartAnswer& part) const {
  return RangeReply(part.bytes).more();
}

/// Each part had the room that all have together: where one was cut, so is the whole.
void BtreeService::merge(const Command& command, std::span<const PartAnswer> parts,
                         Replies& replies) const {
  BtreeRequest request;
  CHECK(decode(command.body, request) == CommandStatus::kOk);
  if (request.op == BtreeOp::kClear) return replies.done(CommandStatus::kOk);
  if (request.op == BtreeOp::kCount) {
    std::uint64_t sum = 0;
    for (const PartAnswer& part : parts) {
      sum += static_cast<std::uint64_t>(decode_integer(part.bytes));
    }
    return answer_integer(replies, sum);
  }
  const std::span<std::byte> room = replies.reserve(range_bytes(request, replies));
  const std::uint32_t entries_max = request.limit == 0 ? ~0u : request.limit;
  RangeHead head{};
  std::size_t used = sizeof(head);
  for (const PartAnswer& part : parts) {
    RangeReply entries(part.bytes);
    std::uint64_t key = 0;
    Bytes value;
    std::size_t at = sizeof(head);
    while (head.more == 0 && entries.next(key, value)) {
      const std::size_t size = sizeof(RangeEntry) + value.size();
      if (head.count == entries_max || used + size > room.size()) {
        head.more = 1;
      } else {
        std::memcpy(room.data() + used, part.bytes.data() + at, size);
        used += size;
        at += size;
        head.count = head.count + 1;
      }
    }
    if (entries.more()) head.more = 1;
  }
  std::memcpy(room.data(), &head, sizeof(head));
  replies.done(CommandStatus::kOk, static_cast<std::uint32_t>(used));
}

}  // namespace annulus::statemachine::btree
