// The first read after a restart waits only for the root, the order since its cut, and its own key
// class, with any that a cross-class command since the cut ties to it. The disk is so slow that
// loading everything takes seconds.
#include <gtest/gtest.h>

#include <cstdio>
#include <string>
#include <vector>

#include "services/btree/btree_classes.h"
#include "services/kv_service/kv_service.h"
#include "statemachine/conditional_group.h"
#include "tests/sim/cluster/testbed.h"
#include "tests/sim/workloads/names.h"
#include "tests/sim/workloads/scripted_client.h"
#include "tests/sim/workloads/workload.h"

namespace annulus::sim {
namespace {

using statemachine::btree::BtreeOp;
using statemachine::btree::BtreeRequest;
using statemachine::kv::KvOp;
using statemachine::kv::KvRequest;

/// A key of the B-tree. There are 64 classes of such keys.
std::uint64_t tree_key(std::uint32_t class_from_end, std::uint64_t number = 0) {
  namespace btree = statemachine::btree;
  return btree::class_first(btree::kKeyClasses - 1 - class_from_end) + number;
}

Draw insert_command(std::uint64_t key, const std::string& value) {
  return to_draw(BtreeRequest{.op = BtreeOp::kInsert, .key = key, .value = as_bytes(value)});
}

struct FirstReadCase {
  const char* name;
  bool is_in_btree;
  bool is_tied;  // The key's last write is a command that spans two classes.
};

class FirstReadTest : public testing::TestWithParam<FirstReadCase> {
 protected:
  static constexpr std::uint32_t kReplica = Testbed::kFirstReplica;
  static constexpr std::uint32_t kTreeClasses = 64;
  static constexpr std::uint64_t kClasses = statemachine::kv::kKeyClasses + kTreeClasses;
  static constexpr Nanos kDiskLatency = 50 * kMillisecond;
  static constexpr const char* kLastValue = "written just before the crash";

  /// What had happened between the restart and the answer.
  struct Wait {
    Nanos time = 0;
    std::uint64_t units_loaded = 0;
    std::uint64_t units_requested = 0;
    double share_read = 0;  // of the bytes that the whole load reads

    /// There is time for two rounds of reads: the engine's own unit, which has the answers of long
    /// commands, and then the classes of the read. The background may load a few units meanwhile.
    bool is_short() const {
      return time < 3 * kDiskLatency && units_loaded <= kClasses / 20 && share_read < 0.15;
    }
  };

  Wait crash_and_read(const std::string& mode) {
    start(mode);
    fill();
    write_until_cut();
    const std::uint64_t cuts = counter("checkpoint", "parts");
    write_mixed_commands(100);
    const Draw read = write_last_value();
    EXPECT_EQ(counter("checkpoint", "parts"), cuts) << "The last writes must follow the cut.";
    EXPECT_NE(counter("checkpoint_file", "image_bytes"), 0U);
    EXPECT_NE(counter("checkpoint_file", "tail_bytes"), 0U);

    bed_->stop_node(kReplica);
    Platter& platter = *bed_->platter(kReplica);
    platter.quality = {.latency_min = kDiskLatency, .latency_max = kDiskLatency};
    platter.bytes_read = platter.blocking_reads = 0;
    const Nanos restarted_at = bed_->now();
    bed_->start_node(kReplica);
    EXPECT_EQ(execute({read}), kLastValue);
    // The stored units are the classes and the unit of the engine itself.
    Wait wait{.time = bed_->now() - restarted_at,
              .units_loaded = kClasses + 1 - counter("loader", "classes_missing"),
              .units_requested = counter("loader", "units_requested")};
    const std::uint64_t bytes_read = platter.bytes_read;
    platter.quality = {};
    EXPECT_TRUE(bed_->run_until([&] { return bed_->holds_state(kReplica); }, 60 * kSecond));
    wait.share_read = static_cast<double>(bytes_read) / static_cast<double>(platter.bytes_read);
    std::printf("%s: %.0f ms after the root's %d reads, %d of %d units, %.1f %% of %d KiB\n",
                mode.c_str(), static_cast<double>(wait.time) / kMillisecond,
                static_cast<int>(platter.blocking_reads), static_cast<int>(wait.units_loaded),
                static_cast<int>(kClasses + 1), 100 * wait.share_read,
                static_cast<int>(platter.bytes_read >> 10U));
    EXPECT_EQ(bed_->failure(), "");
    return wait;
  }

