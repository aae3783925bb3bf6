// The CPU cost of a command where it is executed and where it comes from: the engine with one
// worker (sequencer, key-value write, cached answer, reply), the session directory alone, and the
// native client (submit, index and completion, against a transport that only answers). Batches have
// 50 commands with keys and values of 8 bytes.
#include <benchmark/benchmark.h>

#include <array>
#include <cstring>
#include <deque>
#include <memory>
#include <vector>

#include "dataplane/hash.h"
#include "services/kv/kv_codec.h"
#include "services/kv_service/kv_service.h"
#include "statemachine/batch/batch_indexer.h"
#include "statemachine/client.h"
#include "statemachine/execution/engine.h"

namespace annulus::statemachine {
namespace {

using consensus::Instance;
using consensus::NodeId;

constexpr std::uint32_t kBatch = 50;
constexpr std::uint8_t kKv = 1;
constexpr std::uint64_t kCluster = 3;

kv::KvRequest put(const std::uint64_t& key, const std::uint64_t& value) {
  return {.op = kv::KvOp::kPut,
          .key = std::as_bytes(std::span{&key, 1}),
          .value = std::as_bytes(std::span{&value, 1})};
}

std::uint32_t put_bytes() { return kv::body_bytes(put(0, 0)); }

std::shared_ptr<const RoutingServices> kv_routing() {
  const auto routing = std::make_shared<RoutingServices>();
  routing->by_id.resize(kKv);
  routing->by_id.push_back(
      std::make_unique<kv::KvService>(kv::KvOptions{.service = kKv, .limit_bytes = 1U << 20U}));
  return routing;
}

/// Opens `count` sessions of the given window and returns their ids.
std::vector<std::uint64_t> open_sessions(SessionDirectory& directory, std::uint64_t count,
                                         std::uint32_t window) {
  const OpenSession request{static_cast<std::uint8_t>(SystemCommand::kOpenSession), 1, 8, window};
  std::vector<std::uint64_t> ids(count);
  for (std::uint64_t i = 0; i < count; ++i) {
    CHECK(directory.open({NodeId{1}, 1, i + 1}, request, Instance{1}, ids[i]) ==
          CommandStatus::kOk);
  }
  return ids;
}

/// The sequencer's worst case, in which every command of a batch is a run of its own.
void session_directory(benchmark::State& state) {
  SessionDirectory directory({});
  const auto ids = open_sessions(directory, static_cast<std::uint64_t>(state.range(0)), 64);
  // A stride that visits every session before it comes back to the first.
  const std::size_t stride = 7'919 % ids.size();
  std::size_t at = 0;
  std::size_t visited = 0;
  std::uint64_t sequence = 1;
  std::uint64_t instance = 1;
  for (auto _ : state) {
    std::array<SessionRun, kBatch> runs;
    for (SessionRun& run : runs) {
      run = {.session = ids[at], .first = sequence, .count = 1, .unanswered = 1};
      at += stride;
      if (at >= ids.size()) at -= ids.size();
      if (++visited == ids.size()) visited = 0, ++sequence;
    }
    if (!directory.accepts(runs)) {
      state.SkipWithError("new writes were not accepted");
      return;
    }
    directory.admit(runs, Instance{++instance});
    directory.end_batch();
  }
  state.SetItemsProcessed(state.iterations() * kBatch);
}
BENCHMARK(session_directory)->ArgName("sessions")->Arg(64)->Arg(100'000);

/// An engine with its service and rings, and batches of random puts for it.
class WorkerLoad {
 public:
  static constexpr std::uint32_t kBatches = 32;  // of one round

  WorkerLoad(std::uint64_t keys, bool replying) : keys_(keys), replying_(replying) {
    // Memory is touched first here, not in what is measured.
    for (std::uint64_t done = 0; done < 3 * keys; done += kBatches * kBatch) {
      fill();
      run();
    }
  }

  void fill() {
    for (std::uint32_t i = 0; i < kBatches; ++i) {
      dataplane::Slice bytes = make_batch();
      const consensus::Value value{
          {NodeId{5}, 1, sequence_}, 0, consensus::kAllPartitions, bytes.size()};
      deliveries_.push(
          {consensus::DeliveryKind::kDecided, Instance{sequence_}, value, std::move(bytes), 0});
    }
  }
  void run() {
    while (engine_.executed() != Instance{sequence_}) {
      engine_.poll(0, kBatches);
      while (replies_.front() != nullptr) replies_.pop();
    }
  }
  bool all_executed() const {
    const WorkerCounters& counters = engine_.counters();
    return counters[WorkerCounter::kExecuted].get() == sequence_ * kBatch &&
           counters[WorkerCounter::kRouted].get() == 0;
  }

 private:
  dataplane::Slice make_batch() {
    dataplane::Slice bytes = pool_.allocate();
    auto* at = bytes.mutable_data();
    *reinterpret_cast<BatchHeader*>(at) = {
        .version = kBatchVersion,
        .count = kBatch,
        .proposer = 5,
        .epoch = 1,
        .sequence = ++sequence_,
        .mask = raw(consensus::kAllPartitions),
        .reply_address = 1,
        .reply_port = 1,
        .replier = replying_ ? std::uint16_t{0} : std::uint16_t{1}};
    at += sizeof(BatchHeader);
    for (std::uint32_t i = 0; i < kBatch; ++i) {
      random_ ^= random_ << 13, random_ ^= random_ >> 7, random_ ^= random_ << 17;
      const std::size_t s = random_ % ids_.size();
      const std::uint64_t command = next_[s]++;
      *reinterpret_cast<CommandHeader*>(at) = {
          .session = ids_[s],
          .sequence = command,
          .bytes = put_bytes(),
          .acked_distance = static_cast<std::uint16_t>(std::min<std::uint64_t>(command - 1, 512)),
          .service = kKv,
          .flags = 0};
      const std::uint64_t key = (random_ >> 20) % keys_;
      kv::encode(put(key, command), {at + sizeof(CommandHeader), put_bytes()});
      at += command_bytes(put_bytes());
    }
    const auto used = static_cast<std::uint32_t>(at - bytes.mutable_data());
    bytes.truncate(indexer_.append_index({bytes.mutable_data(), bytes.size()}, used));
    return bytes;
  }
  static EngineOptions options() {
    EngineOptions options;
    options.node = NodeId{9};
    return options;
  }

  const std::uint64_t keys_;
  const bool replying_;
  dataplane::BufferPool pool_{128, 8'192};
  static_assert(sizeof(BatchHeader) + kBatch * command_bytes(32) + index_bytes(kBatch, kBatch) <=
                8'192);
  BatchIndexer indexer_{kv_routing()};
  kv::KvService kv_{{.service = kKv, .limit_bytes = std::uint64_t{1} << 30}};
  dataplane::SpscRing<consensus::Delivery> deliveries_{64};
  consensus::ReplyRings replies_{64};
  dataplane::SpscRing<consensus::Proposal> proposals_{2};
  Engine engine_{options(), {nullptr, &kv_}, {deliveries_, replies_, proposals_}};
  std::vector<std::uint64_t> ids_ = open_sessions(engine_.state().engine.sessions, 64, 1'024);
  std::vector<std::uint64_t> next_ = std::vector<std::uint64_t>(ids_.size(), 1);
  std::uint64_t sequence_ = 0;
  std::uint64_t random_ = 88'172'645'463'325'252ull;
};

void worker(benchmark::State& state) {
  WorkerLoad load(static_cast<std::uint64_t>(state.range(0)), state.range(1) != 0);
  for (auto _ : state) {
    state.PauseTiming();
    load.fill();
    state.ResumeTiming();
    load.run();
  }
  if (!load.all_executed()) state.SkipWithError("not every command was indexed and executed");
  state.SetItemsProcessed(state.iterations() * WorkerLoad::kBatches * kBatch);
}
BENCHMARK(worker)->ArgNames({"keys", "replying"})->ArgsProduct({{10'000, 1'000'000}, {0, 1}});

/// Takes every Submit, and answers its commands with empty replies when told to.
class AnsweringTransport final : public dataplane::Transport {
 public:
  std::uint32_t receive(Nanos, std::span<dataplane::RxFrame> frames) override {
    std::uint32_t count = 0;
    for (; count < frames.size() && !answers_.empty(); ++count) {
      frames[count] = std::move(answers_.front());
      answers_.pop_front();
    }
    return count;
  }
  void transmit(Nanos, std::span<dataplane::TxFrame> frames) override {
    for (dataplane::TxFrame& frame : frames) {
      // Probes carry no batch.
      if (frame.payload) asked_.push_back(std::move(frame.payload));
    }
  }
  Status join(const dataplane::Endpoint&) override { return {}; }
  dataplane::Endpoint endpoint() const override { return {1, 1}; }
  std::uint32_t frame_bytes_max() const override { return 65'000; }

  void answer() {
    for (const dataplane::Slice& batch : asked_) answers_.push_back({{1, 2}, reply_to(batch), {}});
    asked_.clear();
  }

 private:
  dataplane::Slice reply_to(const dataplane::Slice& batch) {
    std::uint32_t count = 0;
    CHECK(parse_batch(batch.bytes(), commands_, count));
    const auto& header = *reinterpret_cast<const BatchHeader*>(batch.data());
    dataplane::Slice frame = pool_.allocate();
    auto* head = reinterpret_cast<dataplane::FrameHeader*>(frame.mutable_data());
    auto* reply = reinterpret_cast<consensus::Reply*>(head + 1);
    auto* at = reinterpret_cast<std::byte*>(reply + 1);
    std::byte* const stream = at;
    for (std::uint32_t i = 0; i < count; ++i) {
      const bool open = commands_[i].header->service == kSystemService;
      const ReplyEntry entry{static_cast<std::uint16_t>(i), 0, 0, open ? 8u : 0u};
      std::memcpy(at, &entry, sizeof entry);
      at += sizeof entry;
      if (open) {
        std::memcpy(at, &++opened_, 8);
        at += 8;
      }
    }
    const auto bytes = static_cast<std::uint32_t>(at - stream);
    *reply = {{header.proposer, header.epoch, header.sequence}, {}, 0, 0, bytes, {0, 1, bytes}};
    seal_frame(*head, static_cast<std::uint8_t>(consensus::MessageType::kReply), sizeof *reply,
               bytes, dataplane::hash_bytes({stream, bytes}),
               {kCluster, 8, 0, 1, 1, header.sequence.get()});
    frame.truncate(static_cast<std::uint32_t>(at - frame.data()));
    return frame;
  }

  dataplane::BufferPool pool_{256, 4'096};
  std::vector<Command> commands_{kCommandsPerBatchMax};
  std::deque<dataplane::Slice> asked_;
  std::deque<dataplane::RxFrame> answers_;
  std::uint64_t opened_ = 0;
};

struct CountingSink final : CompletionSink {
  void on_completions(std::span<const Completion> completions, Nanos) override {
    for (const Completion& c : completions) ok += c.status == CommandStatus::kOk;
  }
  std::uint64_t ok = 0;
};

void client(benchmark::State& state) {
  consensus::Configuration configuration;
  configuration.acceptors.push_back({NodeId{1}, {1, 2}});
  configuration.learners.push_back({NodeId{2}, {1, 3}, consensus::kAllPartitions});
  configuration.versions = consensus::Versions::at_level(consensus::kNewestLevel);
  AnsweringTransport transport;
  CountingSink sink;
  Client client({.cluster = kCluster, .batch_commands = kBatch, .routing = kv_routing()},
                configuration, transport, sink);
  const SessionHandle session = *client.open_session(1'024);
  Nanos now = kSecond;
  const auto step = [&] {
    client.poll(now, 64);
    transport.answer();
    client.poll(now += kMicrosecond, 64);
  };
  while (!client.session_ready(session)) step();
  std::uint64_t tag = 0;
  for (auto _ : state) {
    const std::uint64_t began = dataplane::cycles_now();
    for (std::uint32_t i = 0; i < 8 * kBatch; ++i) {
      std::span<std::byte> body;
      if (client.submit(session, kKv, 0, put_bytes(), ++tag, now, body) !=
          SubmitOutcome::kAccepted) {
        state.SkipWithError("submit refused");
        return;
      }
      kv::encode(put(tag, tag), body);
    }
    now += kMillisecond;
    client.poll(now, 64);
    std::uint64_t cycles = dataplane::cycles_now() - began;
    transport.answer();
    const std::uint64_t again = dataplane::cycles_now();
    client.poll(now += kMicrosecond, 64);
    cycles += dataplane::cycles_now() - again;
    state.SetIterationTime(static_cast<double>(cycles) / dataplane::TscClock::cycles_per_nano() /
                           1e9);
  }
  if (sink.ok != tag) state.SkipWithError("not every command was answered");
  state.SetItemsProcessed(state.iterations() * 8 * kBatch);
}
BENCHMARK(client)->UseManualTime();

}  // namespace
}  // namespace annulus::statemachine

BENCHMARK_MAIN();
