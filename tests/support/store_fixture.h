// A replica with its real store and loader on a disk in memory, which a test cuts, restarts and
// damages by hand, and a replica without a disk that executes the same order.
#pragma once

#include <gtest/gtest.h>

#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "recovery/loader/loader.h"
#include "recovery/store/state_file.h"
#include "tests/support/engine_fixture.h"
#include "tests/support/memory_disk.h"

namespace annulus::recovery {

/// What stores and loaders have told the operator.
inline std::string& store_messages() {
  static std::string messages;
  return messages;
}

class StoredReplica : public statemachine::Replica {
 public:
  /// The engine takes the platter's root, if it has one. No unit is loaded yet.
  StoredReplica(std::shared_ptr<support::Platter> platter,
                const statemachine::ReplicaOptions& replica_options, const RecoveryMode& mode,
                const StoreOptions& store_options,
                std::unique_ptr<statemachine::Service> journal = nullptr)
      : Replica(0, replica_options, std::move(journal)),
        options(store_options),
        loader(storage(), options) {
    options.writes_dependencies = mode.uses_dependency_log;
    auto owned = std::make_unique<support::MemoryDisk>(std::move(platter));
    disk = owned.get();
    auto file = open_state_file(std::move(owned), {7, consensus::NodeId{20}}, options, engine());
    CHECK(file.ok());
    store.emplace(std::move(file).value(), storage(), options, counters);
    const Catalog& catalog = store->catalog();
    own = {&store->disk(), &catalog, true, "disk"};
    if (!store->has_root()) return;
    statemachine::RootToLoad root{.directory = catalog.directory,
                                  .uses_dependency_log = mode.uses_dependency_log};
    for (const StoredUnit& unit : catalog.units) {
      root.units.push_back({unit.is_stored, unit.summary()});
    }
    store->begin_state(catalog, 1);
    CHECK(begin_load(std::move(root), catalog.through));
    loader.begin(own, {&own}, mode);
  }

  /// Gives a turn to the loader and to each worker.
  void load_step() {
    store->disk().poll();
    loader.poll(now += kMillisecond, false);
    turn();
  }
  /// Returns false if some unit cannot be loaded.
  bool load() {
    for (int i = 0; i < kTurnsMax && loader.has_other_work(); ++i) load_step();
    poll();
    return loader.is_complete() && storage().phase == statemachine::StorageLink::Phase::kRunning;
  }

  /// Gives the store a cut behind all that has been executed.
  void cut(std::uint64_t instance) {
    store->prepare_cut();
    CHECK(deliveries.push({consensus::DeliveryKind::kCut, consensus::Instance{instance}}));
    std::unique_ptr<statemachine::Cut> sealed;
    while (!storage().sealed_cuts.pop(sealed)) turn();
    store->take(std::move(sealed), 0);
  }
  /// Gives the store a turn, and a cut if it needs one. Returns true if a root has become durable.
  bool store_step(std::uint64_t instance) {
    const bool is_committed = store->poll(now, consensus::OrderMark{});
    store->keep_from(std::nullopt, 0);
    if (store->needs_cut(consensus::Instance{instance})) cut(instance);
    return is_committed;
  }
  /// Returns false if no root as of `instance` becomes durable.
  bool write_root(std::uint64_t instance) {
    store->demand_root(consensus::Instance{instance});
    const std::uint64_t revision = store->next_revision();
    for (int i = 0; i < kTurnsMax; ++i) {
      if (store_step(instance) && raw(store->held()) == instance &&
          store->head().prefix.revision >= revision) {
        return true;
      }
    }
    return false;
  }

  StoreOptions options;
  StoreCounters counters;
  support::MemoryDisk* disk = nullptr;
  std::optional<Store> store;
  Source own;
  Loader loader;
  Nanos now = 0;

 private:
  static constexpr int kTurnsMax = 20'000;
};

struct StoreSetup {
  std::uint32_t workers = 1;
  const char* execution = "ranges";
  RecoveryMode mode = kRecoveryModes[0];
  std::uint64_t cut_allowance_bytes = statemachine::EngineOptions{}.cut_allowance_bytes;
  /// Otherwise images soon become due and need several writes, and the disk has only 8 MiB.
  bool has_default_sizes = false;
  std::uint64_t paced_bytes_per_ms_least = 0;
};
inline void PrintTo(const StoreSetup& setup, std::ostream* out) {
  *out << setup.execution << "_" << setup.workers << "_" << setup.mode.name;
}

class StoreFixture : public testing::TestWithParam<StoreSetup> {
 protected:
  using TestCommand = statemachine::TestCommand;

