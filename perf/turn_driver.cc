// The program that perf/longest_turn.py runs under callgrind. It inserts new keys into a cluster
// with logs and checkpoints on disk, perhaps runs one command on all of them, and makes callgrind
// write one dump for each turn of a worker. One thread polls all stages in simulated time. It exits
// with 0 only if every reply was right.
#include <valgrind/callgrind.h>

#include <chrono>
#include <cstdio>
#include <cstdlib>
#include <cstring>
#include <string>
#include <thread>

#include "dataplane/core_loop.h"
#include "node/assembly/node.h"
#include "node/embedding/cluster_layout.h"
#include "services/kv/kv_codec.h"
#include "services/redis/body.h"

namespace annulus::perf {
namespace {

namespace kv = statemachine::kv;

constexpr std::uint8_t kKvService = 1;
/// A worker begins another batch until it has executed 256 commands, so this gives the longest
/// turns: two batches each.
constexpr std::uint32_t kBatchCommands = 255;
constexpr std::uint32_t kWaveCommands = 16 * kBatchCommands;
constexpr std::uint32_t kSessions = 8;
constexpr std::uint32_t kSessionWindow = 1'024;
constexpr Nanos kTimePerCommand = kMicrosecond;
constexpr Nanos kIdleStep = 100 * kMicrosecond;
constexpr Nanos kTimeout = 60 * kSecond;
constexpr std::uint32_t kBudget = dataplane::LoopOptions{}.budget;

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

class GrowingCluster final : public statemachine::CompletionSink {
 public:
  explicit GrowingCluster(const Arguments& arguments)
      : arguments_(arguments),
        config_(cluster_config(arguments)),
        ring_(tools::ring_configuration(config_)),
        network_(tools::local_endpoints(config_, 1), {}) {}
  ~GrowingCluster() { network_.clear(); }

  Status start();
  /// The store must then have all keys that were inserted since the last FLUSHDB or SWAPDB.
  Status insert_keys(std::uint64_t count);
  /// Sends a Redis command for each number below `count`, which follows the words twice.
  Status add_numbered(std::vector<std::string_view> words, std::uint8_t database,
                      std::uint64_t count);
  Status run_command(const std::vector<std::string_view>& words, std::uint8_t database);
  /// Sends FLUSHDB as a proxy does.
  Status flush_database() {
    submit({.op = kv::KvOp::kClear});
    return await_answers();
  }
  void expect_no_keys() { inserted_ = 0; }
  /// Prints the counters that show what the workers did besides inserting.
  void print_counters() const;

  void on_completions(std::span<const statemachine::Completion> completions, Nanos now) override;

 private:
  std::span<std::byte> submit(std::size_t bytes, bool is_read);
  void submit(const kv::KvRequest& request) {
    kv::encode(request, submit(kv::body_bytes(request), kv::read_only(request.op)));
  }
  void submit(const std::vector<std::string_view>& words, std::uint8_t database) {
    kv::redis::encode({.database = database}, words, submit(kv::redis::body_bytes(words), false));
  }
  Status await_answers() {
    return run_until([this] { return answered_ == submitted_; });
  }
  template <typename Condition>
  Status run_until(const Condition& is_done);
  bool run_round();

