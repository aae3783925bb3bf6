// What the sequencer and the workers of one replica share. The engine owns all of it.
#pragma once

#include <cstdint>
#include <vector>

#include "statemachine/batch/router.h"
#include "statemachine/execution/descriptor_ring.h"
#include "statemachine/execution/engine_options.h"
#include "statemachine/execution/ownership.h"
#include "statemachine/execution/speculation/guess_board.h"
#include "statemachine/execution/speculation/guess_history.h"
#include "statemachine/execution/speculation/read_bypass.h"
#include "statemachine/execution/worker/backlog_meter.h"
#include "statemachine/execution/worker/wait_causes.h"
#include "statemachine/sessions/recent_answers.h"
#include "statemachine/storage/engine_state.h"
#include "statemachine/storage/storage_link.h"

namespace annulus::statemachine {

struct ExecutionContext {
  ExecutionContext(const EngineOptions& its_options, const std::vector<Service*>& its_services)
      : options(its_options),
        services(its_services),
        executing(its_services),
        state(options.sessions, services),
        ownership(options.workers, services.size()),
        ring(options.batches_in_flight),
        storage(services, options.workers) {
    for (std::uint32_t worker = 0; worker < options.workers; ++worker) {
      recent_answers.emplace_back(state.answers, state.sessions.floors());
    }
    for (std::size_t id = 0; id < services.size(); ++id) {
      OwnedService* const owned = services[id] == nullptr ? nullptr : services[id]->owned();
      if (owned != nullptr && tagged == nullptr) {
        tagged = owned->tagged();
        tagged_id = static_cast<std::uint8_t>(id);
      }
      if (owned == nullptr || owned->output_receiver() == nullptr) continue;
      services_with_outputs.push_back(static_cast<std::uint8_t>(id));
    }
  }

  /// Completes the cached answers of `state`. No worker may be executing.
  void settle_answers() {
    for (RecentAnswers& recent : recent_answers) recent.settle();
  }

  /// See OutputReceiver.
  ClassId receiving_class(std::uint8_t service) const {
    return class_id(service, ownership.held(service).first);
  }

  /// A group is malformed if its reply has no room for the status of each part.
  Router make_router() const {
    return Router(services, options.reply_bytes_max / std::uint32_t{sizeof(ReplyEntry)});
  }

  consensus::PartitionMask all_partitions() const {
    return first_partitions(options.has_slices ? consensus::kSlices : options.partitions);
  }
  /// Whether other groups of replicas hold a part of the state.
  bool has_other_groups() const { return !contains(state.held.partitions, all_partitions()); }
  bool has_shared_credit() const {
    return state.held.partitions != consensus::kAllPartitions && has_other_groups() &&
           state.versions.active().rules().has_shared_credit();
  }
  /// Whether the services decide where a named session stops for lack of memory. Groups of replicas
  /// would not agree on that.
  bool stops_names_in_execution() const {
    return state.versions.active().rules().stops_names_when_full() && !has_other_groups();
  }
  /// It is kAllPartitions if the state has one partition and has never been split.
  consensus::PartitionMask held_partitions() const {
    if (options.partitions == 1) return state.held.partitions;
    return consensus::PartitionMask{raw(state.held.partitions) &
                                    raw(first_partitions(options.partitions))};
  }

  const EngineOptions options;
  /// By id; null where there is none.
  const std::vector<Service*> services;
  /// The services that execute commands, by id. A service that only other replicas hold is replaced
  /// by one that refuses every command. The list changes only while the workers are idle.
  std::vector<Service*> executing;
  // Division sets these two while the workers are idle.
  PartitionLayout layout{options.has_slices};
  std::vector<KeyClasses> held_classes = std::vector<KeyClasses>(services.size());  // by service
  std::vector<std::uint8_t> services_with_outputs;
  TaggedService* tagged = nullptr;  // the service to which tag rules apply, if there is one
  std::uint8_t tagged_id = 0;
  /// Workers touch only the cached answers of their classes.
  EngineState state;
  std::vector<RecentAnswers> recent_answers;  // by worker; `state` lacks these until they settle
  Ownership ownership;
  DescriptorRing ring;
  ReadBypass bypass{services, options.workers};
  GuessBoard guesses{options.workers};
  StorageLink storage;
  /// The costly commands that have met a backlog. All workers add to it.
  CauseTable overload_causes;
  CostlyWork costly_work;
  /// For the sequencer: the cut that records the next descriptor, or null if none does.
  Cut* open_cut = nullptr;
  // The core of the sequencer and the first worker writes these.
  alignas(64) GuessHistory guess_history;
  WaitCauses wait_causes{services, options.workers};
  /// The clients whose queries have been dealt with, and that have not been told so yet.
  std::vector<Recipient> finished_queries;
};

}  // namespace annulus::statemachine
