// What the sequencer tells the workers about one batch: which commands go to which key class, and
// what is to be done with them. After it is published, only `state` and the progress of its shared
// commands change, unless all workers have stopped for the EscapeHandler.
#pragma once

#include <algorithm>
#include <atomic>
#include <cstdint>
#include <memory>
#include <span>
#include <string>
#include <vector>

#include "consensus/learner/delivery.h"
#include "consensus/membership/partitions.h"
#include "statemachine/batch/batch_index.h"
#include "statemachine/execution/outputs/output_buffer.h"
#include "statemachine/owned_service.h"
#include "statemachine/sessions/session_names.h"

namespace annulus::statemachine {

struct Cut;

/// Where the replies to a batch go, and what they say about themselves.
struct Recipient {
  consensus::ValueId value;
  consensus::Endpoint to;
  consensus::Instance instance{};  // the replies are as of this one
  bool stale = false;              // The reply to a stale read includes the instance.
  std::uint8_t partitions = 0;     // that the replica holds, by pack_run(); 0 if undivided

  /// What a cached answer stands for. One from before the first split covers all slices.
  std::uint8_t partitions_of_cached(std::uint8_t cached) const {
    return cached == 0 && partitions != 0 ? consensus::pack_run(consensus::kAllSlices) : cached;
  }
};

enum class Verdict : std::uint8_t {
  kVerify,   // The client declared its class. Execute it if the entry is right.
  kExecute,  // The sequencer routed it.
  kRepeat,   // It was executed before. Send its cached answer.
};

/// A command that the sequencer has answered itself. The first worker sends the answer.
struct PreparedAnswer {
  std::uint32_t index = 0;
  CommandStatus status{};
  std::uint8_t partitions = 0;  // if they differ from the recipient's
  std::string bytes;
};

/// What a worker has answered to its part of a shared command.
struct Part {
  KeyClasses classes;
  CommandStatus status{};
  std::uint32_t worker = 0;
  std::string bytes;
  Nanos cost = 0;
};

/// See OwnedService::guess_route().
enum class Guess : std::uint8_t {
  kNone,
  kTry,       // The command's owners are those of its guess.
  kEscape,    // It is expected to escape, so all workers stop for it without a try.
  kExecuted,  // The EscapeHandler has executed it.
};

/// A command that touches several key classes, or whose body came in pieces.
struct SharedCommand {
  std::uint32_t index = 0;
  const CommandHeader* header = nullptr;
  std::uint8_t service = 0;  // kSystemService for an atomic group
  Command command;           // as its service gets it
  ClassId home{};            // caches the answer
  /// An interval that covers `home` and all classes that it touches.
  ClassId first{};
  ClassId last{};

  std::uint64_t owners = 0;     // a bit for each worker that owns one of the classes
  std::uint32_t collector = 0;  // the owner of `home`, which answers
  bool divided = false;         // Each owner executes a part. Otherwise the owners meet.
  Guess guess = Guess::kNone;
  /// It has a guess, and can do without the first class that the replica holds.
  bool guess_avoids_first_class = false;
  std::uint64_t guess_kind = 0;
  /// During a load: the service whose parts of it run on a partial state (load_support.h), or 0.
  /// No memory is set aside for those parts.
  std::uint8_t partial_service = 0;
  /// It moves the clocks of all classes, and its sender can do without the answer. This is set only
  /// from level 6 on.
  bool is_tick = false;
  /// All groups of replicas have admitted it by their credit, so this one must not refuse it for
  /// lack of memory. It is never tentative.
  bool is_credited = false;
  std::uint32_t first_part = 0;
  std::uint32_t parts = 0;

  // Workers change these through std::atomic_ref; see Worker::meet().
  std::uint32_t arrived = 0;
  std::uint32_t parts_done = 0;
  std::uint32_t last_needed_part = UINT32_MAX;  // See OwnedService::ends_answer().
  bool is_answered = false;                     // Only the collector uses it.

  /// Whether this worker both executes and answers it alone.
  bool concerns_only(std::uint32_t worker) const {
    return owners == std::uint64_t{1} << worker && collector == worker;
  }
};

/// A bound on how much a batch lets each of some services grow.
struct Growth {
  std::uint32_t services = 0;  // by service_bit()
  std::uint64_t bytes = 0;
  bool has_outputs = false;  // Its commands may have some, whose delivery takes memory too.
  /// So many commands may each add OwnedService::growth_allowance() beyond `bytes`.
  std::uint32_t declared_commands = 0;
};

/// Counts the guessed commands of a batch.
struct GuessCounts {
  std::uint32_t of_one_owner = 0;
  std::uint32_t meetings = 0;
  std::uint32_t escapes = 0;

