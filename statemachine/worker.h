// Executes delivered values in order: parses them, asks the session table, lets the services run
// the commands, keeps and sends the replies. A stage; one core owns it and everything it reaches,
// but for what it hands to the other workers of its replica (sections.h).
#pragma once

#include <array>
#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "consensus/delivery.h"
#include "consensus/state_exchange.h"
#include "dataplane/counters.h"
#include "dataplane/spsc_ring.h"
#include "dataplane/stage.h"
#include "statemachine/batch/packed_batch.h"
#include "statemachine/execution/division.h"
#include "statemachine/execution/recent_values.h"
#include "statemachine/execution/replicated_limits.h"
#include "statemachine/execution/reply_memory.h"
#include "statemachine/execution/reply_writer.h"
#include "statemachine/on_demand.h"
#include "statemachine/order_log.h"
#include "statemachine/put_off.h"
#include "statemachine/range_recovery.h"
#include "statemachine/recovery_modes.h"
#include "statemachine/sections.h"
#include "statemachine/service.h"
#include "statemachine/session_table.h"
#include "statemachine/sessions/idle_sessions.h"
#include "statemachine/speculation.h"
#include "statemachine/spread_choice.h"
#include "statemachine/state_hash.h"
#include "statemachine/storage/state_auditor.h"
#include "statemachine/storage/state_image.h"
#include "statemachine/storage/state_saver.h"

