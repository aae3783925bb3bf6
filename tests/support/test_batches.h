// Builds commands and batches for tests of the execution engine, and has the services that they
// are for.
#pragma once

#include <algorithm>
#include <cstring>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "dataplane/hash.h"
#include "services/btree/btree.h"
#include "services/btree/btree_bodies.h"
#include "services/kv/kv_bodies.h"
#include "services/kv_service/kv_service.h"
#include "statemachine/batch/batch_indexer.h"
#include "statemachine/state_machine.h"
#include "tests/support/ledger.h"

namespace annulus::statemachine {

using consensus::Instance;
using consensus::NodeId;
using Bytes = std::vector<std::byte>;

constexpr std::uint8_t kKv = 1;
constexpr std::uint8_t kBtree = 2;
constexpr std::uint8_t kJournal = 3;
constexpr std::uint8_t kLedger = 4;
constexpr std::uint64_t kEpoch = 77;

/// A service without key classes. It answers with a hash of all its writes in their order. A
/// command that begins with '?' only reads.
class Journal final : public StateMachine {
 public:
  Reply execute(std::string_view command) override {
    if (!reads_only(command))
      hash_ = dataplane::hash_bytes(std::as_bytes(std::span{command}), hash_);
    return std::to_string(hash_);
  }
  bool reads_only(std::string_view command) const override { return command.starts_with('?'); }
  void save(StateWriter& out) const override { out.put(hash_); }
  void load(StateReader& in) override { in.get(hash_); }

