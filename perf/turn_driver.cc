// The program that perf/longest_turn.py runs under callgrind. It inserts new keys into a cluster
// with logs and checkpoints on disk, perhaps runs one command on all of them, and makes callgrind
// write one dump for each turn of a worker. It exits with 0 only if every reply was right.
#include <cstdio>
#include <cstdlib>
#include <string>

#include "node/embedding/cluster_layout.h"
#include "perf/instruction_driver/checked_load.h"
#include "services/redis/body.h"

namespace annulus::perf {
namespace {

namespace kv = statemachine::kv;

constexpr std::uint8_t kKvService = CountedCluster::kKvService;
/// A worker begins another batch until it has executed 256 commands, so this gives the longest
/// turns: two batches each.
constexpr std::uint32_t kBatchCommands = 255;
constexpr std::uint32_t kWaveCommands = CheckedLoad::kWaveBatches * kBatchCommands;
constexpr Nanos kTimePerCommand = kMicrosecond;

struct Arguments {
  std::string directory;
  std::uint64_t keys = 0;
  std::uint32_t value_bytes = 0;
  std::uint32_t workers = 0;
  std::uint32_t log_mb = 0;
  std::string command;  // "insert", "flushdb", "swapdb" or "rename"
};

/// The store reserves a multiple of its limit, which must fit into valgrind's address space.
tools::ClusterConfig cluster_config(const Arguments& arguments) {
  return tools::local_cluster_config({.acceptors = 1,
                                      .replicas = 1,
                                      .durability = tools::Durability::kDisk,
                                      .directory = arguments.directory,
                                      .log_mb = arguments.log_mb,
                                      .service_names = {{.name = "kv", .memory_mb = 4'096}}});
}

PlannedCommand plan_redis(const std::vector<std::string_view>& words, std::uint8_t database,
                          std::string_view reply) {
  PlannedCommand command{.service = kKvService};
  command.body.resize(kv::redis::body_bytes(words));
  kv::redis::encode({.database = database}, words, command.body);
  const auto bytes = std::as_bytes(std::span(reply));
  command.reply.emplace(bytes.begin(), bytes.end());
  return command;
}

/// Only the status of this request is checked.
PlannedCommand plan_unchecked(const kv::KvRequest& request) {
  PlannedCommand command = plan_request(kKvService, request);
  command.reply.reset();
  return command;
}

/// Fills the empty database 0. Each wave begins with a tick of the store's clock, as a proxy sends
/// them. The trigger of each dump begins with the number of keys so far.
Status insert_keys(CountedCluster& cluster, CheckedLoad& load, const Arguments& arguments) {
  const std::vector<std::byte> value(arguments.value_bytes, std::byte{'v'});
  for (std::uint64_t key = 0; key < arguments.keys;) {
    std::vector wave{
        plan_unchecked({.op = kv::KvOp::kTime, .first = cluster.now() / kMillisecond})};
    for (; wave.size() < kWaveCommands && key < arguments.keys; ++key) {
      wave.push_back(plan_request(
          kKvService,
          {.op = kv::KvOp::kPut, .key = std::as_bytes(std::span{&key, 1}), .value = value}));
    }
    cluster.set_trigger_prefix(std::to_string(key) + " ");
    if (Status answered = load.run(wave); !answered) return answered;
    cluster.advance_time(kWaveCommands * kTimePerCommand);
  }
  return load.run(std::vector{plan_read(kKvService, {.op = kv::KvOp::kCount}, arguments.keys)});
}

/// Sends a Redis command to database 2 for each number below `count`, which follows the words
/// twice.
Status add_numbered(CheckedLoad& load, std::vector<std::string_view> words, std::string_view reply,
                    std::uint64_t count) {
  words.resize(words.size() + 2);
  for (std::uint64_t i = 0; i < count;) {
    std::vector<PlannedCommand> wave;
    for (; wave.size() < kWaveCommands / 4 && i < count; ++i) {
      const std::string number = std::to_string(i);
      words.end()[-2] = words.back() = number;
      wave.push_back(plan_redis(words, 2, reply));
    }
    if (Status answered = load.run(wave); !answered) return answered;
  }
  return {};
}

/// Builds what the command works on, before instructions are counted.
Status prepare(CountedCluster& cluster, CheckedLoad& load, const Arguments& arguments) {
  constexpr std::uint64_t kOtherKeys = 10'000;
  if (arguments.command == "insert") return {};
  if (arguments.command == "rename")
    return add_numbered(load, {"ZADD", "old"}, ":1\r\n", arguments.keys);
  const Status added = add_numbered(load, {"SET"}, "+OK\r\n", kOtherKeys);
  return added ? insert_keys(cluster, load, arguments) : added;
}

std::vector<PlannedCommand> plan_command(const std::string& command) {
  if (command == "rename") return {plan_redis({"RENAME", "old", "new"}, 2, "+OK\r\n")};
  if (command == "swapdb") return {plan_redis({"SWAPDB", "0", "1"}, 0, "+OK\r\n")};
  // A proxy sends FLUSHDB in this form.
  if (command == "flushdb") return {plan_unchecked({.op = kv::KvOp::kClear})};
  return {};
}

/// Prints the counters that show what the workers did besides inserting.
void print_counters(const dataplane::Registry& registry) {
  for (const dataplane::Registry::Group& group : registry.groups()) {
    for (std::size_t i = 0; i < group.names.size(); ++i) {
      const std::string name = group.stage + "." + group.names[i];
      if (name == "audit.classes_verified" || name == "checkpoint.done" ||
          name.ends_with(".images_written")) {
        std::printf("%s: %lu\n", name.c_str(), group.values[i].get());
      }
    }
  }
}

Status run_driver(const Arguments& arguments) {
  auto created = CountedCluster::create({.config = cluster_config(arguments),
                                         .order = CountedCluster::Order::kWorkersLast,
                                         .workers = arguments.workers});
  if (!created) return created.error();
  CountedCluster& cluster = **created;
  CheckedLoad load(cluster, kBatchCommands);
  if (Status opened = load.open_sessions(); !opened) return opened;
  if (Status prepared = prepare(cluster, load, arguments); !prepared) return prepared;
  cluster.set_trigger_prefix(std::to_string(arguments.keys) + " ");
  cluster.start_counting();
  // Inserts follow the command, so that the work that it has left for later is counted too.
  Status status = load.run(plan_command(arguments.command));
  if (status) status = insert_keys(cluster, load, arguments);
  cluster.stop_counting();
  print_counters(cluster.registry());
  return status;
}

}  // namespace
}  // namespace annulus::perf

int main(int argc, char** argv) {
  if (argc != 7) {
    std::fputs("usage: turn_driver DIRECTORY KEYS VALUE_BYTES WORKERS LOG_MB COMMAND\n", stderr);
    return 2;
  }
  const auto number = [&](int index) {
    return static_cast<std::uint32_t>(std::strtoul(argv[index], nullptr, 10));
  };
  const annulus::Status status =
      annulus::perf::run_driver({argv[1], number(2), number(3), number(4), number(5), argv[6]});
  if (!status) std::fprintf(stderr, "error: %s\n", status.error().message.c_str());
  return status ? 0 : 1;
}
