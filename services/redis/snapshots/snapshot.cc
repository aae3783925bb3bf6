#include "services/redis/snapshots/snapshot.h"

#include <algorithm>
#include <memory>
#include <utility>

#include "dataplane/threads.h"
#include "services/kv/table/kv_rebuild.h"
#include "services/kv/table/kv_scan.h"
#include "services/lua/function_store.h"
#include "services/redis/keys/dump.h"
#include "services/redis/snapshots/snapshot_protocol.h"

namespace annulus::statemachine::kv::redis {
namespace {

constexpr std::size_t kSnapshotChunkBytes = 256U << 10U;

/// They are sorted by database, so that a file seldom has to select another.
std::vector<std::string_view> stored_keys_of_class(const KvTable& table, std::uint32_t key_class) {
  std::vector<std::string_view> keys;
  std::vector<const KvEntry*> entries;
  for (std::uint64_t at = std::uint64_t{key_class} << 32U; at >> 32U == key_class;) {
    at = scan_entries(table, at, SIZE_MAX, entries);
    for (const KvEntry* const entry : entries) {
      const std::string_view key = as_text(entry->key_span());
      if (space_of(key) != kInternalSpace) keys.push_back(key);
    }
  }
  std::ranges::stable_sort(keys, {}, space_of);
  return keys;
}

}  // namespace

Snapshot::Snapshot(FrozenSegments& frozen, Keyspace& keys, ChunkQueue::Clock::duration lease)
    : frozen_(frozen),
      service_(keys.table().segments().service()),
      level_rules_(keys.rules()),
      is_placed_by_tag_(keys.table().placement().by_tag),
      rules_(keys.table().placement().rules.load()),
      chunks_(lease) {
  const KvTable& table = keys.table();
  for (std::uint32_t c = 0; c < kKeyClasses; ++c) {
    if (!keys.classes()[c] || table.directory().count({c, c}) == 0) continue;
    FrozenClass& added = classes_.emplace_back(FrozenClass{c, table.clocks()[c], frozen.freeze(c)});
    added.clock.now = keys.now();  // Like any read, it does not find the keys that are due.
    class_bytes_max_ =
        std::max({class_bytes_max_, added.segments.size() * kSegmentBytes,
                  static_cast<std::uint64_t>(table.directory().total_weight({c, c}))});
  }
  lua::FunctionStore functions(keys);
  // Every group has the libraries, and the first one answers for them.
  const std::uint64_t libraries = keys.classes()[0] ? functions.count_libraries() : 0;
  for (std::uint64_t rank = 0; rank < libraries; ++rank) {
    libraries_.emplace_back(functions.code_of(functions.name_at(rank)).value_or(""));
  }
}

Snapshot::~Snapshot() {
  chunks_.close();
  if (thread_.joinable()) thread_.join();
}

Status Snapshot::start() {
  return dataplane::start_background_thread(thread_, "snapshot", "for an export",
                                            [this] { run(); });
}

void Snapshot::run() {
  const Status written = write_all();
  classes_ = decltype(classes_)();
  libraries_ = decltype(libraries_)();
  chunks_.finish(written);
  has_ended_.store(true, std::memory_order_release);
}

Status Snapshot::write_all() {
  for (const std::string& code : libraries_) {
    if (!write_piece(kLibraryDatabase, {}, -1, true, code)) return {};
  }
  const auto table = std::make_unique<KvTable>(service_, class_bytes_max_);
  if (is_placed_by_tag_) table->place_by_tag();
  table->place_by_rules(rules_, 0);
  KvTable::Owner owner;
  owner.rules = level_rules_;
  Keyspace keys(*table, owner);
  for (FrozenClass& each : classes_) {
    if (Status loaded = load(each, *table, owner); !loaded) return loaded;
    if (!write_class(each.key_class, keys)) return {};
    owner.weight -= table->remove({each.key_class, each.key_class});
  }
  flush();
  return {};
}

Status Snapshot::load(FrozenClass& frozen, KvTable& table, KvTable::Owner& owner) {
  std::vector<SegmentId> ids;
  for (FrozenSegments::Reference& version : frozen.segments) {
    ids.push_back(frozen_.install(std::move(version), table.segments()));
    if (Status sound = table.segments().check(ids.back(), table.placement()); !sound) return sound;
  }
  return replace_class(table, owner, frozen.key_class, ids, frozen.clock, {});
}

bool Snapshot::write_class(std::uint32_t key_class, Keyspace& keys) {
  for (const std::string_view stored : stored_keys_of_class(keys.table(), key_class)) {
    keys.begin(ClassSet().set(key_class), key_class, space_of(stored), 0);
    const std::optional<KvType> type = keys.type_of(name_of(stored));
    CHECK(type);
    KeyPiece piece{.next_cursor = std::string(kOuterCursor)};
    do {
      std::optional<KeyPiece> next =
          dump_key_piece(keys, name_of(stored), *type, piece.next_cursor);
      CHECK(next);
      piece = std::move(*next);
      if (!write_piece(space_of(stored), name_of(stored), piece.expiry_ms,
                       piece.next_cursor == kOuterCursor, piece.payload)) {
        return false;
      }
    } while (piece.next_cursor != kOuterCursor);
    keys.commit();
  }
  return true;
}

bool Snapshot::write_piece(std::int64_t database, std::string_view name, std::int64_t expiry_ms,
                           bool is_last, std::string_view payload) {
  if (chunk_.resp.size() + name.size() + payload.size() > kSnapshotChunkBytes && !flush()) {
    return false;
  }
  const auto add_number = [this](char type, auto number) {
    chunk_.resp.append(1, type).append(std::to_string(number)).append("\r\n");
  };
  const auto add_text = [&](std::string_view text) {
    add_number('$', text.size());
    chunk_.resp.append(text).append("\r\n");
  };
  add_number(':', database);
  add_text(name);
  add_number(':', expiry_ms);
  add_number(':', is_last ? 1 : 0);
  add_text(payload);
  chunk_.values += kValuesPerPiece;
  return true;
}

bool Snapshot::flush() { return chunk_.values == 0 || chunks_.push(std::exchange(chunk_, {})); }

}  // namespace annulus::statemachine::kv::redis
