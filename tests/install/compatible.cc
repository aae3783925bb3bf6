// Uses the promised API as a program would: include paths, names, signatures, the order of fields,
// and what has to be overridden. install.py compiles and links it against the installed tree. If
// that fails, fix the header: a new field comes last and has an initializer, and a new virtual
// function has a body.
#include <annulus/client.h>
#include <annulus/cluster.h>
#include <annulus/main.h>
#include <annulus/service.h>
#include <annulus/testing.h>

#include "consensus/ring.h"
#include "consensus/types.h"
#include "dataplane/buffer.h"
#include "dataplane/clock.h"
#include "dataplane/counters.h"
#include "dataplane/hash.h"
#include "dataplane/local/local_transport.h"
#include "dataplane/result.h"
#include "dataplane/stage.h"
#include "dataplane/transport.h"
#include "dataplane/wire_int.h"
#include "node/cluster.h"
#include "node/config.h"
#include "node/gate.h"
#include "node/remote_cluster.h"
#include "node/services.h"
#include "statemachine/batch.h"
#include "statemachine/blocking_client.h"
#include "statemachine/btree/btree_codec.h"
#include "statemachine/client.h"
#include "statemachine/conditional_group.h"
#include "statemachine/kv/kv_codec.h"
#include "statemachine/on_demand.h"
#include "statemachine/owned_harness.h"
#include "statemachine/owned_service.h"
#include "statemachine/partition_map.h"
#include "statemachine/segment.h"
#include "statemachine/service.h"
#include "statemachine/service_harness.h"
#include "statemachine/state_hash.h"
#include "statemachine/state_machine.h"
#include "statemachine/state_stream.h"
#include "tools/cluster.h"

