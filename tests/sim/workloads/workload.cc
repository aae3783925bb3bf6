#include "tests/sim/workloads/workload.h"

#include <algorithm>
#include <array>
#include <cstring>
#include <utility>
#include <vector>

#include "statemachine/conditional_group.h"

namespace annulus::sim {

using statemachine::btree::BtreeOp;
using statemachine::btree::BtreeRequest;
using statemachine::kv::KvOp;
using statemachine::kv::KvRequest;

namespace {

/// Of the key-value store. Longer ones would make the runs longer, not better.
constexpr std::uint32_t kLongValueBytes = 48 * 1024;

}  // namespace

Draw to_draw(const KvRequest& request) {
  Draw draw{kKvService, statemachine::kv::read_only(request.op), {}};
  draw.body.resize(statemachine::kv::body_bytes(request));
  statemachine::kv::encode(request, std::as_writable_bytes(std::span{draw.body}));
  return draw;
}
Draw to_draw(KvOp op, const std::vector<std::string>& items, std::uint8_t flags) {
  std::vector<Bytes> views;
  for (const std::string& item : items) views.push_back(as_bytes(item));
  return to_draw(KvRequest{.op = op, .flags = flags, .items = views});
}
Draw to_draw(const BtreeRequest& request) {
  Draw draw{kBtreeService, statemachine::btree::read_only(request.op), {}};
  draw.body.resize(statemachine::btree::body_bytes(request));
  statemachine::btree::encode(request, std::as_writable_bytes(std::span{draw.body}));
  return draw;
}

Draw empty_group() {
  statemachine::AtomicHead head{};
  head.kind = static_cast<std::uint8_t>(statemachine::SystemCommand::kAtomic);
  Draw group{statemachine::kSystemService, true, std::string(sizeof head, '\0')};
  std::memcpy(group.body.data(), &head, sizeof head);
  return group;
}
void append_part(Draw& group, const Draw& one) {
  statemachine::AtomicHead head;
  std::memcpy(&head, group.body.data(), sizeof head);
  head.count = head.count + 1;
  std::memcpy(group.body.data(), &head, sizeof head);
  statemachine::AtomicPart part{};
  part.service = one.service;
  part.bytes = static_cast<std::uint32_t>(one.body.size());
  group.body.append(reinterpret_cast<const char*>(&part), sizeof part);
  group.body += one.body;
  group.body.resize((group.body.size() + 7) & ~std::size_t{7});
  group.read_only &= one.read_only;
}

std::string Workload::value(const std::string& writer, std::uint32_t bytes_max) {
  std::string text = writer;
  if (rng_.chance(options_.large_ppm)) {
    text.resize(
        static_cast<std::size_t>(rng_.between(1'000, std::max(1'001u, options_.value_bytes_max))),
        '=');
  } else if (rng_.coin()) {
    text.resize(std::max<std::size_t>(text.size(), rng_.below(100)), '-');
  }
  if (text.size() > bytes_max) text.resize(bytes_max);
  return text;
}