namespace annulus::statemachine {

class OnDemandRestore;

struct WorkerOptions {
  consensus::NodeId node{};
  std::uint64_t epoch = 0;  // of the node's frames: names the values it proposes itself
  SessionTableOptions sessions;
  /// The same on all replicas: the longest reply of a command.
  std::uint32_t reply_bytes_max = kReplyBytesMax;
  ReplyWriterOptions replies;
  /// A session without activity for so long is proposed to be expired. Differ between replicas, so
  /// that one comes first.
  Nanos session_idle = 60 * kSecond;
  std::uint32_t recent_values = 4'096;  // whose ids are remembered; a power of two
  /// Of its state, copied or hashed in one turn: less than half a millisecond's worth. Execution
  /// stands still until all is copied.
  std::uint64_t state_bytes_per_turn = 2u << 20;
  /// Of the memory for a copy, touched in one turn, while execution goes on.
  std::uint64_t touch_bytes_per_turn = 64u << 10;
  /// Of a peer's state, verified or installed in one turn: what shares the core is to go on as if
  /// nothing were, for the cluster is served by others.
  std::uint64_t install_bytes_per_turn = 256u << 10;
  /// Of the services' state, and by service where they begin: see division.h. More than one need
  /// Rings::state.
  std::uint32_t partitions = 1;
  std::vector<PartitionStarts> starts = {};
  /// How many execute, this one included; see executors(). The state never depends on it.
  std::uint32_t workers = 1;
  /// How they share the work: the name of one of the execution_modes(). The same holds for it.
  std::string execution = std::string(execution_modes()[0].name);
  /// The others are asked to execute, too, once more values wait than this, and while that has been
  /// faster lately. Below it, this one is done sooner by itself. 0: always.
  std::uint32_t values_waiting = 1;
  /// After so many stretches of commands that were spread over the workers, it is looked whether
  /// key classes should change hands.
  std::uint32_t sections_per_balance = 128;
  /// Of commands that wait for a part of the state that is still on disk.
  std::uint64_t put_off_bytes = std::uint64_t{1} << 30;
  std::uint32_t put_off_per_turn = 64;  // executed once it is there; at most that
  /// There is memory for answers to reads that are executed before their turn.
  bool speculates = false;
  /// Of a range that is fetched from a peer, about; but one key class at least.
  std::uint64_t range_bytes = 1u << 20;
  /// The least time between two steps of the StateAuditor, which needs Rings::state. 0 turns it
  /// off.
  Nanos audit_period = 0;
  bool tells = true;  // on stderr, why it fetches a whole copy instead
  LimitOptions limits = {};
};

enum class WorkerCounter : std::uint8_t {
  kValues,        // executed
  kCommands,      // in them
  kExecuted,      // commands that services executed
  kRuns,          // calls of Service::execute
  kReadsSkipped,  // another replica answers them
  kAtomicGroups,
  kRepeated,      // commands that were executed before: answered from the session table
  kTooEarly,      // an earlier one of their session is still to come
  kRefusedStale,  // below their session's floor
  kRefusedBeyondWindow,
  kRefusedNoSession,
  kMalformedCommands,   // unknown service or system command, or a read that would write
  kDropMalformedValue,  // executed as a no-op
  kPacked,              // batches that came compressed
  kRefusedPacked,       // of them, such as cannot be unpacked: each command is answered kMalformed
  kSessionsOpened,
  kSessionsRefused,
  kSessionsClosed,
  kSessionsExpired,
  kExpiryProposals,
  kReplyStreams,
  kReplyFrames,
  kReplyRingFull,      // turns ended by a full ring
  kReplyDropNoBuffer,  // replies left to be asked for
  kQueries,
  kQueriesResent,      // answered with the frames sent before
  kQueriesAnswered,    // answered from the session table
  kQueriesUnanswered,  // nothing known
  kReads,              // commands answered without a place in the order
  kEarly,              // reads executed before their turn
  kAnsweredEarly,      // and answered with what was worked out then
  kStateHashes,
  kStatesCopied,
  kStatesInstalled,
  kStatesRefused,
  kPieces,           // of long commands, kept
  kLongCommands,     // executed
  kSections,         // stretches of commands spread over the workers
  kSectionRuns,      // into so many runs
  kAwaited,          // times that something had to wait until all workers were done
  kOwnersMoved,      // times that key classes changed hands
  kPutOff,           // commands that waited for a key class to be read back from disk
  kClassesMissing,   // key classes that are still only there, or with peers
  kAgain,            // commands executed once more after a start, on what had not seen them
  kSavesGivenUp,     // copies for the disk that a command could not bear
  kOldCommands,      // ordered before the start, and still to be executed beside new ones
  kDivisions,        // times that it let go of partitions
  kPartitionsHeld,   // a bit for each; 0: the state is not divided
  kBytesMissing,     // in the key classes that are missing, about
  kCommandsWaiting,  // for these
  kLeftToPeers,      // writes that were not answered, for their ranges were missing
  kRangesLost,       // to commands that needed others as well, and fetched anew
  kFetchedByRange,   // states, to their end
  kRangesGivenUp,    // for a whole copy
  kCount,
};

class Worker final : public dataplane::Stage {
 public:
  struct Rings {
    dataplane::SpscRing<consensus::Delivery>& deliveries;
    dataplane::SpscRing<consensus::ReplyFrame>& replies;
    dataplane::SpscRing<consensus::Proposal>& proposals;
    consensus::StateExchange* state = nullptr;  // null: no state is copied or installed
  };

  /// `services` by their id in the cluster's config; ids not in use are null. Index 0 is the
  /// engine's own and must be null. The services outlive the worker.
  Worker(const WorkerOptions& options, std::vector<Service*> services, const Rings& rings);
  ~Worker() override;

  dataplane::PollResult poll(Nanos now, std::uint32_t budget) override;
  const char* name() const override { return "worker"; }

  /// The other workers, each to be polled by a core of its own. They end with this one.
  std::vector<dataplane::Stage*> executors() {
    return sections_ == nullptr ? std::vector<dataplane::Stage*>{} : sections_->executors();
  }

  /// Before the first turn: takes the state as of an instance, from which execution goes on once
  /// restored() was told.
  std::unique_ptr<StateSink> sink() {
    return make_state_sink({sessions_, services_}, saved_answers_);
  }
  void restored(consensus::Instance instance) {
    follow_partitions();
    limits_.apply();
    go_on_from(instance);
  }
  /// With it: the rest of that state, to be read back while commands are executed.
  void restore(std::unique_ptr<StoredSegments> rest, const RecoveryMode& mode = kRecoveryModes[0]);

  /// After these: what it keeps of the order on its disk. By that it knows what it has executed
  /// since, and goes on behind it.
  void keep_order(std::unique_ptr<OrderLog> log, const RecoveryMode& mode = kRecoveryModes[0]);