  std::uint32_t all() const { return of_one_owner + meetings + escapes; }
  /// Whether one worker would execute the whole batch sooner than several that keep waiting for
  /// each other. A single meeting always leaves the other workers free.
  bool favours_one_worker() const {
    constexpr std::uint32_t kCommandsPerWait = 8;
    return kCommandsPerWait * (escapes + std::max(meetings, 1U) - 1) > of_one_owner;
  }
};

struct alignas(64) Descriptor {
  enum class State : std::uint8_t { kDecided, kProposed, kCancelled };

  /// The sequencer changes kProposed with a release store, and workers read it with acquire.
  std::atomic<State> state{State::kDecided};
  std::uint64_t position = 0;  // in the ring; it only grows
  Recipient recipient;
  bool replying = false;  // Otherwise reads are skipped, and answers are only cached.
  bool is_raced = false;  // It is not `replying`, but sends short answers all the same.
  /// The first worker executes all of it, with the services' own checks of the memory limit.
  bool exclusive = false;
  bool is_uncharged = false;  // No memory is set aside for it, so it is exclusive.
  std::uint32_t ownership_version = 0;
  Nanos received = 0;  // when the first frame of its value arrived
  /// Since when the decided value or the reads have waited for this replica's sequencer or workers.
  /// Workers read it only once it is decided.
  Nanos waits_since = 0;
  Cut* cut = nullptr;    // records its writes; null if none does
  Cut* seals = nullptr;  // If it is not null, this cut ends here, and there are no commands.

  dataplane::Slice batch;  // unpacked
  std::uint32_t first_command = 0;
  std::uint32_t first_offset = 0;
  std::uint32_t commands_end = 0;  // an offset
  /// One for each command from first_command on. Shared and prepared ones have kSequencerClass.
  std::span<const IndexEntry> entries;
  std::span<const SessionRun> runs;
  std::vector<Verdict> verdicts;  // one for each entry; empty if all are kVerify
  std::vector<SharedCommand> shared;
  std::vector<Part> parts;
  std::vector<PreparedAnswer> prepared;
  /// The writes at which a session would stop if they lacked memory; see NameStopper.
  std::vector<NamedRun> named_runs;
  Growth growth;
  std::uint32_t declared_services = 0;  // IndexFooter::services
  /// With `growth.has_outputs` there is one for each worker, which only that worker writes.
  mutable std::vector<OutputBuffer> outputs;

  // Only the sequencer uses these.
  std::vector<IndexEntry> own_entries;  // unless `entries` are the client's
  std::vector<std::unique_ptr<std::byte[]>> long_bodies;
  GuessCounts guesses;
  AtomicCommand wait_cause{};       // the command to blame if the descriptor becomes exclusive
  std::uint64_t outputs_end = 0;    // It follows the last earlier position that may have outputs.
  bool has_partial_writes = false;  // `growth` lacks theirs; see SharedCommand::partial_service.
  bool is_ordered = false;
  bool ends_value = false;     // It is the last descriptor of a value of the order.
  std::uint32_t commands = 0;  // of that value
  bool ends_query = false;     // It is the last descriptor of a query.

  /// The batch up to the end of this descriptor's commands.
  std::span<const std::byte> command_bytes() const {
    return batch.bytes().first(std::min(commands_end, batch.size()));
  }

  /// Takes what workers read of `other`, which is not in the ring yet.
  void take_content(Descriptor& other) {
    recipient = other.recipient;
    replying = other.replying;
    received = other.received;
    waits_since = other.waits_since;
    cut = other.cut;
    batch = std::move(other.batch);
    first_command = other.first_command;
    first_offset = other.first_offset;
    commands_end = other.commands_end;
    entries = other.entries;
    runs = other.runs;
    verdicts.swap(other.verdicts);
    shared.swap(other.shared);
    prepared.swap(other.prepared);
    growth = other.growth;
    outputs.swap(other.outputs);
    declared_services = other.declared_services;
    own_entries.swap(other.own_entries);
    long_bodies.swap(other.long_bodies);
    is_ordered = other.is_ordered;
    ends_query = other.ends_query;
    other.clear();
  }

  /// Drops what it refers to, and keeps the capacity of its lists.
  void clear() {
    batch.reset();
    entries = {};
    runs = {};
    verdicts.clear();
    shared.clear();
    parts.clear();
    prepared.clear();
    named_runs.clear();
    if (growth.has_outputs) std::ranges::for_each(outputs, &OutputBuffer::clear);
    growth = {};
    guesses = {};
    wait_cause = {};
    own_entries.clear();
    long_bodies.clear();
    ends_value = ends_query = is_raced = is_uncharged = has_partial_writes = false;
    seals = nullptr;
  }
};

}  // namespace annulus::statemachine
