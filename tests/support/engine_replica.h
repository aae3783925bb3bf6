// An engine with its rings and services, which a test feeds and polls by hand, and the answers that
// its clients got.
#pragma once

#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "consensus/membership/membership.h"
#include "consensus/test_level.h"
#include "statemachine/execution/engine.h"
#include "statemachine/service_harness.h"
#include "tests/support/state_copy.h"
#include "tests/support/test_batches.h"

namespace annulus::statemachine {

using consensus::DeliveryKind;

/// By the sequence number of the value, and the command's index in it.
using AnswerMap = std::map<std::pair<std::uint64_t, std::uint32_t>, Answer>;

struct ReplicaOptions {
  std::uint32_t reply_ring = 256;
  std::uint32_t workers = 1;
  std::string execution = "ranges";
  Speculate speculate = Speculate::kNothing;
  bool speculates_by_trial = false;
  std::uint64_t limit_bytes = 64U << 20U;  // of the key-value service
  std::uint32_t partitions = 1;
  std::uint32_t session_segments = 256;  // of 256 KiB each
  std::uint32_t batches_in_flight = 256;
  std::uint32_t batches_per_balance = 2'048;
  std::uint64_t cut_allowance_bytes = EngineOptions{}.cut_allowance_bytes;
  std::uint32_t sessions_max = 2'048;
  consensus::VersionSupport support = {.newest =
                                           consensus::Versions::at_level(consensus::kTestLevel)};
  bool is_upgraded = false;  // It begins at kNewestLevel, and not at the first.
  bool hash_tags = false;
  bool has_slices = false;
  std::shared_ptr<dataplane::Clock> stopwatch = {};
  bool reports_memory = false;  // Its sessions open only once the test has ordered its proposals.
};

inline std::vector<Service*> borrow_services(const std::vector<std::unique_ptr<Service>>& owned) {
  std::vector<Service*> services;
  services.reserve(owned.size());
  for (const auto& service : owned) services.push_back(service.get());
  return services;
}

/// One number for the content of all services.
inline std::uint64_t content_of(const std::vector<std::unique_ptr<Service>>& services) {
  std::uint64_t folded = 0;
  for (const auto& service : services) {
    if (service == nullptr) continue;
    std::vector<ContentHash> classes(service->key_classes());
    service->recompute_hashes(classes);
    folded = fold_hashes(folded, classes);
  }
  return folded;
}

class Replica {
 public:
  static constexpr std::uint32_t kValueBytesMax = 128U << 10U;

  /// If `journal` is not null, it takes the place of the Journal.
  explicit Replica(std::uint16_t index, const ReplicaOptions& wanted = {},
                   std::unique_ptr<Service> journal = nullptr)
      : services(make_test_services(wanted.limit_bytes)),
        replies(wanted.reply_ring, wanted.workers) {
    if (journal != nullptr) services[kJournal] = std::move(journal);
    EngineOptions options;
    options.node = NodeId{20U + index};
    options.epoch = 1;
    options.support = wanted.support;
    options.is_unreplicated = wanted.is_upgraded;
    if (wanted.is_upgraded)
      options.support.newest = consensus::Versions::at_level(consensus::kNewestLevel);
    options.local_reads = &local_reads;
    options.sessions = {.sessions_max = wanted.sessions_max,
                        .segment_bytes = 1U << 18U,
                        .segments_max = wanted.session_segments};
    options.replies.replica = index;
    options.limits.logs = false;
    options.limits.reports = wanted.reports_memory;
    options.session_idle = kSecond;
    options.state_bytes_per_turn = 256U << 10U;
    options.workers = wanted.workers;
    options.execution = wanted.execution;
    options.speculate = wanted.speculate;
    options.speculates_by_trial = wanted.speculates_by_trial;
    options.batches_in_flight = wanted.batches_in_flight;
    options.batches_per_balance = wanted.batches_per_balance;
    options.cut_allowance_bytes = wanted.cut_allowance_bytes;
    options.partitions = wanted.partitions;
    options.hash_tags = wanted.hash_tags;
    options.starts.assign(services.size(), equal_partitions(kv::kKeyClasses, wanted.partitions));
    options.has_slices = wanted.has_slices;
    options.stopwatch = wanted.stopwatch;
    if (wanted.has_slices) {
      options.starts.assign(services.size(), {});
      options.starts[kKv] = equal_partitions(kv::kKeyClasses, consensus::kSlices);
    }
    engine_ = std::make_unique<Engine>(options, borrow_services(services),
                                       Engine::Rings{deliveries, replies, proposals, &exchange});
    workers = engine_->other_workers();
    workers.insert(workers.begin(), engine_.get());
  }
  /// What is left in the rings refers to memory of the engine.
  ~Replica() {
    while (replies.front() != nullptr) replies.pop();
    while (proposals.front() != nullptr) proposals.pop();
  }
  Replica(const Replica&) = delete;
  Replica& operator=(const Replica&) = delete;