  /// Any one thread at a time: asks for hashes, and fetches the answer. See StateHashExchange.
  std::uint64_t ask_state_hashes(consensus::Instance at = consensus::Instance{0}) {
    return hash_exchange_.ask(at);
  }
  bool state_hashes(std::uint64_t ticket, StateHashes& out) const {
    return hash_exchange_.answered(ticket, out);
  }
  /// Any thread: the last instance executed.
  consensus::Instance executed() const {
    return consensus::Instance{executed_.load(std::memory_order_acquire)};
  }

  /// Any thread: as of which instance a peer's state was installed last; 0: never.
  consensus::Instance installed() const {
    return consensus::Instance{installed_.load(std::memory_order_acquire)};
  }

  /// For the network stage: whether values begin with reads, lately, so that it is of use to hear
  /// of them before their turn.
  const std::atomic<bool>& looks_ahead() const { return looks_ahead_; }

  SessionTable& sessions() { return sessions_; }
  const dataplane::Counters<WorkerCounter>& counters() const { return counters_; }
  void add_counters(dataplane::Registry& registry, const std::string& node);
  /// Bytes of all pools and tables, as a sum with its terms.
  static std::string memory_plan(const WorkerOptions& options);

 private:
  /// Commands admitted together: their cache misses overlap, and services get runs of them.
  static constexpr std::uint32_t kGroupMax = Section::kCommandsMax;

  /// How far the value that was taken last has got.
  struct Progress {
    OpenValue value;             // until its first command is executed or handed out
    std::uint32_t next = 0;      // command
    std::uint32_t count = 0;     // of commands
    std::uint32_t alone_to = 0;  // those before are executed by this worker while no other does
    bool open = false;
    bool begun = false;
    bool last_handed_out = false;
  };

  dataplane::PollResult turn(Nanos now, std::uint32_t budget);
  bool save_state(Nanos now);
  bool give_state(Nanos now);
  bool go_on(StateSaver& saver, Nanos now);
  void note_change(const AtomicCommand& command, bool part = false) {
    if (saver_ != nullptr) saver_->note(command, part);
  }
  void note_saved(const Command& command);
  void give_up_copies();
  void go_on_from(consensus::Instance instance) {
    installed_.store(raw(instance), std::memory_order_release);
    executed_.store(raw(instance), std::memory_order_release);
  }
  void begin_state(const consensus::Delivery& delivery);
  void end_install(StateInstaller::Outcome outcome);
  bool take(consensus::Delivery& delivery, Nanos now);
  bool take_value(consensus::Delivery& delivery);
  const BatchHeader* parse(consensus::Delivery& delivery, std::uint32_t& count);
  bool parse_commands(dataplane::Slice& batch, std::uint32_t& count);
  bool go_on(Nanos now);
  void begin(OpenValue&& value);
  void end(Nanos now);
  std::uint32_t run_group(std::uint32_t first, std::uint32_t count);

  /// What a value's commands are to their sessions: a sign of life at that instance, or none. A
  /// session is to end in all partitions or in none, and these see and admit different commands of
  /// it, so where the state is divided only keep-alives count.
  consensus::Instance activity(const OpenValue& value) const {
    const bool alike = (division_ == nullptr || DEFECT(kActivityOfOnePartition)) &&
                       value.header->mask == raw(consensus::kAllPartitions);
    return alike ? value.instance : consensus::Instance{};
  }

  /// By a value, until its last command.
  void begin_answer(const Recipient& recipient) {
    recipient_ = recipient;
    writer_.begin(recipient.value, recipient.to, recipient.instance, recipient.stale);
  }
  bool ready(const Command& command);
  /// Whether the state has got as far as it had before it was read back.
  bool caught_up() const;
  bool here(const Command& command);
  void put_off(std::uint32_t index, PutOff::Kind kind);
  void put_off(std::uint32_t index, PutOff::Kind kind, const AtomicCommand& command);
  void go_on_restoring();
  void execute_put_off();
  void execute_put_off(std::span<const PutOff*> items);
  void execute_put_off_again(std::span<const PutOff*> items);
  void answer_repeated(const PutOff& item, std::uint32_t executed);
  void answer_late(const PutOff& item, CommandStatus status, std::span<const std::byte> reply);
  void end_restoring();
  void begin_fetching(std::span<const LeftOut> left_out);
  bool go_on_fetching();
  void end_fetching();
  bool lacks_ranges(const Command& command);
  bool pass_over(std::uint32_t index);
  bool give_range(Nanos now, std::uint32_t& work);