  const Arguments arguments_;
  const tools::ClusterConfig config_;
  const consensus::Configuration ring_;
  dataplane::LocalSwitch network_;
  // The nodes refer to the client's batches, so they are destroyed before it.
  std::unique_ptr<statemachine::Client> client_;
  std::vector<std::unique_ptr<tools::Node>> nodes_;
  dataplane::Registry registry_;
  std::vector<dataplane::Stage*> workers_;
  std::vector<dataplane::Stage*> other_stages_;
  std::vector<statemachine::SessionHandle> sessions_;
  Nanos now_ = kSecond;
  std::uint64_t submitted_ = 0;
  std::uint64_t answered_ = 0;
  std::uint64_t inserted_ = 0;  // including those that are not answered yet
  std::string last_reply_;
  Status status_;
};

Status GrowingCluster::start() {
  for (std::uint32_t index = 0; index < config_.nodes.size(); ++index) {
    dataplane::Transport& transport = network_.transport(index);
    if (Status joined = transport.join(config_.group); !joined) return joined;
    auto node = tools::make_node({.cluster = config_,
                                  .ring = ring_,
                                  .node = config_.nodes[index],
                                  .transport = transport,
                                  .bootstrap = true,
                                  .workers = arguments_.workers},
                                 tools::service_factory(config_.services));
    if (!node) return node.error();
    nodes_.push_back(std::move(node).value());
    nodes_.back()->add_counters(registry_);
    for (dataplane::Stage* stage : nodes_.back()->stages()) {
      const bool is_worker = std::string_view(stage->name()).starts_with("worker");
      (is_worker ? workers_ : other_stages_).push_back(stage);
    }
  }
  statemachine::ClientOptions options = tools::client_options(config_, consensus::kNoNode);
  options.batch_commands = kBatchCommands;
  options.batch_wait = 0;
  client_ = std::make_unique<statemachine::Client>(options, ring_,
                                                   network_.transport(network_.size() - 1), *this);
  while (sessions_.size() < kSessions) {
    const auto session = client_->open_session(kSessionWindow);
    if (!session) return session.error();
    sessions_.push_back(*session);
    if (Status opened = run_until([&] { return client_->session_ready(*session); }); !opened) {
      return opened;
    }
  }
  return {};
}

/// Each wave begins with a tick of the store's clock, as a proxy sends them.
Status GrowingCluster::insert_keys(std::uint64_t count) {
  const std::uint64_t end = inserted_ + count;
  const std::vector<std::byte> value(arguments_.value_bytes, std::byte{'v'});
  while (inserted_ < end) {
    submit({.op = kv::KvOp::kTime, .first = now_ / kMillisecond});
    for (std::uint32_t i = 1; i < kWaveCommands && inserted_ < end; ++i, ++inserted_) {
      submit(
          {.op = kv::KvOp::kPut, .key = std::as_bytes(std::span{&inserted_, 1}), .value = value});
    }
    if (Status answered = await_answers(); !answered) return answered;
    now_ += kWaveCommands * kTimePerCommand;
  }
  submit({.op = kv::KvOp::kCount});
  if (Status answered = await_answers(); !answered) return answered;
  const u64le expected = inserted_;
  if (last_reply_ != std::string_view(reinterpret_cast<const char*>(&expected), sizeof expected)) {
    return Error{"the store does not have as many keys as were inserted"};
  }
  return {};
}

Status GrowingCluster::add_numbered(std::vector<std::string_view> words, std::uint8_t database,
                                    std::uint64_t count) {
  words.resize(words.size() + 2);
  for (std::uint64_t i = 0; i < count; ++i) {
    const std::string number = std::to_string(i);
    words.end()[-2] = words.back() = number;
    submit(words, database);
    if (i % (kWaveCommands / 4) != 0) continue;
    if (Status answered = await_answers(); !answered) return answered;
  }
  return await_answers();
}

Status GrowingCluster::run_command(const std::vector<std::string_view>& words,
                                   std::uint8_t database) {
  submit(words, database);
  if (Status answered = await_answers(); !answered) return answered;
  if (last_reply_ == "+OK\r\n") return {};
  return Error{std::string(words[0]) + " was answered " + last_reply_};
}

std::span<std::byte> GrowingCluster::submit(std::size_t bytes, bool is_read) {
  std::span<std::byte> body;
  const auto outcome = client_->submit(sessions_[submitted_ % kSessions], kKvService,
                                       is_read ? statemachine::kReadOnly : 0,
                                       static_cast<std::uint32_t>(bytes), submitted_, now_, body);
  CHECK(outcome == statemachine::SubmitOutcome::kAccepted && "a wave fits the client's windows");
  ++submitted_;
  return body;
}

void GrowingCluster::on_completions(std::span<const statemachine::Completion> completions, Nanos) {
  answered_ += completions.size();
  for (const statemachine::Completion& completion : completions) {
    if (completion.status != statemachine::CommandStatus::kOk) {
      status_ = Error{"command " + std::to_string(completion.tag) +
                      " failed: " + to_string(completion.status)};
    }
    if (completion.tag + 1 != submitted_) continue;
    last_reply_.assign(reinterpret_cast<const char*>(completion.reply.data()),
                       completion.reply.size());
  }
}

template <typename Condition>
Status GrowingCluster::run_until(const Condition& is_done) {
  for (const Nanos deadline = now_ + kTimeout; status_ && !is_done();) {
    if (now_ > deadline) return Error{"the cluster has stopped answering"};
    if (run_round()) continue;
    // The disk works in real time. Simulated time passes more slowly, so no timeout comes early.
    std::this_thread::sleep_for(std::chrono::nanoseconds(10 * kIdleStep));
    now_ += kIdleStep;
  }
  return status_;
}

/// The other stages run until they have nothing to do, so the workers find a queue of batches.
bool GrowingCluster::run_round() {
  bool has_worked = false;
  for (std::uint32_t work = 1; work != 0; has_worked |= work != 0) {
    work = client_->poll(now_, kBudget).work;
    for (dataplane::Stage* stage : other_stages_) work += stage->poll(now_, kBudget).work;
  }
  const std::string trigger = std::to_string(inserted_);
  for (dataplane::Stage* worker : workers_) {
    CALLGRIND_TOGGLE_COLLECT;
    has_worked |= worker->poll(now_, kBudget).work != 0;
    CALLGRIND_TOGGLE_COLLECT;
    CALLGRIND_DUMP_STATS_AT(trigger.c_str());
  }
  return has_worked;
}

void GrowingCluster::print_counters() const {
  for (const dataplane::Registry::Group& group : registry_.groups()) {
    for (std::size_t i = 0; i < group.names.size(); ++i) {
      const std::string name = group.stage + "." + group.names[i];
      if (name == "audit.classes_verified" || name == "checkpoint.done" ||
          name.ends_with(".images_written")) {
        std::printf("%s: %lu\n", name.c_str(), group.values[i].get());
      }
    }
  }
}

/// Builds what the command works on, before instructions are counted.
Status prepare(GrowingCluster& cluster, const Arguments& arguments) {
  constexpr std::uint64_t kOtherKeys = 10'000;
  if (arguments.command == "insert") return {};
  if (arguments.command == "rename")
    return cluster.add_numbered({"ZADD", "old"}, 2, arguments.keys);
  const Status added = cluster.add_numbered({"SET"}, 2, kOtherKeys);
  return added ? cluster.insert_keys(arguments.keys) : added;
}

/// Inserts follow the command, so that the work that it has left for later is counted too.
Status run_counted(GrowingCluster& cluster, const Arguments& arguments) {
  Status status;
  if (arguments.command == "rename") status = cluster.run_command({"RENAME", "old", "new"}, 2);
  if (arguments.command == "swapdb") status = cluster.run_command({"SWAPDB", "0", "1"}, 0);
  if (arguments.command == "flushdb") status = cluster.flush_database();
  cluster.expect_no_keys();
  return status ? cluster.insert_keys(arguments.keys) : status;
}

Status run_driver(const Arguments& arguments) {
  GrowingCluster cluster(arguments);
  Status status = cluster.start();
  if (status) status = prepare(cluster, arguments);
  if (!status) return status;
  CALLGRIND_START_INSTRUMENTATION;
  status = run_counted(cluster, arguments);
  CALLGRIND_STOP_INSTRUMENTATION;
  cluster.print_counters();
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
