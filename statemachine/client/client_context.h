// What all parts of a client share: its options, its view of the cluster, its port and its
// counters. Client::Impl owns it and the parts, and all of them belong to the client's core.
#pragma once

#include <algorithm>
#include <memory>
#include <optional>

#include "consensus/effects.h"
#include "consensus/proposer/busy_replicas.h"
#include "consensus/proposer/client_reporter.h"
#include "consensus/wire/port.h"
#include "consensus/wire/version_handshake.h"
#include "statemachine/batch/batch_indexer.h"
#include "statemachine/batch/tagged_service.h"
#include "statemachine/client.h"
#include "statemachine/client/admission_control.h"
#include "statemachine/client/group_view.h"
#include "statemachine/client/reply_merger.h"

namespace annulus::statemachine {

struct ClientContext {
  const ClientOptions options;
  consensus::Configuration configuration;
  dataplane::Transport& transport;
  CompletionSink& sink;
  const std::unique_ptr<ReplyMerger> merger;  // It is null if one replica answers each command.
  consensus::VersionHandshake handshake{};    // It hears why the cluster refuses the client.
  consensus::Port port{transport,
                       {.cluster = options.cluster,
                        .ring = options.ring,
                        .node = options.node,
                        .epoch = options.epoch,
                        .handshake = options.greeter != nullptr ? options.greeter : &handshake},
                       configuration,
                       options.value_bytes_max};
  consensus::Effects effects{};
  GroupView groups{options, configuration};
  AdmissionControl admission{options.admits_by_cost};
  consensus::BusyReplicas busy_replicas{configuration, options.epoch};
  consensus::ClientReporter reporter{configuration};
  BatchIndexer indexer{options.routing, options.map.get()};
  /// The cluster has these rules, but the client still needs its own for some answers.
  std::optional<TagRuleSet> next_tag_rules{};
  Nanos next_deadline = kNever;  // No command in a batch has an earlier deadline.
  /// Writes are numbered from 1 as they time out. Those up to `writes_fenced` have been executed,
  /// or never will be (write_fences.h).
  std::uint64_t writes_given_up = 0;
  std::uint64_t writes_fenced = 0;
  /// The streams that the user can name. One for each session follows them, in place of stream 0.
  const std::uint32_t named_streams = std::max({options.streams, options.ordered_streams, 1U});
  dataplane::Counters<ClientCounter> counters{};

  /// A replica is of use to the client only if it holds all of these.
  consensus::PartitionMask required_partitions() const {
    return merger != nullptr ? consensus::PartitionMask{} : options.partitions;
  }
  std::uint32_t stream_count() const {
    return named_streams + (options.reorders_reads ? 0 : options.sessions_max);
  }
  /// The stream of a command that the user has submitted with the number `named`.
  std::uint32_t stream_for(std::uint32_t session, std::uint32_t named) const {
    if (named < options.ordered_streams || options.reorders_reads) return named;
    return named != 0 && named < named_streams ? named : named_streams + session;
  }
  std::uint32_t name_of(std::uint32_t stream) const { return stream < named_streams ? stream : 0; }
  std::uint16_t tag_rules_version() const {
    return options.map != nullptr ? options.map->tag_rules_version() : 0;
  }
  void count(ClientCounter counter, std::uint64_t amount = 1) { counters[counter].add(amount); }
  void send_effects(Nanos now) { port.send(now, effects); }
  /// Makes room in `effects` for one step of a protocol role.
  void reserve_effects(Nanos now) {
    if (effects.room() < consensus::Effects::kPerStepMax) send_effects(now);
  }
};

}  // namespace annulus::statemachine