  std::optional<OrderedAs> ordered_as(const Command& command, std::uint64_t& growth);
  OnDemandState* on_demand(std::uint8_t id) const;
  void note_order(const OpenValue& value, std::uint32_t count);
  void recall(const RecoveryMode& mode);
  consensus::Instance recall(std::span<const std::byte> bytes);
  void recall(std::uint32_t index);
  /// Of one service, in run_.
  struct OldGroup {
    std::uint8_t service = 0;
    std::uint32_t count = 0;
    std::array<std::uint32_t, kGroupMax> numbers;
  };
  void go_on_with_old();
  void execute_old(const consensus::Delivery& value);
  void execute_old(const Command& command, std::uint32_t number, consensus::Instance instance,
                   OldGroup& group);
  void execute_old(OldGroup& group);
  void end_old();
  /// What a command has services execute: the first `count` of parts_.
  struct Parts {
    std::uint32_t count = 0;
    bool conditional = false;  // on the first one
    bool all_or_nothing = false;
  };
  std::optional<Parts> parts_of(const Command& command);
  void move_on(std::uint32_t index);
  bool again(std::uint32_t index);
  void execute_again(const AtomicCommand& part, const KeyClasses& classes);
  /// Whether all of the state is here; if not, it is wanted now.
  bool whole();

  bool settled(Nanos now);
  bool hand_out();
  std::uint32_t hand_out(Domain& domain, Section& section, std::uint32_t end);
  bool plan_beside(std::uint32_t index, const Route& route, std::uint32_t owner, Section& section);
  std::uint32_t end_of_alone(const Domain& domain, std::uint32_t first, std::uint32_t end) const;
  void collect(Nanos now);
  void merge(const Section& section);
  void prefetch(std::uint32_t first, std::uint32_t last) const;
  bool plan(std::uint32_t index, std::uint32_t& planned);
  void plan_read(std::uint32_t index, std::uint32_t& planned);
  void run_plans(std::uint32_t planned);
  void run_service(std::uint8_t service, std::uint32_t first_plan, std::uint32_t count);
  void answer(std::uint32_t first_plan, std::uint32_t count);
  bool reads_only(const Command& command);
  bool reads_only(std::uint8_t service, std::span<const std::byte> body);

  void run_system(std::uint32_t index);
  CommandStatus open_session(const Command& command, std::span<const std::byte>& reply);
  CommandStatus end_session(const Command& command, bool expire);
  void run_limit(std::uint32_t index, const LimitCommand& body);
  void run_atomic(std::uint32_t index);
  template <typename Execute>
  void run_once(std::uint32_t index, Execute&& execute, const std::span<const std::byte>& bytes);
  CommandStatus keep_piece(const Command& command);
  void run_long(std::uint32_t index);
  std::span<const std::byte> gather(const Command& command, std::uint8_t& service_id);
  void drop_long(const CommandHeader& header);
  CommandStatus execute_long(const Command& command, std::span<const std::byte>& reply);
  CommandStatus execute_atomic(std::span<const std::byte> body, bool read_only,
                               std::span<const std::byte>& reply);
  void execute_parts(std::uint8_t service, std::span<const AtomicCommand> parts,
                     std::uint32_t parts_left, std::uint32_t& used);
  void refuse(std::uint32_t index, SessionTable::Admission admission);

  bool divide(const Command& command);
  void follow_partitions();
  void tell_partitions();

  void look_ahead(bool reads);
  void work_ahead(consensus::Delivery& delivery);
  std::uint32_t leading_reads(std::uint32_t count, Footprint& read);
  void note_write(const Command& command);
  std::uint32_t answer_early(std::uint32_t count);