  void push(const Bytes& bytes, const consensus::ValueId& id, std::uint64_t instance,
            DeliveryKind kind = DeliveryKind::kDecided, bool is_replayed = false) {
    dataplane::Slice slice = pool_.allocate();
    CHECK(slice && bytes.size() <= slice.size());
    std::copy(bytes.begin(), bytes.end(), slice.mutable_data());
    slice.truncate(static_cast<std::uint32_t>(bytes.size()));
    const consensus::Value value{id, dataplane::hash_bytes(bytes), pushed_mask, slice.size()};
    CHECK(deliveries.push({.kind = kind,
                           .instance = Instance{instance},
                           .value = value,
                           .bytes = std::move(slice),
                           .is_replayed = is_replayed,
                           .may_race = races}));
  }
  /// Pushes the change of membership that activates these versions.
  void push_upgrade(const consensus::Versions& versions, std::uint64_t instance) {
    consensus::Configuration members{.epoch = 2, .versions = versions};
    members.acceptors.push_back({consensus::NodeId{1}});
    members.learners.push_back({consensus::NodeId{20}});
    Bytes bytes(consensus::kConfigurationBytesMax);
    bytes.resize(encode(members, bytes));
    push(bytes, {consensus::kMembership, 1, 2}, instance);
  }

  /// Polls each worker that is not stalled once. Returns false if none had anything to do.
  bool turn(Nanos now = 0) {
    std::uint32_t work = 0;
    for (std::size_t i = 0; i < workers.size(); ++i) {
      if (!stalled.contains(i)) work += workers[i]->poll(now, 8).work;
    }
    return take_replies() || work != 0;
  }
  /// Takes turns until there is nothing to do.
  void poll(Nanos now = 0) {
    for (int quiet_rounds = 0; quiet_rounds < 3;) quiet_rounds = turn(now) ? 0 : quiet_rounds + 1;
  }

  /// Returns false if there were none.
  bool take_replies() {
    const bool any = replies.front() != nullptr;
    for (const consensus::ReplyFrame* frame; (frame = replies.front()) != nullptr; replies.pop()) {
      if (frame->kind == consensus::ReplyFrame::Kind::kQueryDone) ++confirmed_queries;
      if (frame->kind != consensus::ReplyFrame::Kind::kStream) continue;
      const consensus::Reply& message = frame->message;
      const StreamName name{message.value.sequence, message.stamp.stream_key()};
      if (message.fragment.count == 1) {
        take_stream(message, kv::text(frame->payload.bytes()));
      } else if ((partial_[name] += kv::text(frame->payload.bytes())).size() == message.bytes) {
        take_stream(message, partial_.extract(name).mapped());
      }
    }
    return any;
  }

  StateHashes hashes() {
    const auto ticket = engine_->ask_state_hashes();
    poll();
    StateHashes hashes;
    CHECK(engine_->state_hashes(ticket, hashes));
    return hashes;
  }

