// The registry as Prometheus reads it: a few figures for operators, each with a name and a unit of
// its own, and all others under one name, as `annulus top` has them.
#include <algorithm>
#include <cstdio>
#include <map>
#include <set>

#include "consensus/learner/native_clients.h"
#include "dataplane/clock.h"
#include "dataplane/cpu_quota.h"
#include "node/assembly/gauge_names.h"
#include "node/assembly/guards/slow_command_watch.h"
#include "node/entities/service_gauges.h"
#include "node/server/telemetry/heap_statistics.h"
#include "node/server/telemetry/telemetry.h"
#include "statemachine/execution/wait_gauge_names.h"

namespace annulus::tools {
namespace {

using dataplane::Histogram;
using dataplane::Registry;

struct Metric {
  const char* stage;
  const char* figure;
  const char* of;  // only of nodes that have this stage
  const char* name;
  const char* type;
  double scale;
  const char* help;
};

constexpr Metric kMetrics[] = {
    {"cluster", "serves", "", "serving", "gauge", 1,
     "1 while the node is working; otherwise its log says what it is waiting for."},
    {"cluster", "majority", "", "majority", "gauge", 1,
     "1 while the node hears a majority of the acceptors; without one nothing is decided."},
    {"cluster", "silent_nodes", "", "silent_nodes", "gauge", 1,
     "Members that have stopped answering this node."},
    {"cluster", "output_lines_dropped", "", "output_lines_dropped_total", "counter", 1,
     "Log lines that the node's process dropped because stdout or stderr did not accept them."},
    {"order", "coordinates", "acceptor", "coordinating", "gauge", 1,
     "1 on the acceptor that coordinates."},
    {"order", "decided_instance", "", "decided_instance", "gauge", 1,
     "All instances of the order up to this one are decided, as far as the node knows."},
    {"order", "delivered_instance", "learner", "delivered_instance", "gauge", 1,
     "The last instance that the replica has given to its workers."},
    {"order", "recovering", "learner", "recovering", "gauge", 1,
     "1 while the replica lacks or is loading its state, or has not saved a state that it "
     "fetched."},
    {"order", "falling_behind", "learner", "falling_behind", "gauge", 1,
     "1 while the replica is far behind and slower than the cluster."},
    {"auth", "current_key", "", "secret_current_key", "gauge", 1,
     "The id of the key with which the node seals its packets."},
    {"auth", "keys", "", "secret_keys", "gauge", 1,
     "How many keys the node accepts: 2 during a rotation, and otherwise 1."},
    {"history", "conflicts", "", "history_conflicts", "gauge", 1,
     "Acceptors that hold other commands than this node for the same instances."},
    {"comparison", "differing", "", "state_differing_replicas", "gauge", 1,
     "Replicas whose state hash was found to differ from this replica's."},
    {"comparison", "outvoted", "", "state_outvoted", "gauge", 1,
     "1 once the replica has stopped, because a majority of the replicas agree on another state."},
    {"audit", "corrupt", "", "state_corrupt", "gauge", 1,
     "1 once the replica has stopped, because its state does not match its own hash."},
    {"worker", "classes_missing", "", "key_classes_missing", "gauge", 1,
     "Key classes that the replica has still to load."},
    {"worker", "commands_waiting", "", "commands_waiting", "gauge", 1,
     "Commands that wait until their key classes are loaded."},
    {"cluster", "recovery_seconds_left", "", "recovery_seconds_left", "gauge", 1,
     "How long the replica's load will still take at its rate so far; 0 without an estimate."},
    {"order", "floor_instance", "log", "log_floor_instance", "gauge", 1,
     "The acceptor's log keeps instances from this one on."},
    {"order", "floor_held_by", "log", "log_floor_held_by", "gauge", 1,
     "Id of the replica that keeps the acceptor's log from being trimmed; 0 if there is none."},
    {"order", "log_free_bytes", "log", "log_free_bytes", "gauge", 1,
     "Free space in the acceptor's log; at 0 it accepts nothing."},
    {"order", "log_full_percent", "log", "log_used_ratio", "gauge", 0.01,
     "How much of the acceptor's log is kept for replicas, from 0 to 1."},
    {"order", "log_stalled_seconds", "log", "log_stalled_seconds", "gauge", 1,
     "For how long no write to the acceptor's log has completed; 0 below three seconds."},
    {"order", "backup_age_ms", "log", "backup_age_seconds", "gauge", 0.001,
     "Age of the last moment that the continuous backup can restore; 0 if none has reported."},
    {"order", "backup_gaps", "log", "backup_gaps", "gauge", 1,
     "Gaps in the log that the continuous backup keeps."},
    {"order", "backup_failures", "log", "backup_failures", "gauge", 1,
     "Failed attempts in a row of the continuous backup to take or remove a full backup."},
    {"standby", "lag_ms", "", "standby_lag_seconds", "gauge", 0.001,
     "Age of the last moment up to which the standby has every write."},
    {"checkpoint", "held_instance", "", "checkpoint_instance", "gauge", 1,
     "The last instance that the replica's newest checkpoint includes."},
    {"cluster", "checkpoint_age_seconds", "", "checkpoint_age_seconds", "gauge", 1,
     "Time since the replica's state on disk was written; 0 while there is none."},
    {"checkpoint_file", "room_used", "", "checkpoint_bytes", "gauge", 1,
     "Bytes on disk of the replica's newest checkpoint, with its images and tails."},
    {"checkpoint", "done", "", "checkpoints_total", "counter", 1,
     "Checkpoints that the replica has committed; each adds only what is new."},
    {"checkpoint", "failed", "", "checkpoint_failures_total", "counter", 1,
     "Checkpoints that could not be written."},
    {"storage", "stalled_seconds", "", "disk_stalled_seconds", "gauge", 1,
     "For how long the node's disk has completed no read or write; 0 below five seconds."},
    {"storage", "files_missing", "", "files_missing", "gauge", 1,
     "Files that the node has open but that are no longer at their paths."},
    {"storage", "files_rewritten", "", "files_rewritten_total", "counter", 1,
     "Times that the node wrote a file again because it was deleted, moved or replaced."},
    {"entities", "parked_timers", "", "parked_timers", "gauge", 1,
     "Timers of the replica's entity services that have failed, and will be tried again."},
    {"entities", "waiting_for_memory", "", "entities_waiting_for_memory", "gauge", 1,
     "Entities of the replica whose due timers do not fit into their service's memory."},
    {"device", "out_of_service", "", "port_out_of_service", "gauge", 1,
     "1 while the server's DPDK port is being reset or recovered."},
    {"device", "hangs", "", "port_hangs_total", "counter", 1,
     "Times that the server's DPDK port stopped working although its driver reported nothing."},
    {"coordinator", "elections_won", "", "elections_won_total", "counter", 1,
     "Times that the acceptor became the coordinator."},
    {"worker", "commands", "", "commands_total", "counter", 1,
     "Commands that the replica has taken from the order."},
    {"worker", "all_waited", "", "all_workers_waits_total", "counter", 1,
     "Times that all workers of the replica waited for one command."},
    {"worker", "all_waited_ns", "", "all_workers_wait_seconds_total", "counter", 1e-9,
     "Time in which all workers of the replica waited for one command."},
    {"worker", "guessed", "", "optimistic_commands_total", "counter", 1,
     "Commands, such as scripts, that began on the worker of the keys that they name."},
    {"worker", "escaped", "", "escaped_commands_total", "counter", 1,
     "Optimistic commands that needed other keys, and ran again while all workers waited."},
    {"proxy", "ready", "", "proxy_ready", "gauge", 1,
     "1 while the proxy can get commands ordered and is not stopping."},
    {statemachine::kOverloadStage, "nanos", "", "overload_seconds_total", "counter", 1e-9,
     "Time that replicas spend on costly commands which had to queue at this node."},
    {"proxy", "refused_overload", "", "overload_refusals_total", "counter", 1,
     "Commands that were not executed, because their turn did not come before their deadline."},
    {"proxy", "pops_lost", "", "pops_lost_total", "counter", 1,
     "Blocking pops for clients that had left, whose elements could not be put back."},
    {"client", "outcome_unknown", "", "outcome_unknown_total", "counter", 1,
     "Commands that had no reply before their deadline; they may have been executed."},
    {consensus::kNativeStage, "clients", "", "native_clients", "gauge", 1,
     "Native clients that have ended a command in the last 5 s; every replica counts all of them."},
    {consensus::kNativeStage, "commands", "", "native_commands_total", "counter", 1,
     "Commands of native clients that were answered; every replica counts all of them."},
    {consensus::kNativeStage, "timeouts", "", "native_timeouts_total", "counter", 1,
     "Commands of native clients that had no reply in time; every replica counts all of them."},
    {"service.kv", "used_bytes", "", "kv_used_bytes", "gauge", 1,
     "What the key-value store of this replica counts towards its memory limit."},
    {"service.kv", "limit_bytes", "", "kv_limit_bytes", "gauge", 1,
     "The key-value store's memory limit, at which writes are refused."},
    {"service.kv", "can_free_space", "", "kv_can_evict", "gauge", 1,
     "1 if the key-value store has enough keys that its eviction policy may remove."},
    {"service.btree", "used_bytes", "", "btree_used_bytes", "gauge", 1,
     "What the B-tree of this replica counts towards its memory limit."},
    {"service.btree", "limit_bytes", "", "btree_limit_bytes", "gauge", 1,
     "The B-tree's memory limit, at which inserts are refused."},
    {"proxy", "clock_skew_seconds", "", "clock_skew_seconds", "gauge", 1,
     "How far the node's machine is from the cluster's clock; 0 if within 10 s."},
    {"order", "clock_skew_seconds", "", "clock_skew_seconds", "gauge", 1,
     "How far the node's machine is from the cluster's clock; 0 if within 10 s."},
    {"proxy", "connections_open", "", "connections", "gauge", 1, "Redis clients connected now."},
    {"proxy", "password_reload_failing", "", "password_reload_failing", "gauge", 1,
     "1 while a password file of the proxy cannot be used; it keeps the previous password."},
    {"tls", "certificate_expiry", "", "tls_certificate_expiry_timestamp_seconds", "gauge", 1,
     "When the certificate that the proxy presents expires, in seconds since 1970."},
    {"tls", "certificate_invalid", "", "tls_certificate_invalid", "gauge", 1,
     "1 while the proxy's certificate, its chain or the client CA has expired or is not valid "
     "yet."},
    {"tls", "certificate_expiring", "", "tls_certificate_expiring", "gauge", 1,
     "1 while the proxy's certificate, its chain or the client CA expires within 7 days."},
    {"tls", "reloads", "", "tls_reloads_total", "counter", 1,
     "Times that the proxy has loaded changed TLS files."},
    {"tls", "reload_failing", "", "tls_reload_failing", "gauge", 1,
     "1 while the proxy's TLS files cannot be used; it keeps the previous certificate."},
    {"proxy", "tls_handshakes", "", "tls_handshakes_total", "counter", 1,
     "TLS handshakes that the proxy has completed."},
};

/// The upper bounds of the buckets of annulus_latency_seconds.
constexpr double kLatencyBounds[] = {1e-5,   2.5e-5, 5e-5, 1e-4,  2.5e-4, 5e-4, 1e-3,
                                     2.5e-3, 5e-3,   0.01, 0.025, 0.05,   0.1,  0.25,
                                     0.5,    1,      2.5,  5,     10};

const Metric* find(const std::string& stage, const std::string& figure) {
  const auto* const found = std::find_if(
      std::begin(kMetrics), std::end(kMetrics),
      [&](const Metric& each) { return stage == each.stage && figure == each.figure; });
  return found == std::end(kMetrics) ? nullptr : found;
}

std::string label_value(const std::string& text) {
  std::string out = "\"";
  for (const char c : text) {
    if (c == '"' || c == '\\') out += '\\';
    out += c;
  }
  return out + "\"";
}

std::string number(double value) {
  char text[40];
  std::snprintf(text, sizeof text, "%.12g", value);
  return text;
}

/// All samples of a metric stand together, as the format asks.
class Page {
 public:
  explicit Page(const std::vector<Registry::Group>& groups) {
    for (const Registry::Group& group : groups) stages_.insert({group.node, group.stage});
  }

