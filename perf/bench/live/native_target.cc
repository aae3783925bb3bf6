#include "perf/bench/live/native_target.h"

#include <poll.h>
#include <sched.h>

#include <algorithm>
#include <bit>
#include <chrono>
#include <functional>

#include "node/assembly/host_lookup.h"
#include "node/assembly/node.h"
#include "node/assembly/transports.h"
#include "node/services.h"
#include "perf/bench/load/load.h"
#include "services/kv/kv_codec.h"
#include "statemachine/blocking_client.h"

namespace annulus::bench {
namespace {

namespace kv = statemachine::kv;
using statemachine::CommandStatus;

constexpr std::uint32_t kNativeSessions = 16;
/// Large values get fewer commands in flight, so that these fit into the client's buffers.
constexpr std::uint32_t kNativeBytesInFlightMax = 16U << 20U;
/// It is longer than the deadline of a command.
constexpr Nanos kNativeSilenceMax = 8 * kSecond;
constexpr Nanos kSignalCheckInterval = 10 * kMillisecond;
/// A sleeping thread wakes about this late, which would count as latency.
constexpr Nanos kWakeMargin = 50 * kMicrosecond;

class NativeTarget final : public NativeLoadTarget {
 public:
  NativeTarget(const tools::ClusterConfig& cluster, std::unique_ptr<dataplane::Transport> transport,
               const LoadOptions& load, TargetFacts facts, const tools::StopSignals& signals)
      : ring_(tools::client_configuration(cluster)),
        signals_(signals),
        facts_(std::move(facts)),
        transport_(std::move(transport)),
        own_(load.own),
        read_percent_(load.mix.read),
        load_(load) {}

  Status ask_store(const statemachine::ClientOptions& options, std::uint8_t service);
  Status connect(statemachine::ClientOptions options);
  const TargetFacts& facts() const override { return facts_; }
  annulus::Result<bool> sweep(Sweep sweep) override;
  Status prepare(std::uint64_t per_second, double seconds) override;
  annulus::Result<LoadStep> run(std::uint64_t per_second, double seconds) override;
  void set_outstanding_max(std::uint32_t commands) override {
    load_.set_outstanding_max(std::min(commands, facts_.outstanding_max));
  }

 private:
  std::uint64_t count(LoadCounter counter) const { return load_.counters()[counter].get(); }
  /// Runs `phase` until `is_over`, and then waits for the commands in flight.
  Status run_phase(Load::Phase phase, bool is_interruptible, const std::function<bool()>& is_over);
  void turn();
  Error wrong_reply() const;

