#include "statemachine/execution/loading/waiting_commands.h"

#include <algorithm>
#include <utility>

#include "statemachine/batch/stream_reads.h"
#include "statemachine/execution/outputs/output_receiver.h"
#include "statemachine/execution/worker/costly_calls.h"

namespace annulus::statemachine {
namespace {

/// More than a turn takes from the order, so that the FIFOs of loaded units become empty.
constexpr std::uint32_t kCommandsPerPoll = 1'024;
/// A script that finds too little room waits for the whole load, so it gets all that there is.
constexpr std::uint64_t kRoomWorthRenewing = 16U << 20U;
/// Keeps the positions of these descriptors apart from those in the ring.
constexpr std::uint64_t kPositionBit = std::uint64_t{1} << 63U;

/// A large batch of writes needs most classes anyway, and its client may have died with the
/// cluster. Reads and small batches have their classes loaded before those.
bool is_urgent(const CommandHeader& header, const Descriptor& batch) {
  constexpr std::size_t kSmallBatchCommands = 4;
  return is_read(header) || batch.entries.size() <= kSmallBatchCommands;
}

std::uint64_t ordered_bytes(const Descriptor& batch) {
  return batch.is_ordered ? batch.commands_end - batch.first_offset : 0;
}

void mark_first_units(StorageLink& link) {
  for (std::size_t id = 1; id < link.services.size(); ++id) {
    const auto service = static_cast<std::uint8_t>(id);
    std::vector<std::uint32_t> classes;
    if (const LoadSupport* const support = load_support_of(link.units, service)) {
      support->list_first_classes(classes);
    }
    for (const std::uint32_t each : classes) {
      link.root.units[link.units.unit_of(class_id(service, each))].goes_first = true;
    }
  }
}

}  // namespace

WaitingCommands::WaitingCommands(ExecutionContext& context, Executor& executor,
                                 LoadProgress& progress)
    : context_(context),
      table_(context.storage.units),
      executor_(executor),
      progress_(progress),
      units_(table_.count()) {
  for (std::uint32_t unit = 0; unit < table_.count(); ++unit) {
    units_[unit].is_loaded = !context.storage.root.units[unit].is_stored;
    units_missing_ += units_[unit].is_loaded ? 0 : 1;
  }
  taken_ = (context.storage.loads_announced.load(std::memory_order_relaxed) +
            context.storage.loads_begun.load(std::memory_order_relaxed) + context.state.merges)
           << 40U;
  mark_first_units(context.storage);
  context.storage.waiting_bytes.store(0, std::memory_order_relaxed);
}

bool WaitingCommands::is_ready() {
  return units_[kSystemUnit].is_loaded && !open_ && executor_.is_ready();
}

bool WaitingCommands::charge(const Growth& growth) {
  if (budget_.current().charge(growth)) return true;
  renew_budget();
  return budget_.current().charge(growth);
}

/// Commands that run early change classes whose weights cannot be read yet.
void WaitingCommands::renew_budget() {
  if (!std::exchange(is_budget_outdated_, false) || context_.storage.root.uses_dependency_log) {
    return;
  }
  const MemoryBudget before = budget_.current();
  budget_.renew([this](std::uint32_t unit) { return units_[unit].is_loaded; });
  const auto fits = [this](const Batch& each) {
    return budget_.current().charge(each.descriptor.growth);
  };
  if (!std::ranges::all_of(batches_, fits)) budget_.current() = before;
}

void WaitingCommands::take(Descriptor& descriptor) {
  Batch& batch = batches_.emplace_back();
  batch.place = std::prev(batches_.end());
  Descriptor& own = batch.descriptor;
  own.take_content(descriptor);
  own.position = kPositionBit | ++taken_;
  context_.storage.waiting_bytes.fetch_add(ordered_bytes(own), std::memory_order_relaxed);
  executor_.select(own, ServiceCaller::Mode::kLoading);
  executor_.send_prepared_answers();
  const bool is_old =
      own.is_ordered &&
      raw(own.recipient.instance) < context_.storage.old_below.load(std::memory_order_relaxed);
  batch.is_new = own.is_ordered && !is_old;
  batch.waiting = 1;  // while it is open
  open_ = {.batch = &batch, .reader = DescriptorReader(own), .task = {}, .is_old = is_old};
  take_open_batch();
}

void WaitingCommands::take_open_batch() {
  static const ClassFilter kEverything = ClassFilter::everything();
  OpenBatch& open = *open_;
  Batch& batch = *open.batch;
  const Descriptor& own = batch.descriptor;
  const Task& task = open.task;
  while (std::exchange(open.is_waiting, false) || open.reader.next(kEverything, open.task)) {
    const CommandHeader* const header = task.shared != nullptr ? task.shared->header : task.header;
    // A client that still waits for an old read asks for it again.
    if (header != nullptr && is_read(*header) && (open.is_old || !own.replying)) continue;
    const bool is_awaited = own.replying && !open.is_old;
    if (own.exclusive) {
      executor_.add(task);
    } else if (task.shared == nullptr) {
      take_single(batch, task, is_awaited);
    } else if (task.shared->partial_service == 0) {
      take_shared(batch, task, is_awaited);
    } else if (!take_partial(open)) {
      open.is_waiting = true;
      return;
    }
    ++open.commands;
  }
  executor_.flush();
  --batch.waiting;
  if (batch.is_new) {
    executor_.counters()[WorkerCounter::kRunWhileLoading].add(open.commands - batch.waiting);
  }
  open_.reset();
  if (own.growth.has_outputs) take_deliveries(batch);
  if (batch.waiting == 0) end_batch(batch);
}

/// Returns false if the open batch has to wait for units, or for the whole load. Each time that the
/// command meets a missing unit, it is undone and waits for that one.
bool WaitingCommands::take_partial(OpenBatch& open) {
  const SharedCommand& command = *open.task.shared;
  const std::uint8_t service = command.partial_service;
  const auto is_free = [this](std::uint32_t unit) { return units_[unit].is_free(); };
  executor_.flush();
  find_units(command);
  if (needs_whole_load(command) && (answer_report(command) || turn_away(command))) return true;
  open.awaited = touched_;
  open.awaited.push_back(table_.unit_of(command.home));
  std::erase_if(open.awaited, is_free);
  if (open.awaited.empty()) {
    if (budget_.current().room_of(service) < kRoomWorthRenewing) renew_budget();
    const std::uint64_t room = budget_.current().room_of(service);
    if (partial_.execute(command, is_free, room)) {
      // Its messages take their memory only when the batch is delivered.
      const Growth growth{service_bit(service), room - partial_.state().room};
      open.batch->descriptor.growth.bytes += growth.bytes;
      CHECK(growth.bytes == 0 || budget_.current().charge(growth));
      return true;
    }
    for (const std::uint32_t key_class : partial_.state().awaited) {
      open.awaited.push_back(table_.unit_of(class_id(service, key_class)));
    }
    if (open.awaited.empty() && units_missing_ != 0 && turn_away(command)) return true;
  }
  for (const std::uint32_t unit : open.awaited) {
    request(unit);
    request(unit, true);
  }
  for (std::uint32_t unit = 0; open.awaited.empty() && unit < units_.size(); ++unit) request(unit);
  return false;
}

bool WaitingCommands::can_resume(const OpenBatch& open) const {
  if (open.awaited.empty()) return units_missing_ == 0 && commands_ == 0;
  return std::ranges::all_of(open.awaited,
                             [this](std::uint32_t unit) { return units_[unit].is_free(); });
}

void WaitingCommands::take_deliveries(Batch& batch) {
  for (const std::uint8_t service : context_.services_with_outputs) {
    const std::uint32_t number = table_.unit_of(context_.receiving_class(service));
    Unit& unit = units_[number];
    if (unit.is_free() && pass_delivery(number, batch)) continue;
    unit.fifo.push_back({&batch, {}, nullptr, true});
    ++batch.deliveries;
    ++batch.waiting;
    ++commands_;
  }
}

/// The receiving unit is at the end of the batch. Returns false if it has to wait for the batch's
/// other commands, which it need not if nobody listens to their outputs.
bool WaitingCommands::pass_delivery(std::uint32_t unit, Batch& batch) {
  using Mode = ServiceCaller::Mode;
  const std::uint8_t service = service_of(table_.name(unit));
  if (batch.waiting == batch.deliveries) {
    const Mode mode = batch.descriptor.exclusive ? Mode::kExclusive : Mode::kLoading;
    outputs_.deliver(batch.descriptor, service, mode);
    return true;
  }
  if (!context_.services[service]->owned()->output_receiver()->wants_outputs()) return true;
  if (!units_[unit].is_awaited) return false;
  for (const std::uint32_t other : std::exchange(batch.units, {})) request(other);
  return false;
}

void WaitingCommands::take_single(Batch& batch, const Task& task, bool is_awaited) {
  const std::uint32_t number = table_.unit_of(executor_.home_of(task.key_class));
  Unit& unit = units_[number];
  if (unit.is_free()) return executor_.add(task);
  if (unit.has_image && unit.examined == unit.fifo.size()) runnable_.push_back(number);
  unit.fifo.push_back({&batch, task, nullptr});
  if (batch.descriptor.growth.has_outputs) batch.units.push_back(number);
  ++batch.waiting;
  ++commands_;
  if (!is_awaited) return;
  request(number);
  if (task.header != nullptr && is_urgent(*task.header, batch.descriptor)) request(number, true);
}

/// Returns whether the command can be executed for each class alone. It leaves out the parts that
/// run on a partial state.
bool WaitingCommands::find_units(const SharedCommand& command) {
  Router& router = executor_.caller().router();
  touched_.clear();
  std::vector<std::uint32_t> classes;
  const AtomicCommand whole{command.service, command.command.body};
  const auto parts = router.parts_of(whole).value_or(std::span<const AtomicCommand>());
  for (const AtomicCommand& part : parts) {
    if (part.service == command.partial_service &&
        load_support_of(table_, part.service)->can_run_on_partial_state(part.body)) {
      continue;
    }
    const Route route = router.route(part);
    const KeyClasses held = context_.ownership.held(part.service);
    classes.clear();
    if (table_.storage(part.service) == nullptr || route.first_class == route.last_class) {
      touched_.push_back(table_.unit_of(class_id(part.service, route.first_class)));
    } else if (!router.owned(part.service)->list_classes({nullptr, part.body}, classes)) {
      for (std::uint32_t i = route.first_class; i <= route.last_class; ++i) classes.push_back(i);
    }
    for (const std::uint32_t i : classes) {
      if (held.has(i)) touched_.push_back(table_.unit_of(class_id(part.service, i)));
    }
  }
  std::ranges::sort(touched_);
  touched_.erase(std::unique(touched_.begin(), touched_.end()), touched_.end());
  const OwnedService* const owned = table_.storage(command.service) == nullptr
                                        ? nullptr
                                        : context_.executing[command.service]->owned();
  return owned != nullptr && touched_.size() > 1 && owned->divides(command.command);
}

/// Takes the command of the last find_units().
bool WaitingCommands::needs_whole_load(const SharedCommand& command) const {
  const KeyClasses held = context_.ownership.held(service_of(command.first));
  return touched_.size() > std::max(held.last - held.first, 1U) &&
         !std::ranges::all_of(touched_, [this](auto unit) { return units_[unit].is_loaded; });
}

/// Answers a report without its figures. Returns false if the command is none.
bool WaitingCommands::answer_report(const SharedCommand& command) {
  if (!is_read(*command.header)) return false;
  const AtomicCommand whole{command.service, command.command.body};
  const auto parts =
      executor_.caller().router().parts_of(whole).value_or(std::span<const AtomicCommand>());
  const bool is_group = command.service == kSystemService;
  const LoadSupport* const support = load_support_of(table_, service_of(command.first));
  if (support == nullptr || service_of(command.first) != service_of(command.last) ||
      !support->is_report(parts, is_group)) {
    return false;
  }
  // A client would repeat the read after kTryAgain, and takes a refused group for a failed
  // condition.
  const ReplyEntry refusal{0, static_cast<std::uint8_t>(CommandStatus::kRefused), 0, 0};
  const std::vector<ReplyEntry> entries(is_group ? parts.size() : 0, refusal);
  executor_.answer(command, {is_group ? CommandStatus::kOk : CommandStatus::kRefused,
                             std::as_bytes(std::span{entries})});
  return true;
}

/// Has the client send a read again later. Returns false for a command that must keep its place in
/// the order, which is a write, or a read that is pipelined between writes.
bool WaitingCommands::turn_away(const SharedCommand& command) {
  const CommandHeader& header = *command.header;
  if (!is_read(header) || header.acked_distance >= kAtOrBeforePosition) return false;
  executor_.answer(command, {CommandStatus::kTryAgain, {}});
  return true;
}

void WaitingCommands::take_shared(Batch& batch, const Task& task, bool is_awaited) {
  const bool is_divided = find_units(*task.shared);
  // A write's answer is cached in its home, which may be a class that the replica does not hold.
  const std::uint32_t home = table_.unit_of(task.shared->home);
  const bool has_other_home = home != kSystemUnit && !is_read(*task.shared->header) &&
                              !std::ranges::binary_search(touched_, home);
  const auto is_free = [this](std::uint32_t unit) { return units_[unit].is_free(); };
  if (std::ranges::all_of(touched_, is_free) && (!has_other_home || is_free(home))) {
    return executor_.add(task);
  }
  executor_.flush();
  if (needs_whole_load(*task.shared) &&
      (answer_report(*task.shared) || (!is_divided && turn_away(*task.shared)))) {
    return;
  }
  const std::size_t parts = touched_.size();
  if (has_other_home) touched_.push_back(home);
  const Waiter waiter{&batch, task, std::make_shared<Joint>()};
  Joint& joint = *waiter.joint;
  joint.number = ++taken_;
  joint.is_divided = is_divided;
  if (!is_divided) joint.units = touched_;
  for (std::size_t i = 0; i < touched_.size(); ++i) {
    Unit& unit = units_[touched_[i]];
    if (is_divided && unit.is_free()) {
      const std::uint32_t first = touched_[i];
      while (i + 1 < parts && touched_[i + 1] == touched_[i] + 1 && is_free(touched_[i + 1])) ++i;
      execute_part(waiter, first, touched_[i]);
      continue;
    }
    if (unit.is_free() || unit.has_image) runnable_.push_back(touched_[i]);
    unit.fifo.push_back(waiter);
    if (batch.descriptor.growth.has_outputs) batch.units.push_back(touched_[i]);
    ++joint.units_left;
  }
  ++batch.waiting;
  ++commands_;
  // A command that needs every class gains nothing from any order of loading them.
  const KeyClasses held = context_.ownership.held(service_of(task.shared->last));
  if (!is_awaited || (parts > 1 && parts == held.last - held.first + 1)) return;
  for (const std::uint32_t unit : touched_) {
    request(unit);
    if (is_urgent(*task.shared->header, batch.descriptor)) request(unit, true);
  }
}

/// Also requests the units that the meetings in its FIFO depend on. An urgent command repeats the
/// requests, and the loader then takes those units first.
void WaitingCommands::request(std::uint32_t unit, bool repeats) {
  dataplane::SpscRing<std::uint32_t>& requests = context_.storage.requests;
  std::vector<std::pair<std::uint32_t, std::uint64_t>> needed{{unit, ~std::uint64_t{0}}};
  while (!needed.empty()) {
    const auto [number, before] = needed.back();
    needed.pop_back();
    Unit& next = units_[number];
    if (!next.is_free() && !std::exchange(next.is_awaited, true) && next.is_loaded) {
      runnable_.push_back(number);  // It may be at a delivery.
    }
    // Half of the ring stays free for first requests, which must not be lost.
    if (!next.is_loaded &&
        (repeats ? requests.size() < table_.count() : !std::exchange(next.is_requested, true))) {
      requests.push(std::uint32_t{number});
    }
    std::size_t& at = repeats ? next.repeated : next.requested;
    for (at = std::max(at, next.first); at < next.fifo.size(); ++at) {
      const Joint* const joint = next.fifo[at].joint.get();
      if (joint == nullptr) continue;
      if (joint->number >= before) break;
      for (const std::uint32_t other : joint->units) needed.emplace_back(other, joint->number);
    }
  }
}

std::uint32_t WaitingCommands::poll() {
  std::vector<LoadProgress::Event> events;
  {
    const std::scoped_lock lock(progress_.mutex);
    events.swap(progress_.events);
  }
  for (const LoadProgress::Event& event : events) {
    units_[event.unit].is_loaded = event.is_complete;
    units_[event.unit].has_image = !event.is_complete;
    units_missing_ -= event.is_complete ? 1 : 0;
    runnable_.push_back(event.unit);
  }
  std::uint32_t budget = kCommandsPerPoll;
  costly_calls = 0;
  for (std::size_t left = runnable_.size(); left != 0 && budget != 0; --left) {
    const std::uint32_t unit = runnable_.front();
    runnable_.pop_front();
    if (units_[unit].is_loaded) {
      run(unit, budget);
    } else if (!run_early(unit, budget)) {
      runnable_.push_back(unit);
    }
  }
  if (open_ && can_resume(*open_) && executor_.is_ready()) {
    Descriptor& own = open_->batch->descriptor;
    // With all of the state in place, the services can check their own limits.
    own.exclusive = own.is_uncharged = open_->awaited.empty();
    executor_.select(
        own, own.exclusive ? ServiceCaller::Mode::kExclusive : ServiceCaller::Mode::kLoading);
    take_open_batch();
    budget -= std::min(budget, 1U);
  }
  executor_.send();
  return kCommandsPerPoll - budget + static_cast<std::uint32_t>(events.size());
}

bool WaitingCommands::settle() {
  poll();
  return runnable_.empty();
}

bool WaitingCommands::complete_cut(Cut& cut) {
  CHECK(!open_);
  bool is_possible = true;
  for (std::uint32_t unit = 0; unit < units_.size(); ++unit) is_possible &= prepare_for_cut(unit);
  executor_.send();
  if (!is_possible) return false;
  for (std::uint32_t number = 0; number < units_.size(); ++number) {
    Unit& unit = units_[number];
    cut.pieces[number].is_unloaded = !unit.is_loaded;
    // After a meeting, a loaded unit keeps its executed commands in its FIFO until its next turn.
    if (unit.is_loaded) continue;
    for (; unit.recorded < unit.fifo.size(); ++unit.recorded) {
      const Waiter& waiter = unit.fifo[unit.recorded];
      executor_.select(waiter.batch->descriptor, ServiceCaller::Mode::kLoading);
      unexecuted_.record(cut, number, waiter.batch->descriptor, waiter.task);
    }
  }
  for (Batch& batch : batches_) batch.descriptor.cut = nullptr;
  return true;
}

/// A cut has the answers of all its commands, but that of a tick needs every class. So a tick that
/// waits is answered as one whose reply was dropped. That needs only its home, and requesting its
/// other units would put the whole load ahead of what the cut waits for.
bool WaitingCommands::prepare_for_cut(std::uint32_t number) {
  const auto wait_for = [this](std::uint32_t needed) {
    request(needed);
    return false;
  };
  Unit& unit = units_[number];
  const bool has_no_image = !unit.is_loaded || table_.is_whole_service(number);
  if (has_no_image && context_.storage.images[number].is_wanted()) return wait_for(number);
  if (unit.is_loaded) return unit.is_free() || wait_for(number);
  for (; unit.recordable < unit.fifo.size(); ++unit.recordable) {
    const Waiter& waiter = unit.fifo[unit.recordable];
    if (waiter.is_delivery || !unexecuted_.can_record(number, waiter.task)) return wait_for(number);
    const SharedCommand* const command = waiter.task.shared;
    if (command == nullptr || !command->is_tick || waiter.joint->is_answered) continue;
    const std::uint32_t home = table_.unit_of(command->home);
    if (!waiter.joint->is_divided) return wait_for(number);
    if (!units_[home].is_free()) return wait_for(home);
    if (!executor_.is_ready()) return false;
    executor_.select(waiter.batch->descriptor, ServiceCaller::Mode::kLoading);
    executor_.answer(*command, {CommandStatus::kReplyDropped, {}});
    waiter.joint->is_answered = true;
  }
  return true;
}

/// A command's home may have executed its own part, but it gets the answer only after all parts.
std::vector<bool> WaitingCommands::current_units() const {
  std::vector<bool> is_current(units_.size());
  std::transform(units_.begin(), units_.end(), is_current.begin(),
                 [](const Unit& unit) { return unit.is_free(); });
  for (const Unit& unit : units_) {
    for (const Waiter& waiter : std::span(unit.fifo).subspan(unit.first)) {
      const SharedCommand* const command = waiter.task.shared;
      if (command == nullptr || is_read(*command->header)) continue;
      const WriteName write = write_name(*command->header);
      if (context_.state.sessions.floors().is_needed(write.session, write.sequence)) {
        is_current[table_.unit_of(command->home)] = false;
      }
    }
  }
  return is_current;
}

void WaitingCommands::run(std::uint32_t number, std::uint32_t& budget) {
  Unit& unit = units_[number];
  for (; !unit.is_at_meeting && unit.first < unit.fifo.size(); --budget) {
    if (costly_calls >= 2 * kCostlyCallsPerTurn) budget = 0;
    if (budget == 0 || !executor_.is_ready()) return runnable_.push_front(number);
    const Waiter waiter = unit.fifo[unit.first];
    Joint* const joint = waiter.joint.get();
    if (waiter.is_delivery) {
      Batch& batch = *waiter.batch;
      if (!pass_delivery(number, batch)) return;  // end_wait() makes the unit runnable again.
      ++unit.first;
      --batch.deliveries;
      --commands_;
      if (--batch.waiting == 0) end_batch(batch);
    } else if (joint == nullptr) {
      ++unit.first;
      if (waiter.batch != nullptr) execute(*waiter.batch, waiter.task);
    } else if (joint->is_divided) {
      ++unit.first;
      execute_part(waiter, number, number);
      if (--joint->units_left == 0) merge_parts(waiter);
    } else if (--joint->units_left != 0) {
      unit.is_at_meeting = true;
    } else {
      for (const std::uint32_t other : joint->units) {
        ++units_[other].first;
        if (std::exchange(units_[other].is_at_meeting, false)) runnable_.push_back(other);
      }
      execute(*waiter.batch, waiter.task);
    }
  }
  if (unit.is_free()) unit = {.is_loaded = true};
}

/// Runs those commands of a class without its tail that depend on nothing that is pending. Returns
/// false if it has to be called again.
bool WaitingCommands::run_early(std::uint32_t number, std::uint32_t& budget) {
  Unit& unit = units_[number];
  const std::uint8_t service = service_of(table_.name(number));
  if (table_.storage(service) == nullptr) return true;
  const LoadSupport* const support = load_support_of(table_, service);
  std::atomic<bool>& latch = progress_.latches[number];
  if (latch.exchange(true, std::memory_order_acquire)) return false;
  for (; unit.examined < unit.fifo.size() && budget != 0 && executor_.is_ready(); --budget) {
    Waiter& waiter = unit.fifo[unit.examined++];
    const Task& task = waiter.task;
    if (waiter.joint != nullptr && support != nullptr && task.shared->service == service &&
        support->is_tick(task.shared->command.body)) {
      progress_.dependencies.add_tick(number);
    } else if (waiter.joint != nullptr || waiter.is_delivery ||
               (task.header != nullptr && task.header->service != service)) {
      progress_.dependencies.add_all_keys(number);
    } else if (task.header != nullptr && task.verdict != Verdict::kRepeat) {
      const bool is_independent = progress_.dependencies.admit(*context_.services[service], table_,
                                                               number, task.command().body);
      if (!is_independent) continue;
      executor_.counters()[WorkerCounter::kRunBeforeTail].add();
      execute(*std::exchange(waiter.batch, nullptr), task);
    }
  }
  latch.store(false, std::memory_order_release);
  return unit.examined == unit.fifo.size();
}

void WaitingCommands::execute_part(const Waiter& waiter, std::uint32_t first_unit,
                                   std::uint32_t last_unit) {
  const SharedCommand& command = *waiter.task.shared;
  Joint& joint = *waiter.joint;
  ServiceCaller& caller = executor_.caller();
  executor_.select(waiter.batch->descriptor, ServiceCaller::Mode::kLoading);
  const KeyClasses classes{key_class_of(table_.name(first_unit)),
                           key_class_of(table_.name(last_unit))};
  if (context_.ownership.held(command.service).has(classes)) {
    const Outcome outcome =
        caller.execute_part(command.service, command.command, classes, !is_read(*command.header));
    joint.parts.push_back(
        {classes,
         outcome.status,
         0,
         {reinterpret_cast<const char*>(outcome.bytes.data()), outcome.bytes.size()}});
  }
}

void WaitingCommands::merge_parts(const Waiter& waiter) {
  const SharedCommand& command = *waiter.task.shared;
  Joint& joint = *waiter.joint;
  std::ranges::sort(joint.parts, {}, [](const Part& part) { return part.classes.first; });
  std::vector<PartAnswer> answers;
  answers.reserve(joint.parts.size());
  for (const Part& part : joint.parts) {
    answers.push_back({part.classes, part.status, std::as_bytes(std::span{part.bytes})});
  }
  if (!joint.is_answered) {
    executor_.answer(command, executor_.caller().merge(command.service, command.command, answers));
  }
  joint.parts = {};
  end_wait(*waiter.batch);
}

void WaitingCommands::execute(Batch& batch, const Task& task) {
  executor_.select(batch.descriptor, ServiceCaller::Mode::kLoading);
  executor_.add(task);
  executor_.flush();
  end_wait(batch);
}

void WaitingCommands::end_batch(Batch& batch) {
  context_.storage.waiting_bytes.fetch_sub(ordered_bytes(batch.descriptor),
                                           std::memory_order_relaxed);
  if (batch.descriptor.ends_query) context_.finished_queries.push_back(batch.descriptor.recipient);
  batches_.erase(batch.place);
  is_budget_outdated_ = true;
}

void WaitingCommands::end_wait(Batch& batch) {
  --commands_;
  if (batch.is_new && units_missing_ != 0)
    executor_.counters()[WorkerCounter::kRunWhileLoading].add();
  if (--batch.waiting == 0) {
    end_batch(batch);
  } else if (batch.waiting == batch.deliveries) {
    for (const std::uint8_t service : context_.services_with_outputs) {
      const std::uint32_t unit = table_.unit_of(context_.receiving_class(service));
      if (units_[unit].is_loaded) runnable_.push_back(unit);
    }
  }
}

}  // namespace annulus::statemachine