  void add(const std::string& node, const std::string& stage, const std::string& figure,
           std::uint64_t value) {
    if (const Metric* metric = find(stage, figure); metric != nullptr) {
      if (*metric->of != 0 && !stages_.contains({node, metric->of})) return;
      // ServiceGauges registers its figures under a label of its own.
      const std::string name = stage == kParkedTimersGauge.stage ? node_of_label(node) : node;
      sample(metric->name, metric->type, metric->help, "", "node=" + label_value(name),
             number(static_cast<double>(value) * metric->scale));
      return;
    }
    if (stage == kSlowCommandStage || stage == kEndedSlowCommandStage) {
      const std::string replica = node_of_label(node);
      sample("slow_command_seconds", "gauge",
             "Time that a worker has spent on a slow command; it stays for a minute after the end.",
             "",
             "node=" + label_value(replica) + ",worker=" +
                 label_value(node.substr(replica.size() + 1)) + ",command=" + label_value(figure),
             number(static_cast<double>(value) / 1'000));
      return;
    }
    if (stage == statemachine::kWaitCountStage || stage == statemachine::kWaitNanosStage) {
      return add_wait_cause(node, figure, stage == statemachine::kWaitNanosStage, value);
    }
    if (stage == statemachine::kOverloadCauseStage) return add_overload_cause(node, figure, value);
    if (stage == kPromotableStage) {
      return sample("standby_promotable", "gauge",
                    "1 while the standby could be promoted with this partition.", "",
                    "node=" + label_value(node) + ",partition=" + label_value(figure),
                    std::to_string(value));
    }
    if (stage.starts_with(kConsumerLagStage)) {
      return sample("consumer_lag_events", "gauge",
                    "Events that the entities of this replica keep for a consumer.", "",
                    "node=" + label_value(node_of_label(node)) +
                        ",service=" + label_value(stage.substr(kConsumerLagStage.size())) +
                        ",consumer=" + label_value(figure),
                    std::to_string(value));
    }
    if (stage.starts_with(kServiceCountStage)) {
      return sample(
          "service_count_total", "counter",
          "What an entity service has counted in the decided commands of this replica.", "",
          "node=" + label_value(node_of_label(node)) + ",service=" +
              label_value(stage.substr(kServiceCountStage.size())) + ",name=" + label_value(figure),
          std::to_string(value));
    }
    if (constexpr std::string_view kPrefix = "service."; stage.starts_with(kPrefix)) {
      add_service_figure(node, stage.substr(kPrefix.size()), figure, value);
    }
    if (figure.starts_with("drop") || figure.starts_with("rx_drop_") ||
        figure.starts_with("tx_drop_")) {
      sample("dropped_total", "counter",
             "Frames and messages that were dropped, by reason; a few are usual at every start.",
             "", labels(node, stage, "reason", figure), std::to_string(value));
      return;
    }
    if (constexpr std::string_view kPrefix = "tls_refuse_"; figure.starts_with(kPrefix)) {
      sample("tls_refused_total", "counter", "Connections whose TLS handshakes failed, by reason.",
             "", labels(node, stage, "reason", figure.substr(kPrefix.size())),
             std::to_string(value));
      return;
    }
    if (constexpr std::string_view kPrefix = "stage.";
        figure == "useful_cycles" && stage.starts_with(kPrefix)) {
      sample("stage_busy_seconds_total", "counter",
             "Time in which a stage did work; the stage whose rate is near 1 limits the cluster.",
             "",
             "node=" + label_value(node) + ",stage=" + label_value(stage.substr(kPrefix.size())),
             number(static_cast<double>(value) / dataplane::TscClock::cycles_per_nano() / 1e9));
    }
    sample("internal", "untyped",
           "All other figures, as `annulus top --json` has them; their names may change.", "",
           labels(node, stage, "figure", figure), std::to_string(value));
  }

  void add(const Registry::NamedHistogram& named) {
    const Histogram::Snapshot snapshot = named.histogram->snapshot();
    const bool time = named.name.ends_with("_ns");
    const std::string what = time ? named.name.substr(0, named.name.size() - 3) : named.name;
    const char* const name = time ? "duration_seconds" : "size";
    const char* const help =
        time ? "Durations since the node started; the label 'what' names the operation."
             : "Sizes since the node started; the label 'what' names the object.";
    const double unit = time ? 1e-9 : 1;
    const std::string label = "node=" + label_value(named.node) + ",what=" + label_value(what);
    for (const char* quantile : {"0.5", "0.9", "0.99", "0.999"}) {
      const auto value = static_cast<double>(snapshot.at(std::strtod(quantile, nullptr)));
      sample(name, "summary", help, "", label + ",quantile=\"" + quantile + "\"",
             number(value * unit));
    }
    double sum = 0;
    for (std::uint32_t i = 0; i < snapshot.buckets.size(); ++i) {
      if (snapshot.buckets[i] == 0) continue;
      sum += static_cast<double>(snapshot.buckets[i]) *
             static_cast<double>(Histogram::bucket_top(i)) * unit;
    }
    sample(name, "summary", help, "_sum", label, number(sum));
    sample(name, "summary", help, "_count", label, std::to_string(snapshot.count));
    if (time) add_latency(label, snapshot, sum);
  }

  void add(const dataplane::CpuThrottling& throttling) {
    sample("cpu_periods_total", "counter",
           "Periods of the CPU quota in which the process's control group has run.", "", "",
           std::to_string(throttling.periods));
    sample("cpu_throttled_periods_total", "counter",
           "Periods in which that group has used up its CPU quota, and was paused.", "", "",
           std::to_string(throttling.throttled));
  }

  /// The heap belongs to the process, so these samples name no node.
  void add(const HeapStatistics& heap) {
    const auto gauge = [&](const char* name, const char* help, std::uint64_t bytes) {
      sample(name, "gauge", help, "", "", std::to_string(bytes));
    };
    gauge("heap_allocated_bytes", "Heap memory that the process has allocated and not yet freed.",
          heap.allocated_bytes);
    gauge("heap_active_bytes", "Size of the heap pages that hold those allocations.",
          heap.active_bytes);
    gauge("heap_resident_bytes", "Upper bound on the physical memory that the heap occupies.",
          heap.resident_bytes);
    gauge("heap_metadata_bytes", "Memory that jemalloc uses to manage the heap.",
          heap.metadata_bytes);
  }

  std::string text() const {
    std::string text;
    for (const auto& [head, samples] : metrics_) text += head + samples;
    return text;
  }

 private:
  void add_service_figure(const std::string& node, const std::string& service,
                          const std::string& figure, std::uint64_t value) {
    const std::string label = "node=" + label_value(node) + ",service=" + label_value(service);
    if (figure == "used_bytes" || figure == "limit_bytes") {
      sample("service_" + figure, "gauge",
             figure == "used_bytes"
                 ? "What an entity service counts towards its memory limit."
                 : "An entity service's memory limit, at which writes are refused.",
             "", label, std::to_string(value));
    } else if (figure == "executed") {
      sample("service_commands_total", "counter", "Commands that the service has executed.", "",
             label, std::to_string(value));
    } else if (figure == "execution_ns") {
      sample("service_seconds_total", "counter", "Time in which the service executed commands.", "",
             label, number(static_cast<double>(value) / 1e9));
    }
  }
  void add_wait_cause(const std::string& node, const std::string& cause, bool is_time,
                      std::uint64_t value) {
    const std::string label =
        "node=" + label_value(node_of_label(node)) + ",cause=" + label_value(cause);
    if (is_time) {
      sample("wait_cause_seconds_total", "counter",
             "Time in which all workers waited, for the worst scripts and commands.", "", label,
             number(static_cast<double>(value) / 1e9));
    } else {
      sample("wait_cause_calls_total", "counter",
             "Times that all workers waited, for the worst scripts and commands.", "", label,
             std::to_string(value));
    }
  }
  void add_overload_cause(const std::string& node, const std::string& cause, std::uint64_t nanos) {
    sample("overload_cause_seconds_total", "counter",
           "The part of annulus_overload_seconds_total of the worst commands and their clients.",
           "", "node=" + label_value(node) + ",cause=" + label_value(cause),
           number(static_cast<double>(nanos) / 1e9));
  }
  void add_latency(const std::string& label, const Histogram::Snapshot& snapshot, double sum) {
    const auto part = [&](const char* suffix, const std::string& more, const std::string& value) {
      sample("latency_seconds", "histogram", "Durations; the label 'what' names the operation.",
             suffix, label + more, value);
    };
    std::uint32_t bucket = 0;
    std::uint64_t within = 0;
    for (const double bound : kLatencyBounds) {
      while (static_cast<double>(Histogram::bucket_top(bucket)) <= bound * 1e9) {
        within += snapshot.buckets[bucket++];
      }
      part("_bucket", ",le=" + label_value(number(bound)), std::to_string(within));
    }
    part("_bucket", ",le=\"+Inf\"", std::to_string(snapshot.count));
    part("_sum", "", number(sum));
    part("_count", "", std::to_string(snapshot.count));
  }
  static std::string labels(const std::string& node, const std::string& stage, const char* which,
                            const std::string& value) {
    return "node=" + label_value(node) + ",stage=" + label_value(stage) + "," + which + "=" +
           label_value(value);
  }
  void sample(const std::string& name, const std::string& type, const std::string& help,
              const std::string& suffix, const std::string& labels, const std::string& value) {
    const std::string whole = "annulus_" + name;
    metrics_["# HELP " + whole + " " + help + "\n# TYPE " + whole + " " + type + "\n"] +=
        whole + suffix + (labels.empty() ? " " : "{" + labels + "} ") + value + "\n";
  }

  std::set<std::pair<std::string, std::string>> stages_;  // of each node
  std::map<std::string, std::string> metrics_;            // samples, by what stands before them
};

}  // namespace

std::string prometheus_text(const Registry& registry) {
  const std::vector<Registry::Group> groups = registry.groups();
  Page page(groups);
  for (const Registry::Group& group : groups) {
    for (std::size_t i = 0; i < group.values.size(); ++i) {
      page.add(group.node, group.stage, group.names[i], group.values[i].get());
    }
  }
  for (const Registry::Gauge& gauge : registry.gauges()) {
    page.add(gauge.node, gauge.stage, gauge.name, gauge.read());
  }
  for (const Registry::NamedHistogram& named : registry.histograms()) page.add(named);
  if (const auto heap = heap_statistics()) page.add(*heap);
  page.add(dataplane::cpu_throttling());
  return page.text();
}

}  // namespace annulus::tools
