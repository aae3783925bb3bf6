#include "statemachine/execution/worker/executor.h"

#include <algorithm>
#include <cstring>
#include <string>
#include <utility>

namespace annulus::statemachine {
namespace {

/// Shorter replies are copied, so that they can share a frame with others.
constexpr std::size_t kInPlaceBytesLeast = 4'096;
/// A replica that races sends answers of at most this size, so that the links of a client do not
/// carry three times the bytes. It fits a number, a status or the id of a stream's entry.
constexpr std::size_t kRacedReplyBytesMax = 128;

}  // namespace

Executor::Executor(ExecutionContext& context, std::uint32_t worker, consensus::ReplyRings& replies,
                   WorkerCounters& counters)
    : context_(context),
      worker_(worker),
      rings_(replies),
      counters_(counters),
      recent_(context.recent_answers[worker]),
      caller_(context, worker, replies, counters),
      writer_(context.options.replies, replies, worker, counters) {}

void Executor::select(const Descriptor& descriptor, ServiceCaller::Mode mode) {
  DCHECK(queued_ == 0);
  descriptor_ = &descriptor;
  replying_ = descriptor.replying;
  is_owner_ = false;
  rings_.set_at_work(worker_, descriptor.received);
  const consensus::ValueId& value = descriptor.recipient.value;
  rings_.timeline(worker_).select(consensus::Timeline::key_of(value.epoch, value.sequence));
  caller_.meter().take();
  caller_.set_mode(mode);
  caller_.tails().select(descriptor);
  caller_.outputs().select(descriptor);
  caller_.set_instance(descriptor.recipient.instance);
  caller_.hints().begin(replying_, descriptor.position, descriptor.is_raced);
}

ReplyWriter& Executor::writer() {
  if (writer_position_ != descriptor_->position) {
    writer_position_ = descriptor_->position;
    writer_.begin(descriptor_->recipient, descriptor_->position);
  }
  return writer_;
}

/// The answer to a command that wakes other clients must follow the replier's hints. A client that
/// lacks it also notices if the replier has died, and its query then has all of them woken.
inline bool Executor::sends(std::size_t bytes, std::size_t answers) {
  if (!descriptor_->is_raced) return replying_;
  return bytes <= answers * kRacedReplyBytesMax && !caller_.hints().has_withheld();
}

void Executor::send_prepared_answers() {
  for (const PreparedAnswer& answer : descriptor_->prepared) {
    writer().add(answer.index, answer.status, std::as_bytes(std::span{answer.bytes}),
                 answer.partitions);
  }
}

bool Executor::is_wanted(const Task& task) {
  if (replying_ || task.header == nullptr || !is_read(*task.header)) return true;
  counters_[WorkerCounter::kReadsSkipped].add();
  return false;
}

std::uint32_t Executor::add_alike(DescriptorReader& reader, const ClassFilter& filter) {
  if (queued_ == 0) return 0;
  // These are copies, because every store into the queue could otherwise have changed them.
  DescriptorReader ahead = reader;
  ahead.prefetch(filter, kQueuedMax - queued_);
  const std::uint8_t service = service_;
  const Verdict verdict = verdict_;
  const bool skips_reads = !replying_;
  std::uint32_t queued = queued_;
  std::uint32_t skipped = 0;
  for (Task task; queued != kQueuedMax && ahead.next_before_shared(filter, task);) {
    if (task.header == nullptr || task.header->service != service || task.verdict != verdict) {
      ahead.step_back();
      break;
    }
    if (skips_reads && is_read(*task.header)) {
      ++skipped;
      continue;
    }
    commands_[queued] = task.command();
    places_[queued++] = {task.key_class, task.index, task.run};
  }
  reader = ahead;
  counters_[WorkerCounter::kReadsSkipped].add(skipped);
  const std::uint32_t added = queued - queued_;
  queued_ = queued;
  return added;
}

void Executor::add(const Task& task) {
  if (task.shared == nullptr && !is_wanted(task)) return;
  const bool joins_queue = task.shared == nullptr && task.header != nullptr &&
                           task.header->service == service_ && task.verdict == verdict_;
  if (!joins_queue || queued_ == kQueuedMax) flush();
  if (const SharedCommand* const shared = task.shared) {
    return execute_whole(task, shared->service, shared->command, shared->home);
  }
  if (task.verdict == Verdict::kRepeat) return repeat(task);
  if (task.header != nullptr && caller_.router().knows(task.header->service) &&
      !NameStopper::is_needed_for(*descriptor_)) {
    service_ = task.header->service;
    verdict_ = task.verdict;
    commands_[queued_] = task.command();
    places_[queued_++] = {task.key_class, task.index, task.run};
    return;
  }
  if (!is_valid(task)) return refuse(task.index);
  execute_whole(task, task.header->service, task.command(), home_of(task.key_class));
}

/// Executes a command by itself, such as a shared one or an atomic group. One that has escaped has
/// no memory set aside.
void Executor::execute_whole(const Task& task, std::uint8_t service, const Command& command,
                             ClassId home) {
  const CommandHeader& header = task.shared != nullptr ? *task.shared->header : *task.header;
  const bool has_escaped = task.shared != nullptr && task.shared->guess == Guess::kExecuted;
  const bool may_overdraw = (descriptor_->is_uncharged || has_escaped) && overdrafts_.are_allowed();
  if (may_overdraw) overdrafts_.begin();
  const bool may_stop = NameStopper::is_needed_for(*descriptor_) && !is_read(header);
  Outcome outcome{CommandStatus::kNoSuchSession, {}};
  if (!may_stop || !names_.holds_back(header)) {
    outcome = task.shared != nullptr ? caller_.execute(*task.shared)
                                     : caller_.execute(service, command, is_read(header));
  }
  if (may_stop && outcome.status == CommandStatus::kNoSpace) {
    names_.on_no_space(*descriptor_, header, {service, command.body}, outcome);
  }
  report_cost(task.index_in_batch(), {service, command.body});
  task.shared != nullptr ? answer(*task.shared, outcome)
                         : answer(task.index, header, home, outcome);
  if (may_overdraw) overdrafts_.repay({service, command.body});
}

/// Without a cached answer nothing is sent: the session's floor has passed the command since.
void Executor::repeat(const Task& task) {
  settle_answers();
  AnswerCache& answers = context_.state.answers;
  const WriteName write = write_name(*task.header);
  const CachedAnswer* cached = answers.find(task.key_class, write.session, write.sequence);
  if (cached == nullptr) return;
  // The replica that was to answer may have died, and the command's hints with it.
  caller_.hints().raise(consensus::kEveryTopic);
  writer().add(task.index, cached->status, cached->reply(),
               descriptor_->recipient.partitions_of_cached(cached->partitions));
}

bool Executor::is_valid(const Task& task) {
  if (task.header == nullptr) return false;
  const Command command = task.command();
  const std::uint8_t service = task.header->service;
  Router& router = caller_.router();
  if (service != kSystemService) {
    if (!router.knows(service)) return false;
    const Place place{task.key_class, task.index, task.run};
    const AtomicCommand bare{service, command.body};
    return (task.verdict != Verdict::kVerify ||
            matches_index(command, place, router.route(bare))) &&
           (!is_read(*task.header) || router.only_reads(bare));
  }
  if (task.verdict != Verdict::kVerify) return true;
  const std::optional<ClassId> routed =
      router.declarable_class(command.body, nullptr, context_.state.versions.active().rules());
  if (!routed || !may_declare(task.key_class, *routed)) return false;
  if (task.header->flags == kReadOnly) return true;
  return task.header->flags == 0 && task.run < descriptor_->runs.size() &&
         descriptor_->runs[task.run].contains(*task.header) &&
         (descriptor_->declared_services & service_bit(service_of(task.key_class))) != 0;
}

inline bool Executor::matches_index(const Command& command, const Place& place,
                                    const Route& route) const {
  const CommandHeader& header = *command.header;
  if (!may_declare(place.key_class, class_id(header.service, route.first_class))) return false;
  if (!caller_.router().is_declarable_under(context_.state.versions.active().rules(),
                                            {header.service, command.body}, route)) {
    return false;
  }
  if (header.flags != 0) return header.flags == kReadOnly;
  return place.run < descriptor_->runs.size() && descriptor_->runs[place.run].contains(header) &&
         (descriptor_->declared_services & service_bit(header.service)) != 0;
}

void Executor::refuse(std::uint32_t index) {
  counters_[WorkerCounter::kMalformedCommands].add();
  if (replying_) writer().add(index, CommandStatus::kMalformed, {});
}

void Executor::execute_queued() {
  const std::uint32_t count = drop_invalid(std::exchange(queued_, 0));
  if (descriptor_->is_uncharged && overdrafts_.are_allowed()) [[unlikely]] {
    return execute_with_overdrafts(count);
  }
  if (count != 0) answer_queued(caller_.execute(service_, {commands_.data(), count}));
}

/// Each command is moved to the front of the queue, where answer_queued() looks for it.
[[gnu::noinline]] void Executor::execute_with_overdrafts(std::uint32_t count) {
  for (std::uint32_t i = 0; i < count; ++i) {
    commands_[0] = commands_[i];
    places_[0] = places_[i];
    overdrafts_.begin();
    answer_queued(caller_.execute(service_, {commands_.data(), 1}));
    overdrafts_.repay({service_, commands_[0].body});
  }
}

/// Refuses the queued commands that are not valid, and returns how many are left.
std::uint32_t Executor::drop_invalid(std::uint32_t count) {
  Router& router = caller_.router();
  const bool verifies = verdict_ == Verdict::kVerify;
  if (verifies) router.route(service_, {commands_.data(), count}, routes_);
  std::uint32_t valid = 0;
  for (std::uint32_t i = 0; i < count; ++i) {
    const Command& command = commands_[i];
    if ((verifies && !matches_index(command, places_[i], routes_[i])) ||
        (is_read(*command.header) && !router.only_reads({service_, command.body}))) [[unlikely]] {
      refuse(places_[i].index);
      continue;
    }
    if (valid != i) [[unlikely]] {
      commands_[valid] = command;
      places_[valid] = places_[i];
    }
    ++valid;
  }
  return valid;
}

/// Replaying a write gives its answer again, so the tail needs only one of the two.
[[gnu::always_inline]] inline void Executor::cache(ClassId home, const Command& write,
                                                   bool is_unrecorded, const Outcome& outcome,
                                                   bool is_of_tick) {
  const CommandHeader& header = *write.header;
  home = home_of(home);
  CachedAnswer answer{.session = header.session,
                      .sequence = write_name(header).sequence,
                      .bytes = static_cast<std::uint32_t>(outcome.bytes.size()),
                      .status = outcome.status,
                      .partitions = descriptor_->recipient.partitions,
                      .is_of_tick = is_of_tick,
                      .zero = 0};
  if (is_owner_ && !is_of_tick && outcome.bytes.size() <= RecentAnswers::kReplyBytesMax) {
    recent_.add(home, answer, outcome.bytes.data());
  } else if (!context_.state.answers.keep(home, answer, outcome.bytes.data())) {
    counters_[WorkerCounter::kAnswersDropped].add();
  }
  TailWriter& tails = caller_.tails();
  if (tails.is_recording() && !(is_unrecorded && tails.add_command(home, write, outcome.status))) {
    tails.add_answer(home, answer, outcome.bytes.data());
  }
}

/// The service has left room before each reply, so writing the entries there makes a stream.
void Executor::answer_queued(const Replies& replies) {
  if (const Nanos spent = caller_.meter().take(); spent >= replies.count() * kCostlyCommand)
      [[unlikely]] {
    send_cost_report(spent, {places_.data(), replies.count()}, {service_, commands_[0].body});
  }
  if (replies.has_used_long_room()) [[unlikely]] {
    return answer_one_by_one(replies);
  }
  const std::span<std::byte> stream = replies.written();
  const Command* command = commands_.data();
  const Place* place = places_.data();
  for (const Replies::Entry& reply : replies.entries()) {
    std::byte* const bytes = stream.data() + reply.offset;
    if (!is_read(*command->header)) {
      cache(place->key_class, *command, true, {reply.status, {bytes, reply.bytes}});
    }
    const ReplyEntry entry{place->index, static_cast<std::uint8_t>(reply.status), 0, reply.bytes};
    std::memcpy(bytes - sizeof entry, &entry, sizeof entry);
    if (reply.bytes % 8 != 0) std::memset(bytes + reply.bytes, 0, 8 - reply.bytes % 8);
    ++command;
    ++place;
  }
  if (!sends(stream.size(), replies.count())) return;
  const dataplane::Slice in_place =
      stream.size() >= kInPlaceBytesLeast ? caller_.take_replies() : dataplane::Slice();
  if (in_place) return writer().add_in_place(in_place);
  writer().add_entries(stream);
}

/// A load delays commands too, but fewer of them would not make it shorter.
[[gnu::cold]] void Executor::send_cost_report(Nanos spent, std::span<const Place> places,
                                              const AtomicCommand& example) {
  const bool is_loading =
      context_.storage.phase.load(std::memory_order_relaxed) == StorageLink::Phase::kLoading;
  const Nanos queued = backlog_.add(spent, std::ssize(places), descriptor_->waits_since,
                                    caller_.meter().now(), caller_.meter().slowdown());
  const Nanos backlog = is_loading ? 0 : queued;
  if (backlog >= kOverloadBacklog) {
    const std::string client = dataplane::to_string(descriptor_->recipient.to);
    context_.overload_causes.add(
        {printable_cause(describe_command(caller_.router(), context_.services, example)) +
             " from " + client.substr(0, client.rfind(':')),
         places.size(), static_cast<std::uint64_t>(spent)});
  } else if (spent < kReportedCallLeast) {
    return;
  }
  if (!replying_ && !descriptor_->is_raced) return;
  const auto in_us = [](Nanos time) {
    return static_cast<std::uint32_t>(std::min(time, 60 * kSecond) / kMicrosecond);
  };
  struct {
    CostReport head;
    std::array<u16le, kQueuedMax> indices;
  } report;  // Only the indices in use are sent, so the others are not cleared.
  report.head = {in_us(spent), in_us(backlog)};
  std::ranges::transform(places, report.indices.begin(), &Place::index);
  writer().end_stream();
  writer().add(kCostReportEntry, CommandStatus::kOk,
               std::as_bytes(std::span{&report, 1})
                   .first(sizeof report.head + places.size() * sizeof(u16le)));
  writer().end_stream();
}

void Executor::answer_one_by_one(const Replies& replies) {
  for (std::uint32_t i = 0; i < replies.count(); ++i) {
    const Replies::Entry& reply = replies.entries()[i];
    const Outcome outcome{reply.status, replies.bytes(reply)};
    const bool reads = is_read(*commands_[i].header);
    if (!reads) cache(places_[i].key_class, commands_[i], true, outcome);
    if (!replying_) continue;
    if (reply.bytes > kReplyBytesMax) {
      writer().offer(places_[i].index, reply.status, caller_.long_reply(reply));
    } else if (reads && reply.status == CommandStatus::kReplyDropped) {
      writer().offer(places_[i].index, reply.status, {});
    } else {
      writer().add(places_[i].index, outcome.status, outcome.bytes);
    }
  }
}

void Executor::answer(std::uint32_t index, const CommandHeader& header, ClassId home,
                      Outcome outcome) {
  if (!is_read(header)) cache(home, {&header, {}}, false, outcome);
  if (sends(outcome.bytes.size())) writer().add(index, outcome.status, outcome.bytes);
}

void Executor::answer(const SharedCommand& command, Outcome outcome) {
  const CommandHeader& header = *command.header;
  if (!is_read(header)) cache(command.home, {&header, {}}, false, outcome, command.is_tick);
  // This worker does not know which hints the parts of other workers have raised.
  const bool knows_hints = descriptor_->exclusive || command.concerns_only(command.collector);
  if (replying_ || (knows_hints && sends(outcome.bytes.size()))) {
    writer().add(command.index, outcome.status, outcome.bytes);
  }
}

void Executor::commit(std::uint32_t index, const Command& command, ClassId home, Outcome outcome) {
  if (!is_read(*command.header)) cache(home, command, true, outcome);
  if (sends(outcome.bytes.size())) writer().add(index, outcome.status, outcome.bytes);
}

}  // namespace annulus::statemachine