 private:
  std::uint64_t hash_ = 0;
};

/// One service of each kind, by id.
inline std::vector<std::unique_ptr<Service>> make_test_services(std::uint64_t kv_limit_bytes) {
  std::vector<std::unique_ptr<Service>> services(kLedger + 1);
  services[kKv] = std::make_unique<kv::KvService>(kv::KvOptions{kKv, kv_limit_bytes});
  services[kBtree] = std::make_unique<btree::BtreeService>(btree::BtreeOptions{kBtree, 16U << 20U});
  services[kJournal] = make_service(
      "journal", kJournal, [] { return std::make_unique<Journal>(); }, 1U << 20U);
  services[kLedger] = std::make_unique<Ledger>(kLedger, 1U << 30U);
  return services;
}

/// All tests share these services, because clients only ask them for routes.
inline const std::shared_ptr<const RoutingServices>& test_routing() {
  static const auto routing =
      std::make_shared<const RoutingServices>(RoutingServices{make_test_services(1U << 20U)});
  return routing;
}

inline Bytes to_bytes(const std::string& text) {
  const auto bytes = std::as_bytes(std::span{text});
  return {bytes.begin(), bytes.end()};
}
inline void append_bytes(Bytes& to, std::span<const std::byte> more) {
  const std::size_t at = to.size();
  to.resize(at + more.size());
  if (!more.empty()) std::memcpy(&to[at], more.data(), more.size());
}

inline Bytes kv_body(kv::KvOp op, const std::string& key, const std::string& value = "",
                     std::int64_t first = 0) {
  return to_bytes(
      kv::body_of({.op = op, .key = kv::bytes(key), .value = kv::bytes(value), .first = first}));
}
inline Bytes kv_items(kv::KvOp op, const std::vector<std::string>& items) {
  return to_bytes(kv::items_body(op, items));
}
template <typename T>
Bytes system_body(const T& body) {
  const auto bytes = std::as_bytes(std::span{&body, 1});
  return {bytes.begin(), bytes.end()};
}
inline Bytes open_body(std::uint32_t window, std::uint16_t reply_bytes, bool ordered) {
  return system_body(OpenSession{static_cast<std::uint8_t>(SystemCommand::kOpenSession),
                                 static_cast<std::uint8_t>(ordered), reply_bytes, window});
}

/// Each is a service's id and a body.
using GroupParts = std::vector<std::pair<std::uint8_t, Bytes>>;

inline Bytes atomic_body(const GroupParts& parts) {
  Bytes bytes = system_body(AtomicHead{static_cast<std::uint8_t>(SystemCommand::kAtomic),
                                       {},
                                       static_cast<std::uint32_t>(parts.size())});
  for (const auto& [service, body] : parts) {
    append_bytes(bytes,
                 system_body(AtomicPart{service, {}, static_cast<std::uint32_t>(body.size())}));
    append_bytes(bytes, body);
    bytes.resize(padded(static_cast<std::uint32_t>(bytes.size())));
  }
  return bytes;
}

inline std::uint32_t key_class_of_key(const std::string& key) {
  const Bytes body = kv_body(kv::KvOp::kRead, key);
  return test_routing()->by_id[kKv]->owned()->needs({nullptr, body}).first;
}
/// The first key with this prefix that is in a class of the key-value service.
inline std::string key_in_class(std::uint32_t key_class, const std::string& prefix = "k") {
  for (int i = 0;; ++i) {
    std::string key = prefix + std::to_string(i);
    if (key_class_of_key(key) == key_class) return key;
  }
}

struct TestCommand {
  std::uint64_t session = 0;
  std::uint64_t sequence = 0;
  Bytes body;
  std::uint8_t service = kKv;
  std::uint8_t flags = 0;
  std::uint64_t acked_below = 1;
};

/// The pieces of a write, and then the command that executes them.
inline std::vector<TestCommand> in_pieces(const TestCommand& write, std::uint32_t piece_bytes) {
  const auto total = static_cast<std::uint32_t>(write.body.size());
  std::vector<TestCommand> commands;
  const auto add = [&](Bytes body) {
    commands.push_back(
        {write.session, write.sequence, std::move(body), kSystemService, 0, write.acked_below});
  };
  for (std::uint32_t at = 0; at < total; at += piece_bytes) {
    Bytes piece = system_body(PieceHead{static_cast<std::uint8_t>(SystemCommand::kPiece),
                                        {},
                                        total,
                                        piece_bytes,
                                        at / piece_bytes});
    append_bytes(piece, std::span{write.body}.subspan(at, std::min(piece_bytes, total - at)));
    add(std::move(piece));
  }
  add(system_body(
      LongHead{static_cast<std::uint8_t>(SystemCommand::kLong), write.service, {}, total}));
  return commands;
}

inline consensus::ValueId value_id(std::uint64_t sequence) { return {NodeId{5}, kEpoch, sequence}; }

/// A batch without an index, for the value_id() of `sequence`.
inline Bytes plain_batch(const std::vector<TestCommand>& commands, std::uint64_t sequence,
                         std::uint16_t replier = 0) {
  Bytes bytes = system_body(BatchHeader{.version = kBatchVersion,
                                        .count = static_cast<std::uint16_t>(commands.size()),
                                        .proposer = raw(value_id(sequence).proposer),
                                        .epoch = kEpoch,
                                        .sequence = sequence,
                                        .mask = raw(consensus::kAllPartitions),
                                        .reply_address = 1,
                                        .reply_port = 9,
                                        .replier = replier});
  for (const TestCommand& command : commands) {
    const CommandHeader header{
        .session = command.session,
        .sequence = command.sequence,
        .bytes = static_cast<std::uint32_t>(command.body.size()),
        .acked_distance = static_cast<std::uint16_t>(command.sequence - command.acked_below),
        .service = command.service,
        .flags = command.flags};
    append_bytes(bytes, system_body(header));
    append_bytes(bytes, command.body);
    bytes.resize(padded(static_cast<std::uint32_t>(bytes.size())));
  }
  return bytes;
}

/// Appends an index if the batch can have one.
inline Bytes with_index(Bytes batch) {
  const auto bytes = static_cast<std::uint32_t>(batch.size());
  const std::uint32_t count = reinterpret_cast<const BatchHeader*>(batch.data())->count;
  batch.resize(bytes + index_bytes(count, count));
  batch.resize(BatchIndexer(test_routing()).append_index(batch, bytes));
  return batch;
}

/// The index of a batch that has one, for tests that change it.
struct EditableIndex {
  explicit EditableIndex(Bytes& batch) {
    BatchIndex index;
    CHECK(find_index(batch, index));
    entries = {reinterpret_cast<IndexEntry*>(&batch[index.commands_end]), index.entries.size()};
    runs = {reinterpret_cast<SessionRun*>(entries.data() + entries.size()), index.runs.size()};
    footer = reinterpret_cast<IndexFooter*>(runs.data() + runs.size());
  }
  std::span<IndexEntry> entries;
  std::span<SessionRun> runs;
  IndexFooter* footer = nullptr;
};

}  // namespace annulus::statemachine
