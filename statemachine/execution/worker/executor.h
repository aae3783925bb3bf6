// Executes the commands that one worker is given: it verifies what their client declared, calls the
// services, caches the answers and writes the replies. Whoever calls it has made sure that no other
// worker touches the same classes. The worker's core owns it.
#pragma once

#include <array>
#include <cstdint>
#include <optional>
#include <span>
#include <vector>

#include "statemachine/batch/cost_report.h"
#include "statemachine/execution/descriptor_reader.h"
#include "statemachine/execution/execution_context.h"
#include "statemachine/execution/worker/name_stopper.h"
#include "statemachine/execution/worker/overdrafts.h"
#include "statemachine/execution/worker/reply_writer.h"
#include "statemachine/execution/worker/service_caller.h"

namespace annulus::statemachine {

class alignas(64) Executor {
 public:
  Executor(ExecutionContext& context, std::uint32_t worker, consensus::ReplyRings& replies,
           WorkerCounters& counters);

  /// The worker has had nothing to do in its turn.
  void on_idle() { rings_.set_at_work(worker_, kNever); }
  /// Sends the replies that are complete. A new batch may be begun only when this returns true.
  bool is_ready() { return writer_.flush(); }
  /// Sends all replies so far. Nothing may be queued. Returns is_ready().
  bool send() {
    caller_.release_replies();
    writer_.end_stream();
    return writer_.flush();
  }
  /// Tells a client that all workers have dealt with its query. Returns false if that has to wait.
  bool confirm_query(const Recipient& recipient) { return writer_.confirm_query(recipient); }

  /// The following calls concern this descriptor. Nothing may be queued.
  void select(const Descriptor& descriptor) {
    select(descriptor,
           descriptor.exclusive ? ServiceCaller::Mode::kExclusive : ServiceCaller::Mode::kShared);
  }
  void select(const Descriptor& descriptor, ServiceCaller::Mode mode);
  /// Like select(), for the worker that owns the classes of the tasks that follow. Their answers
  /// may stay in its RecentAnswers.
  void select_as_owner(const Descriptor& descriptor) {
    select(descriptor);
    is_owner_ = !descriptor.exclusive || context_.options.workers == 1;
  }
  /// Completes the cached answers of the classes that it may touch for the selected descriptor.
  void settle_answers() { descriptor_->exclusive ? context_.settle_answers() : recent_.settle(); }
  void send_prepared_answers();

  /// Executes a task and answers it, at the latest in the next flush(). A shared command is
  /// executed whole.
  void add(const Task& task);
  /// Reads on as long as the tasks only have to join those that are queued, which most do. Returns
  /// how many it has added.
  std::uint32_t add_alike(DescriptorReader& reader, const ClassFilter& filter);
  void flush() {
    if (queued_ != 0) execute_queued();
  }

  // These steps are for commands whose answers are not given at once. Nothing may be queued.
  /// Whether this replica has to execute the task at all. Counts it if not.
  bool is_wanted(const Task& task);
  /// Whether the task's index entry is right, and a read does not write.
  bool is_valid(const Task& task);
  /// The class that a valid task touches. It is the declared one, but a service that does not tell
  /// its classes apart has only one, whatever the client takes it for.
  ClassId home_of(ClassId declared) const {
    return context_.state.answers.has_class(declared) ? declared
                                                      : class_id(service_of(declared), 0);
  }
  ServiceCaller& caller() { return caller_; }
  /// Tells the client what the meter has counted for a command, if that is much. Call it before the
  /// command is answered.
  void report_cost(std::uint32_t index, const AtomicCommand& command) {
    const Nanos spent = caller_.meter().take();
    if (spent < kCostlyCommand) return;
    const Place place{.index = static_cast<std::uint16_t>(index)};
    send_cost_report(spent, {&place, 1}, command);
  }
  /// Caches the outcome of a write in `home`, and replies.
  void answer(std::uint32_t index, const CommandHeader& header, ClassId home, Outcome outcome);
  void answer(const SharedCommand& command, Outcome outcome);
  /// Does what answer() does for a command of one class that was executed before its decision, and
  /// records that command.
  void commit(std::uint32_t index, const Command& command, ClassId home, Outcome outcome);
  /// Answers a task that is not valid.
  void refuse(std::uint32_t index);
  WorkerCounters& counters() { return counters_; }

 private:
  static constexpr std::uint32_t kQueuedMax = ServiceCaller::kCommandsMax;

  void repeat(const Task& task);
  void execute_whole(const Task& task, std::uint8_t service, const Command& command, ClassId home);
  void execute_queued();
  void execute_with_overdrafts(std::uint32_t count);
  std::uint32_t drop_invalid(std::uint32_t count);
  void answer_queued(const Replies& replies);
  void answer_one_by_one(const Replies& replies);
  void cache(ClassId home, const Command& write, bool is_unrecorded, const Outcome& outcome,
             bool is_of_tick = false);
  ReplyWriter& writer();
  /// Whether this replica sends so many answers, which have `bytes` together.
  bool sends(std::size_t bytes, std::size_t answers = 1);

  struct Place {
    ClassId key_class{};
    std::uint16_t index = 0;
    std::uint16_t run = 0;
  };
  /// A client may take a service that does not tell its classes apart for one that does.
  bool may_declare(ClassId declared, ClassId routed) const {
    if (declared == routed) [[likely]] {
      return true;
    }
    const std::uint8_t service = service_of(routed);
    return service_of(declared) == service && context_.services[service]->owned() == nullptr;
  }
  bool matches_index(const Command& command, const Place& place, const Route& route) const;
  void send_cost_report(Nanos spent, std::span<const Place> places, const AtomicCommand& example);

  ExecutionContext& context_;
  const std::uint32_t worker_;
  consensus::ReplyRings& rings_;
  WorkerCounters& counters_;
  RecentAnswers& recent_;
  ServiceCaller caller_;
  ReplyWriter writer_;
  Overdrafts overdrafts_{context_.services, caller_};
  NameStopper names_{context_, caller_.router()};
  const Descriptor* descriptor_ = nullptr;
  bool replying_ = false;
  bool is_owner_ = false;
  std::optional<std::uint64_t> writer_position_;  // of the descriptor whose replies it collects
  // Consecutive commands with the same service and verdict, which are executed together.
  std::uint8_t service_ = 0;
  Verdict verdict_{};
  std::uint32_t queued_ = 0;
  std::array<Command, kQueuedMax> commands_;
  std::array<Place, kQueuedMax> places_;
  std::array<Route, kQueuedMax> routes_;
  BacklogMeter backlog_{context_.costly_work};
};

}  // namespace annulus::statemachine