namespace annulus::compatible {

namespace sm = statemachine;
using Bytes = std::span<const std::byte>;
using Commands = std::span<const Command>;

/// Accepts any values, so that results count as used.
template <typename... Values>
void use(const Values&... /*values*/) {}

// Programs may initialize these structs by position.

ClusterOptions by_position(const ClusterOptions& in) {
  return {in.acceptors, in.replicas, in.clients_max, in.mode,   in.dissemination, in.durability,
          in.directory, in.log_mb,   in.mtu,         in.limits, in.service_names, in.services,
          in.process,   in.gated,    in.partitions,  in.workers};
}

RemoteOptions by_position(const RemoteOptions& in) {
  return {in.address, in.device, in.eal, in.dpdk, in.clients_max};
}

ServiceMaker by_position(const ServiceMaker& in) {
  return {in.name, in.make, in.sample, in.class_at, in.redis, in.memory_decides_results};
}

ServiceSetup by_position(const ServiceSetup& in) { return {in.id, in.memory_bytes}; }

tools::NodeConfig by_position(const tools::NodeConfig& in) {
  return {in.kind,  in.id,        in.name,   in.address, in.partitions, in.listen,
          in.joins, in.directory, in.log_mb, in.device,  in.eal,        in.password_file};
}

tools::ClusterConfig by_position(const tools::ClusterConfig& in) {
  return {in.id,  in.mode,   in.durability, in.transport, in.dissemination, in.group,
          in.mtu, in.limits, in.services,   in.nodes,     in.partitions};
}

tools::ProcessConfig by_position(const tools::ProcessConfig& in) {
  return {in.cores,    in.idle,        in.runtime,  in.metrics, in.execution,
          in.recovery, in.speculation, in.compress, in.reads};
}

tools::ServiceConfig by_position(const tools::ServiceConfig& in) {
  return {in.name, in.memory_mb, in.skip, in.partitions_begin};
}

tools::Limits by_position(const tools::Limits& in) {
  return {in.window, in.retain, in.retain_mb, in.value_bytes, in.sessions, in.session_memory_mb};
}

sm::ClientOptions by_position(const sm::ClientOptions& in) {
  return {in.cluster,
          in.ring,
          in.node,
          in.epoch,
          in.partitions,
          in.sessions_max,
          in.session_window_max,
          in.batch_commands,
          in.batch_bytes,
          in.batch_wait,
          in.batches_in_flight,
          in.value_bytes_max,
          in.buffer_bytes,
          in.pinned_bytes,
          in.retransmit_after,
          in.deadline,
          in.keepalive,
          in.client_server,
          in.map,
          in.long_bytes,
          in.greeter,
          in.compress_from,
          in.reads,
          in.streams};
}

Completion by_position(const Completion& in) {
  return {in.tag, in.session, in.status, in.reply, in.latency, in.stale_as_of};
}

sm::StateHashes by_position(const sm::StateHashes& in) {
  return {in.executed, in.kept, in.recomputed, in.sessions, in.partitions};
}

Command by_position(const Command& in) { return {in.header, in.body}; }
Access by_position(const Access& in) { return {in.first, in.last, in.write}; }
Answer by_position(const Answer& in) { return {in.status, in.bytes}; }
sm::Route by_position(const sm::Route& in) { return {in.first_class, in.last_class, in.growth}; }
sm::KeyClasses by_position(const sm::KeyClasses& in) { return {in.first, in.last}; }
sm::PartAnswer by_position(const sm::PartAnswer& in) { return {in.classes, in.status, in.bytes}; }
sm::Moment by_position(const sm::Moment& in) { return {in.time, in.turn}; }
sm::Touch by_position(const sm::Touch& in) { return {in.service, in.kind, in.key_class, in.key}; }

// Each interface has one class that overrides only what it must, and one that overrides the rest.

struct LeastMachine : StateMachine {
  Reply execute(std::string_view command) override {
    if (command.empty()) return {CommandStatus::kRefused, "empty"};
    return std::string(command);
  }
  void save(StateWriter& out) const override {
    out.put(1, entries);
    out.write(Bytes{});
  }
  void load(StateReader& in) override {
    if (in.get<int>() != 1) in.fail("another version");
    in.get(entries);
    in.read(std::span<std::byte>{});
    use(in.more(), in.status());
  }
  std::map<std::string, std::vector<int>> entries;
};
struct FullMachine : LeastMachine {
  bool reads_only(std::string_view command) const override;
};

struct LeastService : Service {
  const char* name() const override;
  void footprint(Bytes body, Footprint& footprint) const override;
  void execute(Commands commands, Replies& replies) override;
  SegmentStore& segments() override;
  Status on_segments_installed() override;
  std::uint32_t key_classes() const override;
  void hashes(std::span<ContentHash> per_class) const override;
  void recompute_hashes(std::span<ContentHash> per_class) const override;
};
struct FullService : LeastService {
  Status on_segment_installed(SegmentId segment) override;
  OwnedService* owned() override;
  bool prepare_segments(std::uint64_t bytes) override;
  Status before_segments_copied() override;
  void after_segments_copied() override;
  std::optional<ContentHash> recompute_hash(std::uint32_t key_class) const override;
};

struct LeastOwned : OwnedService {
  const char* name() const override;
  void footprint(Bytes body, Footprint& footprint) const override;
  void execute(Commands commands, Replies& replies) override;
  SegmentStore& segments() override;
  Status on_segments_installed() override;
  std::uint32_t key_classes() const override;
  void hashes(std::span<ContentHash> per_class) const override;
  void recompute_hashes(std::span<ContentHash> per_class) const override;
  void route(Commands commands, std::span<sm::Route> routes) const override;
  void set_owners(std::uint32_t owners) override;
  void execute_owned(std::uint32_t owner, Commands commands, Replies& replies) override;
  std::uint64_t room() const override;
};
struct FullOwned : LeastOwned {
  bool divides(const Command& command) const override;
  void execute_part(std::uint32_t owner, const Command& command, const sm::KeyClasses& classes,
                    Replies& replies) override;
  void merge(const Command& command, std::span<const sm::PartAnswer> parts,
             Replies& replies) const override;
  bool hold(const sm::KeyClasses& classes) override;
  sm::KeyClasses needs(const Command& command) const override;
  bool spreads(const Command& command) const override;
  sm::OnDemandState* on_demand() override;
};

struct LeastOnDemand : sm::OnDemandState {
  bool by_class() const override;
  bool needed_first(SegmentId segment) const override;
  std::uint64_t weight() const override;
  std::uint64_t refusals() const override;
  void begin_on_demand(std::uint64_t weight) override;
  Status on_class_installed(std::uint32_t key_class, std::span<const SegmentId> segments) override;
  bool classes_of(const Command& command, std::vector<std::uint32_t>& classes) const override;
  void execute_again(Commands commands, const sm::KeyClasses& classes, Replies& replies) override;
  Status on_class_fetched(std::uint32_t key_class, std::span<const SegmentId> segments) override;
  void forget(const sm::KeyClasses& classes) override;
};
struct FullOnDemand : LeastOnDemand {
  bool touches_of(const Command& command, std::vector<sm::Touch>& touches,
                  std::uint64_t& growth) const override;
  bool blind(const Command& command) const override;
  bool ends(std::uint32_t key_class) const override;
  bool moves_on(const Command& command) const override;
  sm::Moment moment() const override;
  void go_to(const sm::Moment& moment) override;
  void tidy(const sm::KeyClasses& classes, bool again) override;
};

struct OwnSink : CompletionSink {
  void on_completions(std::span<const Completion> completions, Nanos now) override;
};

struct LeastStage : dataplane::Stage {
  dataplane::PollResult poll(Nanos now, std::uint32_t budget) override;
  const char* name() const override;
};
struct FullStage : LeastStage {
  int wait_descriptor() const override;
};

template <typename... Classes>
constexpr bool kConcrete = (!std::is_abstract_v<Classes> && ...);
static_assert(
    kConcrete<LeastMachine, LeastService, LeastOwned, LeastOnDemand, OwnSink, LeastStage>);

// The functions below are linked but never called.

void inside_a_service(const Command& command, Footprint& footprint, Replies& replies) {
  use(command.header->session, command.header->sequence, command.header->service,
      command.header->flags, u16le{}, u32le{}, u64le{});
  footprint.read(1);
  footprint.write(2);
  footprint.add({3, 4, true});
  use(footprint.accesses(), Footprint::kAccessesMax);
  footprint.clear();
  use(replies.reserve(8), replies.reply_bytes_max(), sm::kReplyBytesLeast);
  replies.done(CommandStatus::kOk, 8);
  use(replies.count(), replies.bytes(replies.entries()[0]));

  SegmentStore store(1, 4'096, 2);
  const SegmentId id = *store.create(0);
  const SegmentHeader& header = store.header(id);
  use(header.key_class, header.used_bytes, store.at(id), store.live(id), store.key_class(id),
      store.segment_bytes(), store.count(), store.count_max(), store.id_end(), store.service(),
      store.verify(store.bytes(id)), store.install(store.bytes(id)));
  store.destroy(id);
  store.clear();

  ContentHash hash;
  hash.add(hash_bytes(command.body));
  hash.remove(dataplane::hash_bytes(command.body, 1));
  hash += ContentHash{};
  use(hash == ContentHash{});
}

void statuses(const Result<int>& result, const Status& status) {
  use(result.ok(), result.value(), *result, result.error().message, status.ok(), Error{"why"});
  use(to_string(CommandStatus::kOk), CommandStatus::kNotFound, CommandStatus::kRefused,
      CommandStatus::kMalformed, CommandStatus::kTooLarge, CommandStatus::kNoSpace,
      CommandStatus::kNoSuchSession, CommandStatus::kStaleSequence, CommandStatus::kReplyDropped,
      CommandStatus::kSessionsFull, CommandStatus::kOtherPartition, CommandStatus::kOutcomeUnknown,
      CommandStatus::kNotSent);
  use(sm::SessionState::kClosed, sm::SessionState::kOpening, sm::SessionState::kReady,
      sm::SessionState::kExpired, sm::SessionState::kRefused);
  use(sm::SubmitOutcome::kAccepted, sm::SubmitOutcome::kSessionNotReady,
      sm::SubmitOutcome::kWindowFull, sm::SubmitOutcome::kBusy, sm::SubmitOutcome::kTooLarge);
}

void blocking_client(BlockingClient& client) {
  const Result<BlockingClient::Reply> reply = client.call(1, "text");
  use(reply->status, reply->bytes, reply->stale_as_of, reply->text(), client.client());
  use(client.call(1, annulus::kReadOnly, Bytes{}),
      client.call(1, annulus::kStaleRead, Bytes{}, kSecond), sm::kStaleRead);
}

void polled_client(Client& client, dataplane::Registry& registry) {
  const Nanos now = dataplane::TscClock().now();
  const sm::SessionHandle session = *client.open_session(64);
  std::span<std::byte> body;
  client.touch_memory();
  use(client.open_session(64, 128), client.session_state(session), client.session_ready(session),
      client.submit(session, 1, 0, 8, 7, now, body),
      client.submit(session, 1, 0, 8, 7, now, body, kMillisecond, 0), client.poll(now, 64).work,
      client.wait_descriptor(), client.outstanding(), client.acceptors(), client.refusal());
  client.close_session(session, now);
  use(client.counters()[sm::ClientCounter::kCommands].get(),
      client.proposer_counters()[consensus::ProposerCounter::kProposed].get(),
      client.port_counters()[consensus::PortCounter::kDropBadChecksum].get(),
      client.latency().snapshot().at(0.99));
  client.add_counters(registry, "client");
  use(sm::Reads::kOrdered, sm::Reads::kIndex, sm::kCompressFrom);
}

void own_clients(Cluster& cluster, CompletionSink& sink, dataplane::Clock& clock) {
  const Cluster::ClientPlace place = cluster.next_client();
  use(Client(place.options, cluster.ring(), place.transport, sink),
      BlockingClient(place.options, cluster.ring(), place.transport, clock));
}

void embedded_cluster(CompletionSink& sink, dataplane::Stage& stage) {
  ClusterOptions options;
  options.services = [] { return tools::Services(2); };
  options.services = services_of({state_machine<LeastMachine>("least")}, 1 << 20);
  use(tools::Mode::kSmr, tools::Mode::kClientServer, tools::Durability::kMemory,
      tools::Durability::kDisk, consensus::Dissemination::kMulticast,
      consensus::Dissemination::kFanout, consensus::Dissemination::kRing);
  const std::unique_ptr<Cluster> cluster = Cluster::create(options).value();
  const auto adjust = [](sm::ClientOptions& client) { client.deadline = kSecond; };
  blocking_client(cluster->make_blocking_client());
  polled_client(cluster->make_client(sink), cluster->registry());
  use(cluster->make_client(sink, adjust));
  const dataplane::Endpoint listen = *dataplane::parse_endpoint("127.0.0.1:6379");
  use(cluster->add_proxy(listen), cluster->add_proxy(listen, "password"));
  cluster->add_stage("own", stage);
  use(cluster->start(), cluster->restart_replica("replica1"), cluster->plan(),
      cluster->config().find("replica1"), cluster->config().count(tools::NodeKind::kReplica),
      cluster->ring().acceptors[0].endpoint, cluster->ring().learners[0].id,
      cluster->ring().majority(), cluster->registry().groups(), cluster->registry().gauges(),
      cluster->registry().histograms(), sm::agree(*cluster->state_hashes()),
      cluster->state_hashes(kSecond), cluster->replicas_apart());
  tools::Gate& gate = cluster->gate("acceptor1");
  gate.stop();
  gate.slow(10);
  gate.open();
  cluster->stop();
}

void remote_cluster(CompletionSink& sink) {
  use(tools::offer_services({kv_service(), btree_service()}));
  const std::unique_ptr<RemoteCluster> cluster = RemoteCluster::open("cluster.toml").value();
  use(RemoteCluster::open("cluster.toml", {.address = "127.0.0.1:4000"}), *cluster->service("kv"),
      cluster->call("seats", "12")->text(), cluster->config().nodes);
  blocking_client(**cluster->make_blocking_client());
  use(cluster->make_client(sink).value()->outstanding(),
      cluster->make_client(sink, [](sm::ClientOptions& client) { client.streams = 2; }));
}

void built_in_services(std::span<std::byte> body, sm::AtomicHead& group) {
  sm::kv::KvRequest put{};
  put.op = sm::kv::KvOp::kPut;
  put.flags = sm::kv::kUsesHeadroom;
  sm::kv::encode(put, body);
  use(put.key, put.value, sm::kv::body_bytes(put), sm::kv::read_only(put.op),
      sm::kv::decode_integer(body));
  sm::btree::BtreeRequest range{};
  range.op = sm::btree::BtreeOp::kRange;
  sm::btree::encode(range, body);
  use(range.key, range.last, sm::btree::body_bytes(range), sm::btree::read_only(range.op),
      sm::btree::RangeReply(body).count());
  sm::make_all_or_nothing(group);
}

void tests_of_services(OwnedService& service, const std::vector<std::string>& bodies) {
  const auto make = [] {
    return sm::make_service("least", 1, [] { return std::make_unique<LeastMachine>(); });
  };
  const auto list = [](Service& /*service*/) { return sm::Witnesses{{"a", {1, "make a"}}}; };
  ServiceHarness harness(1'024);
  use(harness.run(service, "a") == Answer{}, harness.run_all(service, bodies),
      harness.run_owned(service, 0, bodies), sm::hashes_agree(service), copy_fault(make, bodies),
      copy_fault<LeastMachine>(bodies), sm::footprint_fault(service, "a", make, list, harness));
  sm::OwnedHarness owners(service, 4, sm::OwnedHarness::Mode::kThreads, 1);
  use(owners.run_all(bodies), owners.run_all(bodies, {2, 1}), owners.alone(),
      sm::OwnedHarness::Mode::kInterleaved);
}

int program(int argc, char** argv) {
  const AddCommand plain =
      command("run", "summary", [](const std::vector<std::string>&) { return 0; });
  const AddCommand parsed = [](CLI::App& /*app*/, int& status) { status = 0; };
  use(annulus::main(argc, argv, {kv_service()}));
  return annulus::main(argc, argv, {btree_service()}, {plain, parsed});
}

}  // namespace annulus::compatible

int main() { return 0; }