  StoreFixture() {
    store_messages().clear();
    restart();
    const statemachine::Answer opened = replica_->answer(
        decide({{0, 1, statemachine::open_body(256, 64, false), statemachine::kSystemService}}));
    CHECK(opened.status == statemachine::CommandStatus::kOk);
    session_ = static_cast<std::uint64_t>(
        statemachine::kv::decode_integer(statemachine::kv::bytes(opened.bytes)));
  }

  static std::unique_ptr<StoredReplica> start_on(
      std::shared_ptr<support::Platter> platter,
      const consensus::VersionSupport& versions = statemachine::ReplicaOptions{}.support) {
    const StoreSetup& setup = GetParam();
    StoreOptions options{.tell = [](const std::string& text) { store_messages() += text + "\n"; }};
    options.paced_bytes_per_ms_least = setup.paced_bytes_per_ms_least;
    if (!setup.has_default_sizes) {
      options.cut_bytes_least = 16U << 10U;
      options.pack_bytes = 64U << 10U;
    }
    return std::make_unique<StoredReplica>(
        std::move(platter),
        statemachine::ReplicaOptions{.workers = setup.workers,
                                     .execution = setup.execution,
                                     .cut_allowance_bytes = setup.cut_allowance_bytes,
                                     .sessions_max = statemachine::SessionOptions{}.sessions_max,
                                     .support = versions},
        setup.mode, options);
  }
  void restart() {
    replica_.reset();
    replica_ = start_on(platter_);
  }

  /// Returns the sequence number of the value.
  std::uint64_t decide(const std::vector<TestCommand>& commands) {
    ++instance_;
    const statemachine::Bytes batch = statemachine::plain_batch(commands, instance_);
    for (statemachine::Replica* each : {&reference_, &as_engine()}) {
      each->push(batch, statemachine::value_id(instance_), instance_);
      each->poll();
    }
    return instance_;
  }
  void order_upgrade(const consensus::Versions& versions) {
    ++instance_;
    reference_.push_upgrade(versions, instance_);
    replica_->push_upgrade(versions, instance_);
    reference_.poll();
    replica_->poll();
  }
  TestCommand write(statemachine::Bytes body, std::uint8_t service = statemachine::kKv) {
    ++commands_;
    const std::uint64_t acked_below = commands_ > 100 ? commands_ - 100 : 1;
    return {session_, commands_, std::move(body), service, 0, acked_below};
  }
  TestCommand put(const std::string& key, const std::string& value) {
    return write(statemachine::kv_body(statemachine::kv::KvOp::kPut, key, value));
  }
  TestCommand insert(std::uint64_t key, const std::string& value) {
    return write(statemachine::to_bytes(statemachine::btree::insert_body(key, value)),
                 statemachine::kBtree);
  }
  /// Changes some key classes of both trees, and a service that is stored as a whole.
  void write_to_all_services() {
    std::vector<TestCommand> commands;
    for (std::uint64_t i = 0; i < 12; ++i) {
      const std::string value = std::string(900, 'v') + std::to_string(instance_);
      commands.push_back(put("key" + std::to_string((i + instance_) % 20), value));
      commands.push_back(insert((i + instance_) % 20 << 40U, value));
    }
    commands.push_back(
        write(statemachine::kv_body(statemachine::kv::KvOp::kIncrement, "n", "", 1)));
    commands.push_back(write(statemachine::to_bytes("entry"), statemachine::kJournal));
    decide(commands);
  }

  std::uint32_t unit_of_key(const std::string& key) const {
    return replica_->storage().units.unit_of(
        statemachine::class_id(statemachine::kKv, statemachine::key_class_of_key(key)));
  }
  void expect_same_state() {
    const statemachine::StateHashes hashes = replica_->hashes();
    EXPECT_EQ(hashes.recomputed, reference_.hashes().recomputed);
    EXPECT_EQ(hashes.kept, hashes.recomputed);
  }
  void expect_same_state_after_restart() {
    restart();
    EXPECT_EQ(raw(replica_->store->held()), instance_);
    ASSERT_TRUE(replica_->load()) << store_messages();
    expect_same_state();
  }

  std::shared_ptr<support::Platter> platter_ =
      std::make_shared<support::Platter>(GetParam().has_default_sizes ? 12'288 : 2'048);
  statemachine::Replica reference_{0,
                                   {.sessions_max = statemachine::SessionOptions{}.sessions_max}};
  std::unique_ptr<StoredReplica> replica_;
  std::uint64_t instance_ = 0;
  std::uint64_t session_ = 0;
  std::uint64_t commands_ = 0;

 private:
  statemachine::Replica& as_engine() { return *replica_; }
};

}  // namespace annulus::recovery
