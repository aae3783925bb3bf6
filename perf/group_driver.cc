// The program that perf/groups.py runs under callgrind. It sends the same commands to a cluster of
// one or more groups with a replica each, and exits with 0 only if every reply was right.
#include <cstdio>
#include <cstdlib>
#include <random>
#include <string>
#include <string_view>

#include "perf/instruction_driver/checked_load.h"
#include "services/btree/btree.h"
#include "services/kv/kv_codec.h"
#include "services/redis/body.h"

namespace annulus::perf {
namespace {

namespace btree = statemachine::btree;
namespace kv = statemachine::kv;
using Commands = std::vector<PlannedCommand>;

constexpr std::uint8_t kTreeService = 2;
constexpr std::uint64_t kTreeKeys = 1U << 17U;
constexpr std::uint64_t kRangeKeys = 1'000;
constexpr std::uint32_t kBatchCommands = 50;
constexpr std::uint64_t kCountedCommands = 6'400;
constexpr std::string_view kLimiterScript =
    "local calls = redis.call('INCR', KEYS[1]) "
    "if calls == 1 then redis.call('EXPIRE', KEYS[1], 2592000) end return calls";

struct GroupWorkload {
  Commands setup;
  Commands counted;
};

template <typename Request>
PlannedCommand plan(std::uint8_t service, const Request& request) {
  PlannedCommand command{.service = service, .reply = std::nullopt};
  if (read_only(request.op)) command.flags = statemachine::kReadOnly;
  command.body.resize(body_bytes(request));
  encode(request, command.body);
  return command;
}

/// Executes a command on a tree without replication, and expects its reply of the cluster.
PlannedCommand plan_on(btree::BtreeService& model, const btree::BtreeRequest& request) {
  static std::vector<std::byte> memory(statemachine::kReplyBytesMax);
  PlannedCommand planned = plan(kTreeService, request);
  std::array<statemachine::Replies::Entry, 1> entries;
  statemachine::Replies replies(memory, entries, statemachine::kReplyBytesMax);
  const statemachine::Command command{nullptr, planned.body};
  model.execute({&command, 1}, replies);
  const std::span<const std::byte> reply = replies.bytes(entries[0]);
  planned.reply.emplace(reply.begin(), reply.end());
  return planned;
}

GroupWorkload plan_ranges() {
  GroupWorkload workload;
  btree::BtreeService model({.service = kTreeService, .limit_bytes = 64U << 20U});
  for (std::uint64_t key = 0; key < kTreeKeys; ++key) {
    workload.setup.push_back(plan_on(
        model,
        {.op = btree::BtreeOp::kInsert, .key = key, .value = std::as_bytes(std::span{&key, 1})}));
  }
  std::mt19937_64 random;
  while (workload.counted.size() < kCountedCommands) {
    const std::uint64_t first = random() % (kTreeKeys - kRangeKeys);
    workload.counted.push_back(plan_on(
        model, {.op = btree::BtreeOp::kRange, .key = first, .last = first + kRangeKeys - 1}));
  }
  return workload;
}

Commands plan_scripts(std::string_view reply) {
  Commands commands;
  while (commands.size() < kCountedCommands) {
    const std::string key = "calls:" + std::to_string(commands.size());
    const std::array<std::string_view, 4> arguments{"EVAL", kLimiterScript, "1", key};
    PlannedCommand& command =
        commands.emplace_back(PlannedCommand{.service = CountedCluster::kKvService});
    command.body.resize(kv::redis::body_bytes(arguments));
    kv::redis::encode({.time = 1'700'000'000'000}, arguments, command.body);
    const auto bytes = std::as_bytes(std::span(reply));
    command.reply.emplace(bytes.begin(), bytes.end());
  }
  return commands;
}

Commands plan_long_updates(std::byte filling) {
  const std::vector<std::byte> value(1'024, filling);
  Commands commands;
  for (std::uint64_t key = 0; key < kCountedCommands; ++key) {
    commands.push_back(
        plan(CountedCluster::kKvService,
             kv::KvRequest{
                 .op = kv::KvOp::kPut, .key = std::as_bytes(std::span{&key, 1}), .value = value}));
  }
  return commands;
}

void divide(tools::ClusterConfig& config, std::uint32_t groups) {
  config.hash_tags = true;
  config.partitions = groups;
  config.services.push_back({.name = "btree"});
  for (std::uint32_t i = 0; i < groups && groups > 1; ++i) {
    config.nodes[config.nodes.size() - groups + i].partitions = consensus::PartitionMask{1U << i};
    if (i != 0) config.services.back().partitions_begin.push_back(i * kTreeKeys / groups);
  }
}

Status run_groups(std::string_view name, std::uint32_t groups) {
  GroupWorkload workload;
  if (name == "ranges") workload = plan_ranges();
  if (name == "scripts") workload = {plan_scripts(":1\r\n"), plan_scripts(":2\r\n")};
  if (name == "updates")
    workload = {plan_long_updates(std::byte{1}), plan_long_updates(std::byte{2})};
  if (workload.counted.empty() || groups == 0 || groups > consensus::kPartitionsMax) {
    return Error{"usage: group_driver ranges|scripts|updates GROUPS, with 1 to 16 groups"};
  }
  auto cluster =
      CountedCluster::create(1, groups, [groups](auto& config) { divide(config, groups); });
  if (!cluster) return cluster.error();
  CheckedLoad load(**cluster, kBatchCommands);
  if (Status opened = load.open_sessions(); !opened) return opened;
  if (Status filled = load.run(workload.setup); !filled) return filled;
  (*cluster)->start_counting();
  Status ran = load.run(workload.counted);
  (*cluster)->stop_counting();
  std::printf("%zu\n", workload.counted.size());
  return ran;
}

}  // namespace
}  // namespace annulus::perf

int main(int argc, char** argv) {
  const auto groups =
      static_cast<std::uint32_t>(argc == 3 ? std::strtoul(argv[2], nullptr, 10) : 0);
  const annulus::Status status = annulus::perf::run_groups(argc == 3 ? argv[1] : "", groups);
  if (!status) std::fprintf(stderr, "error: %s\n", status.error().message.c_str());
  return status ? 0 : 1;
}