  const consensus::Configuration ring_;
  const tools::StopSignals& signals_;
  TargetFacts facts_;
  dataplane::TscClock clock_;
  std::unique_ptr<dataplane::Transport> transport_;
  OwnCommands* const own_;  // null for the keys of the store
  const std::uint32_t read_percent_;
  Load load_;
  /// It is used once, but the transport may still refer to its buffers afterwards.
  std::unique_ptr<statemachine::BlockingClient> status_client_;
  std::unique_ptr<statemachine::Client> client_;
  Nanos now_ = 0;  // when the last turn began
  Nanos busy_ = 0;
};

Status NativeTarget::ask_store(const statemachine::ClientOptions& options, std::uint8_t service) {
  status_client_ =
      std::make_unique<statemachine::BlockingClient>(options, ring_, *transport_, clock_);
  const kv::KvRequest request{.op = kv::KvOp::kStatus};
  std::vector<std::byte> body(kv::body_bytes(request));
  kv::encode(request, body);
  const auto reply = status_client_->call(service, statemachine::kReadOnly, body);
  if (!reply) return reply.error();
  if (reply->status != CommandStatus::kOk) {
    return Error{std::string("the store did not report its memory (") + to_string(reply->status) +
                 "); see 'annulus cluster status'"};
  }
  const auto status = kv::decode_as<kv::KvStatus>(reply->bytes);
  facts_.used_bytes = status.used_bytes;
  facts_.limit_bytes = status.limit_bytes;
  // The ordered clock pauses while the cluster is idle, so it may be far behind the calendar.
  const auto own_time = std::chrono::system_clock::now().time_since_epoch();
  const std::int64_t calendar_ms = status.replica_time != 0
                                       ? static_cast<std::int64_t>(status.replica_time.get())
                                       : own_time / std::chrono::milliseconds(1);
  load_.set_store_time(std::max(static_cast<std::int64_t>(status.time.get()),
                                calendar_ms + static_cast<std::int64_t>(status.offset.get())),
                       clock_.now());
  return {};
}

Status NativeTarget::connect(statemachine::ClientOptions options) {
  options.sessions_max = kNativeSessions;
  options.session_window_max = std::bit_ceil(facts_.outstanding_max / kNativeSessions + 1);
  options.streams = facts_.outstanding_max + kNativeSessions;
  client_ = std::make_unique<statemachine::Client>(options, ring_, *transport_, load_.sink());
  load_.attach(*client_);
  load_.set_outstanding_max(facts_.outstanding_max);
  return run_phase(Load::Phase::kIdle, true, [this] { return load_.settled(); });
}

void NativeTarget::turn() {
  now_ = clock_.now();
  const std::uint64_t overdue = count(LoadCounter::kOverdue);
  const dataplane::PollResult polled = load_.poll(now_, 64);
  if (polled.work != 0) {
    busy_ += clock_.now() - now_;
    return;
  }
  // Commands that are overdue for lack of room cannot start before a reply arrives.
  const Nanos rest = count(LoadCounter::kOverdue) != overdue
                         ? kWakeMargin
                         : std::min(polled.deadline - now_ - kWakeMargin, kMillisecond);
  pollfd input{load_.wait_descriptor(), POLLIN, 0};
  if (input.fd < 0 || rest <= 0) {
    sched_yield();
    return;
  }
  const timespec timeout{0, rest};
  ppoll(&input, 1, &timeout, nullptr);
}

Status NativeTarget::run_phase(Load::Phase phase, bool is_interruptible,
                               const std::function<bool()>& is_over) {
  const std::uint64_t wrong = count(LoadCounter::kWrong);
  std::uint64_t completed = count(LoadCounter::kCommands);
  Nanos progress_at = clock_.now();
  Nanos checked_at = 0;
  bool is_interrupted = false;
  bool is_draining = false;
  load_.next_generation();
  load_.set_phase(phase);
  for (turn(); !is_draining || !load_.settled(); turn()) {
    if (is_interruptible && now_ - checked_at >= kSignalCheckInterval) {
      checked_at = now_;
      is_interrupted |= signals_.wait(0);
    }
    if (count(LoadCounter::kCommands) != completed) progress_at = now_;
    completed = count(LoadCounter::kCommands);
    const bool is_waiting = is_draining || phase != Load::Phase::kRunning;
    if (is_waiting && now_ - progress_at > kNativeSilenceMax) {
      load_.set_phase(Load::Phase::kIdle);
      return Error{"the cluster takes no commands from this client; see 'annulus cluster status'"};
    }
    if (!is_draining && (is_interrupted || count(LoadCounter::kWrong) != wrong || is_over())) {
      is_draining = true;
      progress_at = now_;
      load_.set_phase(Load::Phase::kIdle);
    }
  }
  if (count(LoadCounter::kWrong) != wrong) return wrong_reply();
  return is_interrupted ? load_interrupted() : Status{};
}

Error NativeTarget::wrong_reply() const {
  if (own_ != nullptr) return own_->fault();
  const CommandStatus status = load_.wrong_status();
  if (status == CommandStatus::kOk) return load_value_wrong();
  if (status == CommandStatus::kNotFound) return load_key_gone();
  return Error{std::string("a command failed (") + to_string(status) + "), so the step is void"};
}

annulus::Result<bool> NativeTarget::sweep(Sweep sweep) {
  const std::uint64_t failed = count(LoadCounter::kFailed);
  const auto has_failed = [&] { return count(LoadCounter::kFailed) != failed; };
  load_.set_sweep(sweep);
  const Status done = run_phase(Load::Phase::kLoading, sweep != Sweep::kRemove,
                                [&] { return load_.settled() || has_failed(); });
  if (!done) return done.error();
  return !has_failed();
}

Status NativeTarget::prepare(std::uint64_t per_second, double seconds) {
  if (own_ == nullptr) return {};
  // The client is not polled meanwhile, and its sessions last for a minute.
  return own_->read_ahead(static_cast<double>(per_second) * seconds, read_percent_,
                          signals_.descriptor());
}

annulus::Result<LoadStep> NativeTarget::run(std::uint64_t per_second, double seconds) {
  const auto latency_before = load_.latency().snapshot();
  const std::uint64_t completed = count(LoadCounter::kCommands);
  const std::uint64_t failed = count(LoadCounter::kFailed);
  load_.set_rate(static_cast<double>(per_second));
  busy_ = 0;
  const Nanos begin = clock_.now();
  const Nanos end = begin + static_cast<Nanos>(seconds * kSecond);
  const Status done = run_phase(Load::Phase::kRunning, true, [&] { return now_ >= end; });
  if (!done) return done.error();
  const auto elapsed = static_cast<double>(clock_.now() - begin);
  LoadStep step{.offered_per_second = per_second};
  step.failed = count(LoadCounter::kFailed) - failed;
  step.commands = count(LoadCounter::kCommands) - completed - step.failed;
  step.seconds = elapsed / kSecond;
  step.sent_seconds = static_cast<double>(std::min(load_.submitted_until(), end) - begin) / kSecond;
  step.latency = latency_figures(load_.latency().snapshot().since(latency_before));
  step.generator_busy = static_cast<double>(busy_) / elapsed;
  return step;
}

annulus::Result<std::unique_ptr<dataplane::Transport>> open_client_transport(
    const tools::Config& config, const NativeTargetOptions& options) {
  const bool is_dpdk = config.cluster.transport == tools::TransportKind::kDpdk;
  if (is_dpdk && (options.device.empty() || options.address.empty())) {
    return Error{config.path +
                 ": this cluster uses DPDK, so the native client needs a port and an IP address "
                 "that no server uses; give --device and --address, or load a Redis port with "
                 "--host"};
  }
  if (!is_dpdk && !options.device.empty()) {
    return Error{config.path + ": this cluster does not use DPDK; omit --device"};
  }
  const auto address = options.address.empty() ? tools::address_towards_cluster(config.cluster)
                                               : dataplane::parse_endpoint(options.address);
  if (!address) return address.error();
  return tools::open_transport(config.cluster, {.kind = tools::NodeKind::kProxy,
                                                .name = "client",
                                                .address = *address,
                                                .device = options.device,
                                                .eal = options.eal});
}

}  // namespace

annulus::Result<std::unique_ptr<NativeLoadTarget>> open_native_target(
    const tools::Config& config, const NativeTargetOptions& options, const LoadShape& shape,
    const tools::StopSignals& signals) {
  const tools::ClusterConfig& cluster = config.cluster;
  const bool is_own = shape.own != nullptr;
  const std::string name = is_own ? shape.service : "kv";
  const std::uint8_t service = tools::service_id(cluster.services, name);
  if (service == 0) {
    return Error{config.path + ": the cluster has no service '" + name +
                 "' to load; name one of its [[services]] with --service"};
  }
  // The rest of a batch is for its headers and the key.
  const std::uint32_t partitioned_bytes_max = cluster.limits.value_bytes - 256;
  if (cluster.partitions > 1 && shape.value_bytes > partitioned_bytes_max) {
    return Error{"with partitions, the native load takes --value-bytes up to " +
                 std::to_string(partitioned_bytes_max) + "; load a Redis port with --host instead"};
  }
  auto transport = open_client_transport(config, options);
  if (!transport) return transport.error();
  statemachine::ClientOptions client = tools::client_options(cluster, config.process);
  if (options.batch != 0) client.batch_commands = options.batch;
  const std::uint32_t outstanding =
      std::min(options.outstanding, kNativeBytesInFlightMax / shape.value_bytes);
  const LoadOptions load{.mix = {.read = shape.read_percent, .update = 100 - shape.read_percent},
                         .value_bytes = shape.value_bytes,
                         .content = make_content(ContentKind::kRandom, 1),
                         .keys = shape.keys,
                         .clients = kNativeSessions,
                         .window = (outstanding + kNativeSessions - 1) / kNativeSessions,
                         .service_id = service,
                         .key_prefix = shape.key_prefix,
                         .ttl_ms = std::int64_t{shape.ttl_seconds} * 1'000,
                         .has_generations = !is_own,
                         .own = shape.own};
  const TargetFacts facts{
      .outstanding_max = outstanding,
      .batch_max = client.batch_commands,
      .client = "native, one thread, batch size up to " + std::to_string(client.batch_commands)};
  auto target =
      std::make_unique<NativeTarget>(cluster, std::move(transport).value(), load, facts, signals);
  Status connected = is_own ? Status() : target->ask_store(client, service);
  if (connected) connected = target->connect(client);
  if (!connected) return Error{config.path + ": " + connected.error().message};
  return std::unique_ptr<NativeLoadTarget>(std::move(target));
}

}  // namespace annulus::bench
