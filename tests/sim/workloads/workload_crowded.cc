// Commands for a crowded state: keys that lie close together or all in one place, values that grow
// long without being sent, entries that go in bulk. They fill, split and merge segments.
#include <algorithm>
#include <cstring>
#include <vector>

#include "statemachine/conditional_group.h"
#include "statemachine/services/btree/btree_classes.h"
#include "tests/sim/workloads/names.h"
#include "tests/sim/workloads/workload.h"

namespace annulus::sim {

using statemachine::btree::BtreeOp;
using statemachine::btree::BtreeRequest;
using statemachine::kv::KvOp;
using statemachine::kv::KvRequest;

namespace {

/// The top 8 bits of a hash are its key class, the 32 after these its place in the class. This is
/// the last class of the first half, where workers share the service out.
constexpr std::uint64_t kCrowd = 0x7f5a5a5a5a000000;
constexpr std::uint64_t kNextPlace = 1u << 24;
constexpr std::uint64_t kNextClass = std::uint64_t{1} << 56;

/// Keys whose hashes differ only in these 8 bits have the same bucket and the same tag in it.
constexpr std::uint64_t kNextInBucket = 1U << 16U;
constexpr std::uint64_t kKeysOfOneBucket = 40;  // It has 15 slots.

/// The replay looks for writers in bodies, so no key may seem to name one. And none may have a hash
/// tag, which would move it to another class.
std::string plain_name(std::uint64_t hash) {
  std::string name = name_with_hash(hash);
  while (name.find_first_of("<.{") != std::string::npos) name = name_with_hash(++hash);
  return name;
}

}  // namespace

/// One key after another is wanted most, each in a class of its own: workers that share the classes
/// out have to do it anew. Of the others the first are wanted more.
std::uint64_t Workload::crowded_number() {
  constexpr std::uint64_t kStretch = 100;
  const std::uint64_t wanted_most = ++drawn_ / kStretch * 4 + 3;
  if (rng_.chance(400'000)) return wanted_most % options_.kv_keys;
  return rng_.below(1 + rng_.below(options_.kv_keys));
}

/// Half of all keys are in one place, others beside it, and in classes far and near.
std::string Workload::crowded_key(const KeySpace& space, std::uint64_t number) const {
  std::uint64_t hash = kCrowd;
  if (number % 4 == 1) hash += number * kNextPlace;
  if (number % 4 == 3) hash += number * 6 * kNextClass;
  hash += static_cast<std::uint64_t>(space.letter) << 16 | number << 8;
  return plain_name(hash);
}

/// They begin in one key class, and end in the next.
std::uint64_t Workload::btree_first(const KeySpace& space) const {
  constexpr std::uint32_t kClass = statemachine::btree::class_of(1u << 20);
  const std::uint64_t boundary = statemachine::btree::class_first(kClass + 1);
  const std::uint64_t base = options_.crowded ? boundary - options_.btree_keys / 2 : 0;
  return base + space.btree_first;
}

Draw Workload::draw_crowded(const KeySpace& space, const std::string& writer) {
  const std::uint64_t pick = rng_.below(100);
  if (pick < 45) {
    // What lies before the few bytes that are written becomes zeros.
    const std::string name = key(space);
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
  return to_draw(
      BtreeRequest{.op = BtreeOp::kInsert, .key = btree_key(space), .value = as_bytes(text)});
}

Draw Workload::draw_removal(const KeySpace& space) {
  std::vector<std::string> names;
  for (std::uint64_t left = 1 + rng_.below(options_.kv_keys); left > 0; --left) {
    names.push_back(key(space));
  }
  return to_draw(KvOp::kRemoveMany, names);
}

/// Writes, reads or removes keys that overflow one hash bucket, whose slots are used again and
/// again.
Draw Workload::draw_colliding(const KeySpace& space, const std::string& writer) {
  const KvOp op = pick(rng_, {KvOp::kPutMany, KvOp::kPutMany, KvOp::kReadMany, KvOp::kRemoveMany});
  const std::uint64_t first =
      kCrowd + kNextClass + (static_cast<std::uint64_t>(space.letter) << 8U);
  std::vector<std::string> items;
  for (std::uint64_t left = 1 + rng_.below(16); left > 0; --left) {
    items.push_back(plain_name(first + rng_.below(kKeysOfOneBucket) * kNextInBucket));
    if (op == KvOp::kPutMany) items.push_back(writer);
  }
  return to_draw(op, items);
}

/// Watches keys, or writes under the condition that those watched last have not changed.
Draw Workload::draw_watch(const KeySpace& space, const std::string& writer) {
  if (condition_.empty()) {
    std::vector<std::string> names{key(space)};
    while (rng_.chance(300'000)) names.push_back(key(space));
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
  const std::string name = key(space);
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
  const std::uint64_t end = btree_first(space) + options_.btree_keys;
  const std::uint64_t longest = insert ? std::min(12u, options_.value_bytes_max / 1'000) : 100;
  std::uint64_t at = btree_key(space);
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