 private:
  void start(const std::string& mode) {
    TestbedOptions options{.clients = 1, .replicas = 1, .log_blocks = 8'192, .has_btree = true};
    options.recovery.mode = mode;
    options.recovery.store.cut_bytes_least = options.recovery.store.replay_bytes = 256U << 10U;
    options.recovery.store.tell = [](const std::string& text) { ADD_FAILURE() << text; };
    bed_.emplace(options);
    bed_->replace_client(0, [this](const auto& client, const auto& ring, auto& transport) {
      auto made = std::make_unique<ScriptedClient>(client, ring, transport);
      client_ = made.get();
      return made;
    });
  }

  std::uint64_t counter(const std::string& stage, const std::string& name) {
    return bed_->counter(kReplica, stage, name);
  }
  /// Returns the last reply.
  std::string execute(const std::vector<Draw>& commands) {
    client_->unsent.assign(commands.begin(), commands.end());
    bed_->wake(Testbed::kFirstClient);
    EXPECT_TRUE(bed_->run_until([&] { return client_->is_idle(); }, 60 * kSecond));
    return client_->last_reply;
  }

  void fill() {
    const std::string value(1'000, 'v');
    for (std::uint32_t round = 0; round < 4; ++round) {
      std::vector<Draw> commands;
      for (std::uint32_t i = 0; i < statemachine::kv::kKeyClasses; ++i) {
        commands.push_back(put_command(key_of_class(i, round), value));
        if (i < kTreeClasses) commands.push_back(insert_command(tree_key(i, round), value));
      }
      execute(commands);
      write_mixed_commands(10 + 10 * round);
    }
  }

  /// A TTL, the clock, a watched transaction, a RENAME, a long value and B-tree commands. They use
  /// six classes from `first` on, and leave those of the first read alone.
  void write_mixed_commands(std::uint32_t first) {
    const std::string expiring = key_of_class(first);
    const std::string watched = key_of_class(first + 1);
    const std::int64_t time = std::int64_t{1'000} * first;
    execute({to_draw(KvRequest{.op = KvOp::kPutTimed,
                               .key = as_bytes(expiring),
                               .value = as_bytes(expiring),
                               .first = time,
                               .last = 5'000}),
             to_draw(KvRequest{.op = KvOp::kTime, .first = time + 1}),
             to_draw(KvOp::kMove, {key_of_class(first + 2), key_of_class(first + 3)}),
             put_command(key_of_class(first + 4), std::string(100'000, 'l')),
             insert_command(tree_key(first / 10 + 2, 9), "inserted"),
             to_draw(BtreeRequest{.op = BtreeOp::kDelete, .key = tree_key(first / 10 + 20)})});
    const std::string versions = execute({to_draw(KvOp::kWatchKeys, {watched})});
    const statemachine::kv::KvHead unchanged{
        .op = static_cast<std::uint8_t>(KvOp::kUnchanged), .wide = 1, .extra = 1};
    Draw group = empty_group();
    statemachine::make_conditional(*reinterpret_cast<statemachine::AtomicHead*>(group.body.data()));
    append_part(group,
                {kKvService, true, as_string(std::as_bytes(std::span{&unchanged, 1})) + versions});
    append_part(group, put_command(key_of_class(first + 5), "in a transaction"));
    execute({group});
  }

  /// Returns when a root is on disk that has all writes so far.
  void write_until_cut() {
    execute({put_command(key_of_class(kTiedClass), kLastValue)});
    for (const std::uint64_t cuts = counter("checkpoint", "parts");
         counter("checkpoint", "parts") == cuts && !HasFailure();) {
      execute({put_command(key_of_class(0), std::string(20'000, 'f'))});
      bed_->run_for(5 * kMillisecond);
    }
    bed_->run_for(20 * kMillisecond);
    EXPECT_EQ(counter("checkpoint", "done"), counter("checkpoint", "begun"));
  }

  /// Returns the command that reads it. Its class is the last that the background loads of its
  /// service.
  Draw write_last_value() {
    if (GetParam().is_in_btree) {
      Draw group = empty_group();
      append_part(group, insert_command(tree_key(1), "tied"));
      append_part(group, insert_command(tree_key(0), kLastValue));
      execute({GetParam().is_tied ? group : insert_command(tree_key(0), kLastValue)});
      return to_draw(BtreeRequest{.op = BtreeOp::kRead, .key = tree_key(0)});
    }
    const std::string key = key_of_class(kTiedClass + 1);
    execute({GetParam().is_tied ? to_draw(KvOp::kMove, {key_of_class(kTiedClass), key})
                                : put_command(key, kLastValue)});
    return to_draw(KvRequest{.op = KvOp::kRead, .key = as_bytes(key)});
  }

  static constexpr std::uint32_t kTiedClass = statemachine::kv::kKeyClasses - 2;

  std::optional<Testbed> bed_;
  ScriptedClient* client_ = nullptr;
};

INSTANTIATE_TEST_SUITE_P(All, FirstReadTest,
                         testing::Values(FirstReadCase{"kv", false, false},
                                         FirstReadCase{"kv_after_rename", false, true},
                                         FirstReadCase{"btree", true, false},
                                         FirstReadCase{"btree_after_transaction", true, true}),
                         [](const auto& each) { return std::string(each.param.name); });

TEST_P(FirstReadTest, WaitsOnlyForItsOwnClassAndThoseTiedToIt) {
  const Wait wait = crash_and_read("ranges");
  EXPECT_TRUE(wait.is_short());
  EXPECT_EQ(wait.units_requested, GetParam().is_tied ? 2U : 1U);
}

TEST_P(FirstReadTest, WaitsForEverythingInClassicMode) {
  const Wait wait = crash_and_read("classic");
  EXPECT_FALSE(wait.is_short());
  EXPECT_GT(wait.time, 100 * kDiskLatency);
  EXPECT_GE(wait.units_loaded, kClasses);
  EXPECT_EQ(wait.share_read, 1);
}

}  // namespace
}  // namespace annulus::sim