  /// Has the engine make images of all units, behind what has been pushed through `instance`.
  void ask_for_copy(std::uint64_t instance) {
    for (ImageCopy& image : storage().images) image.want();
    CHECK(deliveries.push({DeliveryKind::kCut, Instance{instance}}));
  }
  /// Takes the copy that was asked for. Returns nothing if the engine has given it up.
  std::optional<StateCopy> take_copy() {
    while (storage().sealed_cuts.front() == nullptr) turn();
    return StateCopy::read(storage());
  }
  /// Has the engine take a root, whose units it then waits for. Returns false if it is refused.
  bool begin_load(RootToLoad root, Instance through) {
    const std::uint64_t begun = storage().loads_begun;
    ++storage().loads_announced;
    storage().root = std::move(root);
    CHECK(deliveries.push({DeliveryKind::kLoadRoot, through}));
    while (storage().loads_begun == begun) turn();
    return storage().phase != StorageLink::Phase::kRefused;
  }
  /// Loads the copy that `source` was asked for. Returns false if it is refused.
  bool install_copy_of(Replica& source) {
    const std::optional<StateCopy> copy = source.take_copy();
    CHECK(copy.has_value());
    if (!begin_load(copy->root, copy->through)) return false;
    if (!copy->load(storage(), [this] { turn(); })) return false;
    poll();
    return storage().phase == StorageLink::Phase::kRunning;
  }
  bool take_state_of(Replica& source) {
    source.ask_for_copy(raw(source.engine().executed()));
    source.poll();
    return install_copy_of(source);
  }

  Engine& engine() { return *engine_; }
  StorageLink& storage() { return engine_->storage(); }
  std::uint64_t count(WorkerCounter which) const { return engine_->counters()[which].get(); }
  SessionDirectory& sessions() { return engine_->state().engine.sessions; }
  kv::KvService& kv() { return static_cast<kv::KvService&>(*services[kKv]); }
  bool has_answer(std::uint64_t value, std::uint32_t command = 0) const {
    return answers.contains({value, command});
  }
  /// kOutcomeUnknown if there is none.
  Answer answer(std::uint64_t value, std::uint32_t command = 0) const {
    return has_answer(value, command) ? answers.at({value, command})
                                      : Answer{CommandStatus::kOutcomeUnknown, ""};
  }

 private:
  // It comes before the rings and the engine, which refer to its buffers.
  dataplane::BufferPool pool_{512, kValueBytesMax};

 public:
  std::vector<std::unique_ptr<Service>> services;
  dataplane::SpscRing<consensus::Delivery> deliveries{64};
  consensus::ReplyRings replies;
  consensus::LocalReads local_reads{dataplane::Endpoint{}};
  dataplane::SpscRing<consensus::Proposal> proposals{8};
  consensus::StateExchange exchange;
  std::vector<dataplane::Stage*> workers;  // The first is the engine.
  std::set<std::size_t> stalled;           // workers that poll() leaves out

  consensus::PartitionMask pushed_mask = consensus::kAllPartitions;
  bool races = false;  // for the values that are pushed from now on

  std::uint32_t confirmed_queries = 0;
  AnswerMap answers;
  std::map<std::uint64_t, std::set<std::uint64_t>> names;  // of the reply streams, by value
  consensus::PartitionMask answered_for{};                 // by the last answer

 private:
  using StreamName = std::pair<std::uint64_t, std::uint64_t>;

  void take_stream(const consensus::Reply& message, const std::string& stream) {
    names[message.value.sequence].insert(message.stamp.stream_key());
    for (std::size_t at = 0; at < stream.size();) {
      ReplyEntry entry;
      std::memcpy(&entry, stream.data() + at, sizeof entry);
      answers[{message.value.sequence, entry.command}] = {
          static_cast<CommandStatus>(entry.status), stream.substr(at + sizeof entry, entry.bytes)};
      answered_for =
          consensus::unpack_run(entry.reserved != 0 ? entry.reserved : message.partitions());
      at += sizeof entry + padded(entry.bytes);
    }
  }

  std::map<StreamName, std::string> partial_;
  std::unique_ptr<Engine> engine_;
};

}  // namespace annulus::statemachine
