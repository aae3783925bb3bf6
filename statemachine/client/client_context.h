// What all parts of a client share: its options, its view of the cluster, its port and its
// counters. Client::Impl owns it and the parts, and all of them belong to the client's core.
#pragma once

#include <memory>
#include <optional>

#include "consensus/effects.h"
#include "consensus/wire/port.h"
#include "consensus/wire/version_handshake.h"
#include "statemachine/batch/batch_indexer.h"
#include "statemachine/batch/tagged_service.h"
#include "statemachine/client.h"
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
  BatchIndexer indexer{options.routing, options.map.get()};
  /// The cluster has these rules, but the client still needs its own for some answers.
  std::optional<TagRuleSet> next_tag_rules{};
  Nanos next_deadline = kNever;  // No command in a batch has an earlier deadline.
  dataplane::Counters<ClientCounter> counters{};

  /// A replica is of use to the client only if it holds all of these.
  consensus::PartitionMask required_partitions() const {
    return merger != nullptr ? consensus::PartitionMask{} : options.partitions;
  }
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