Draw Workload::draw(const KeySpace& space, const std::string& writer) {
  if (wants_long()) return draw_long(&space, 1, writer);
  if (options_.crowded && rng_.chance(400'000)) return draw_crowded(space, writer);
  if (rng_.chance(options_.atomic_ppm)) return draw_atomic(&space, 1, writer);
  if (rng_.chance(options_.atomic_ppm)) return draw_of_one_key(space, writer);
  if (rng_.chance(options_.move_ppm)) return draw_move(space);
  if (rng_.chance(options_.btree_ppm)) return draw_btree(space, writer);
  if (rng_.chance(options_.items_ppm)) return draw_kv_items(&space, 1, writer, rng_.coin());
  return rng_.chance(options_.read_ppm) ? draw_kv_read(space) : draw_kv(space, writer);
}

Draw Workload::draw_across(const std::string& writer) {
  if (wants_long()) return draw_long(kPartitionKeys, 2, writer);
  if (rng_.chance(150'000)) return draw_atomic(kPartitionKeys, 2, writer);
  if (rng_.chance(300'000)) {
    BtreeRequest request{.op = rng_.coin() ? BtreeOp::kRange : BtreeOp::kCount};
    request.key = keys_.btree_key(rng_, kPartitionKeys[0]);
    request.last = keys_.btree_key(rng_, kPartitionKeys[1]);
    return to_draw(request);
  }
  return draw_kv_items(kPartitionKeys, 2, writer, rng_.coin());
}

Draw Workload::draw_kv_read(const KeySpace& space) {
  const std::string name =
      rng_.chance(100'000) ? KeyGenerator::counter(rng_, space) : keys_.key(rng_, space);
  KvRequest request{.op = KvOp::kRead, .key = as_bytes(name)};
  if (rng_.chance(150'000)) {
    request.op = KvOp::kReadRange;
    request.first = rng_.between(-20, 20);
    request.last = rng_.between(-20, 40);
  } else if (rng_.chance(100'000)) {
    request.op = KvOp::kLength;
  }
  return to_draw(request);
}

Draw Workload::draw_kv(const KeySpace& space, const std::string& writer, std::string name) {
  const std::uint64_t pick = rng_.below(100);
  const bool counts = pick >= 75 && pick < 88;
  if (name.empty()) name = counts ? KeyGenerator::counter(rng_, space) : keys_.key(rng_, space);
  const std::string text = value(writer, kLongValueBytes);
  const std::string expected = rng_.coin() ? writer : std::string("no such value");
  KvRequest request{.op = KvOp::kPut, .key = as_bytes(name)};
  if (pick < 45) {
    request.value = as_bytes(text);
    if (rng_.chance(300'000)) request.flags |= statemachine::kv::kReturnOld;
    if (rng_.chance(150'000))
      request.flags |= statemachine::kv::kNotExists;
    else if (rng_.chance(150'000))
      request.flags |= statemachine::kv::kExists;
  } else if (pick < 55) {
    request.op = KvOp::kRemove;
  } else if (pick < 60) {
    request.op = KvOp::kReadAndRemove;
  } else if (pick < 75) {
    request.op = KvOp::kAppend;
    request.value = as_bytes(writer);
  } else if (counts) {
    request.op = KvOp::kIncrement;
    request.first = rng_.chance(30'000) ? INT64_MAX : rng_.between(-5, 9);
  } else if (pick < 95) {
    request.op = KvOp::kCompareAndSet;
    request.value = as_bytes(text);
    request.expected = as_bytes(expected);
  } else {
    request.op = KvOp::kWriteRange;
    request.first = rng_.between(0, 50);
    request.value = as_bytes(writer);
  }
  return to_draw(request);
}

Draw Workload::draw_kv_items(const KeySpace* spaces, std::size_t count, const std::string& writer,
                             bool read) {
  std::vector<std::string> texts;
  const std::uint64_t items = 1 + rng_.below(5);
  KvRequest request;
  if (read) {
    request.op = rng_.chance(700'000) ? KvOp::kReadMany : KvOp::kExist;
  } else {
    request.op = rng_.chance(800'000) ? KvOp::kPutMany : KvOp::kRemoveMany;
    // Over both partitions writes are blind: a replica of one cannot tell what the other holds.
    if (request.op == KvOp::kPutMany && count == 1 && rng_.chance(150'000)) {
      request.flags = statemachine::kv::kNotExists;
    }
  }
  for (std::uint64_t i = 0; i < items; ++i) {
    texts.push_back(keys_.key(rng_, spaces[(i + (rng_.coin() ? 1 : 0)) % count]));
    if (request.op == KvOp::kPutMany) texts.push_back(writer + "." + std::to_string(i));
  }
  return to_draw(request.op, texts, request.flags);
}

/// Both keys are needed at once, so their owners have to meet.
Draw Workload::draw_move(const KeySpace& space) {
  const std::vector<std::string> keys{keys_.key(rng_, space), keys_.key(rng_, space)};
  const KvOp op = rng_.chance(700'000) ? KvOp::kMove : KvOp::kCopy;
  return to_draw(op, keys, rng_.chance(200'000) ? statemachine::kv::kNotExists : 0);
}

/// A transaction within one key class, which its client can declare.
Draw Workload::draw_of_one_key(const KeySpace& space, const std::string& writer) {
  const std::string name = keys_.key(rng_, space);
  Draw group = empty_group();
  for (std::uint64_t left = 1 + rng_.below(3); left > 0; --left) {
    append_part(group, rng_.chance(300'000)
                           ? to_draw(KvRequest{.op = KvOp::kRead, .key = as_bytes(name)})
                           : draw_kv(space, writer, name));
  }
  return group;
}

Draw Workload::draw_btree(const KeySpace& space, const std::string& writer) {
  const std::uint64_t pick = rng_.below(100);
  BtreeRequest request{.op = BtreeOp::kInsert, .key = keys_.btree_key(rng_, space)};
  const std::string text = value(writer, statemachine::btree::kValueBytesMax);
  if (pick < 40) {
    request.value = as_bytes(text);
  } else if (pick < 55) {
    request.op = BtreeOp::kDelete;
  } else if (pick < 70) {
    request.op = BtreeOp::kRead;
  } else {
    request.op = pick < 92 ? BtreeOp::kRange : BtreeOp::kCount;
    request.last =
        std::min(keys_.btree_first(space) + options_.btree_keys - 1, request.key + rng_.below(60));
    if (rng_.coin()) request.limit = static_cast<std::uint32_t>(1 + rng_.below(20));
    if (rng_.chance(200'000))
      request.bytes_limit = static_cast<std::uint32_t>(20 + rng_.below(500));
    if (request.op == BtreeOp::kCount) request.limit = request.bytes_limit = 0;
  }
  return to_draw(request);
}

/// Small commands, and a value of some kilobytes now and then, until no value holds them.
Draw Workload::draw_long(const KeySpace* spaces, std::size_t count, const std::string& writer) {
  if (rng_.chance(300'000)) return draw_long_put(spaces, count, writer);
  Draw group = draw_atomic(spaces, count, writer);
  while (group.body.size() <= options_.long_bytes) {
    const KeySpace& space = spaces[rng_.below(count)];
    Draw one = draw_kv(space, writer);
    if (rng_.chance(300'000)) {
      const std::string name = keys_.key(rng_, space);
      std::string text = writer;
      text.resize(static_cast<std::size_t>(rng_.between(1'000, 8'000)), '~');
      one = to_draw(KvRequest{.op = KvOp::kPut, .key = as_bytes(name), .value = as_bytes(text)});
    }
    append_part(group, one);
  }
  return group;
}

/// One long value, or several that are too long together.
Draw Workload::draw_long_put(const KeySpace* spaces, std::size_t count, const std::string& writer) {
  const std::uint64_t values = rng_.coin() ? 1 : 2 + rng_.below(5);
  std::string text = writer;
  text.resize(options_.long_bytes / values + 1, '~');
  std::vector<std::string> items;
  for (std::uint64_t i = 0; i < values; ++i) {
    items.push_back(keys_.key(rng_, spaces[i % count]));
    items.push_back(text);
  }
  if (values > 1) return to_draw(KvOp::kPutMany, items);
  return to_draw(KvRequest{.op = KvOp::kPut,
                           .flags = statemachine::kv::kReturnOld,
                           .key = as_bytes(items[0]),
                           .value = as_bytes(text)});
}

Draw Workload::draw_atomic(const KeySpace* spaces, std::size_t count, const std::string& writer) {
  Draw group = empty_group();
  for (std::uint64_t left = 1 + rng_.below(4); left > 0; --left) {
    const KeySpace& space = spaces[rng_.below(count)];
    const Draw one = rng_.coin()   ? draw_btree(space, writer)
                     : rng_.coin() ? draw_kv_read(space)
                                   : draw_kv(space, writer);
    append_part(group, one);
  }
  return group;
}

/// These commands fill, split and merge segments: values grow long without being sent, and entries
/// are removed in bulk.
Draw Workload::draw_crowded(const KeySpace& space, const std::string& writer) {
  const std::uint64_t pick = rng_.below(100);
  if (pick < 45) {
    // What lies before the few bytes that are written becomes zeros.
    const std::string name = keys_.key(rng_, space);
    return to_draw(KvRequest{.op = KvOp::kWriteRange,
                             .key = as_bytes(name),
                             .value = as_bytes(writer),
                             .first = rng_.between(5'000, rng_.coin() ? 48'000 : 120'000)});
  }
  if (pick < 50) return draw_removal(space);
  if (pick < 52 && options_.whole) return draw_whole();
  if (pick < 60 && options_.whole) return draw_timed(space, writer);
  if (pick < 63) return draw_run(space, writer, true);
  if (pick < 66) return draw_run(space, writer, false);
  if (pick < 70) return draw_colliding(space, writer);
  if (pick < 76 && options_.whole) return draw_watch(space, writer);
  std::string text = writer;
  text.resize(static_cast<std::size_t>(rng_.between(300, statemachine::btree::kValueBytesMax)),
              ',');
  return to_draw(BtreeRequest{
      .op = BtreeOp::kInsert, .key = keys_.btree_key(rng_, space), .value = as_bytes(text)});
}

Draw Workload::draw_removal(const KeySpace& space) {
  std::vector<std::string> names;
  for (std::uint64_t left = 1 + rng_.below(options_.kv_keys); left > 0; --left) {
    names.push_back(keys_.key(rng_, space));
  }
  return to_draw(KvOp::kRemoveMany, names);
}

/// Writes, reads or removes keys that overflow one hash bucket, whose slots are used again and
/// again.
Draw Workload::draw_colliding(const KeySpace& space, const std::string& writer) {
  const KvOp op = pick(rng_, {KvOp::kPutMany, KvOp::kPutMany, KvOp::kReadMany, KvOp::kRemoveMany});
  std::vector<std::string> items;
  for (std::uint64_t left = 1 + rng_.below(16); left > 0; --left) {
    items.push_back(KeyGenerator::colliding_key(rng_, space));
    if (op == KvOp::kPutMany) items.push_back(writer);
  }
  return to_draw(op, items);
}

/// Watches keys, or writes under the condition that those watched last have not changed.
Draw Workload::draw_watch(const KeySpace& space, const std::string& writer) {
  if (condition_.empty()) {
    std::vector<std::string> names{keys_.key(rng_, space)};
    while (rng_.chance(300'000)) names.push_back(keys_.key(rng_, space));
    return to_draw(KvOp::kWatchKeys, names);
  }
  Draw group = empty_group();
  statemachine::make_conditional(*reinterpret_cast<statemachine::AtomicHead*>(group.body.data()));
  append_part(group, {kKvService, true, std::exchange(condition_, {})});
  append_part(group, draw_kv(space, writer));
  return group;
}

void Workload::on_reply(const Operation& operation) {
  if (operation.service != kKvService || operation.outcome.status != CommandStatus::kOk) return;
  statemachine::kv::KvHead head{};
  std::memcpy(&head, operation.body.data(), sizeof head);
  if (head.op != static_cast<std::uint8_t>(KvOp::kWatchKeys)) return;
  head.op = static_cast<std::uint8_t>(KvOp::kUnchanged);
  head.wide = 1;
  condition_ = as_string(std::as_bytes(std::span{&head, 1})) + operation.outcome.reply;
}

Draw Workload::draw_whole() {
  if (rng_.chance(900'000)) return to_draw(KvRequest{.op = KvOp::kCount});
  return rng_.coin() ? to_draw(KvRequest{.op = KvOp::kClear})
                     : to_draw(BtreeRequest{.op = BtreeOp::kClear});
}

/// Entries that end, and the time by which they do. Each client has a clock of its own.
Draw Workload::draw_timed(const KeySpace& space, const std::string& writer) {
  using namespace statemachine::kv;
  constexpr KvOp kOps[] = {KvOp::kTime,   KvOp::kPutTimed,      KvOp::kPutTimed,
                           KvOp::kExpire, KvOp::kReadAndExpire, KvOp::kExpiry};
  now_ += rng_.between(0, 30);
  const std::string name = keys_.key(rng_, space);
  KvRequest request{.op = kOps[rng_.below(std::size(kOps))], .first = now_};
  if (request.op == KvOp::kTime) return to_draw(request);
  request.key = as_bytes(name);
  if (request.op != KvOp::kExpiry) request.last = rng_.between(0, 100);
  if (request.op == KvOp::kPutTimed) request.value = as_bytes(writer);
  if (request.op == KvOp::kPutTimed && rng_.chance(200'000)) request.flags = kKeepExpiry;
  if (request.op == KvOp::kExpire && rng_.coin()) request.flags = rng_.coin() ? kLater : kExists;
  return to_draw(request);
}

/// Neighbouring keys of the B-tree, inserted or deleted in one command.
Draw Workload::draw_run(const KeySpace& space, const std::string& writer, bool insert) {
  Draw group = empty_group();
  const std::uint64_t end = keys_.btree_first(space) + options_.btree_keys;
  const std::uint64_t longest = insert ? std::min(12u, options_.value_bytes_max / 1'000) : 100;
  std::uint64_t at = keys_.btree_key(rng_, space);
  for (std::uint64_t left = 1 + rng_.below(longest); left > 0 && at < end; --left, ++at) {
    std::string text = writer;
    text.resize(static_cast<std::size_t>(rng_.between(20, 900)), ',');
    BtreeRequest request{.op = BtreeOp::kDelete, .key = at};
    if (insert) request = {.op = BtreeOp::kInsert, .key = at, .value = as_bytes(text)};
    append_part(group, to_draw(request));
  }
  return group;
}

}  // namespace annulus::sim