  void answer_query(const consensus::Delivery& delivery, std::uint32_t count);
  void answer_reads(const consensus::Delivery& delivery, std::uint32_t count);
  bool answer_again(std::uint32_t index, bool executed);
  void answer_read(std::uint32_t index);

  void reply(std::uint32_t command, CommandStatus status, std::span<const std::byte> bytes,
             std::uint8_t partitions = 0);
  void reply(std::uint32_t command, const SessionTable::Admitted& known) {
    reply(command, known.status, known.reply, known.partitions);
  }
  void reply(const dataplane::Slice& memory, std::uint32_t at, const Answers& answers);
  Service* service(std::uint8_t id) const {
    return id < services_.size() ? services_[id] : nullptr;
  }
  bool audits() const { return auditor_ != nullptr && restore_ == nullptr && fetch_ == nullptr; }
  void answer_state_hashes(Nanos now);
  StateHashes compute_hashes();
  void publish_counters();

  const WorkerOptions options_;
  std::vector<Service*> services_;
  const Rings rings_;
  SessionTable sessions_;
  ReplyWriter writer_;
  RecentValues recent_;
  Speculation speculation_;
  IdleSessions idle_;
  ReplicatedLimits limits_;
  std::unique_ptr<Division> division_;  // null: the state is not divided
  StateHashExchange hash_exchange_;
  std::unique_ptr<StateAuditor> auditor_;  // null: the state is not verified
  // What is being done with the state, if anything.
  std::unique_ptr<StateSaver> saver_;  // for the disk
  std::unique_ptr<StateSaver> giver_;  // for another replica
  std::unique_ptr<StateInstaller> installer_;
  std::unique_ptr<RangeRecovery> fetch_;         // null: nothing is only with peers
  std::unique_ptr<SavedAnswers> saved_answers_;  // until restore()
  std::unique_ptr<OnDemandRestore> restore_;     // null: nothing is only on disk
  std::uint32_t turns_ = 0;                      // since it began
  std::vector<ContentHash> class_hashes_;        // of one service at a time
  std::unique_ptr<OrderLog> order_;              // null: it keeps none
  std::unique_ptr<std::byte[]> order_record_;
  Nanos order_at_ = kNever;            // when it wants to be called again
  std::vector<Touch> touches_;         // of one command
  std::vector<Command> old_commands_;  // of a value that is executed once more

  BatchUnpacker unpacker_;
  OpenValue current_;                   // whose commands are being executed, or answered
  Recipient recipient_;                 // of the answers being written
  bool answer_lacks_ = false;           // something that comes later
  Progress progress_;                   // the same, or one after it that others execute already
  std::vector<Command> commands_;       // of the value in progress
  std::array<Plan, kGroupMax> plans_;   // of the current group
  std::unique_ptr<Sections> sections_;  // null: there are no other workers
  SpreadChoice choice_;
  bool busy_ = false;  // in the last turn
  std::array<Route, kGroupMax> routes_;
  std::array<Command, kGroupMax> run_;  // what one call of a service gets
  std::vector<AtomicCommand> parts_;    // of the current atomic group
  ReplyMemory reply_memory_;
  dataplane::Slice scratch_;         // replies of one call of a service
  dataplane::Slice atomic_scratch_;  // reply of an atomic group
  dataplane::BufferPool long_pool_;
  dataplane::Slice long_body_;  // of a command that came in pieces
  std::array<Replies::Entry, kGroupMax> reply_entries_;
  Replies replies_;
  Footprint footprint_;
  u64le opened_id_{};

  std::atomic<std::uint64_t> executed_{0};   // release after each value; pairs with executed()
  std::atomic<std::uint64_t> installed_{0};  // release, before the executed_ that it sets
  dataplane::Counters<WorkerCounter> counters_;
  dataplane::Histogram executed_ns_;  // first frame received to executed
  std::uint32_t since_reads_ = ~0u;   // values, since the last that began with a read
  alignas(64) std::atomic<bool> looks_ahead_{false};  // read by another core all the time
};

}  // namespace annulus::statemachine
