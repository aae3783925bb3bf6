#include "statemachine/execution/sequencer/batch_classifier.h"

#include <algorithm>
#include <optional>
#include <utility>

#include "statemachine/batch/stream_reads.h"
#include "statemachine/client.h"
#include "statemachine/execution/sequencer/batch_reading.h"

namespace annulus::statemachine {
namespace {

bool is_executed_write(const SessionDirectory& sessions, const CommandHeader& header) {
  return !is_read(header) && sessions.was_executed(header.session, write_name(header).sequence);
}

/// Whether a read would see all that its session wrote before it. A batch that was lost with its
/// coordinator may still be to come.
bool sees_own_writes(const SessionDirectory& sessions, const CommandHeader& read) {
  const ReadPosition position = read_position(read);
  return (read.acked_distance & kNoWriteAwaited) != 0 ||
         sessions.has_reached(position.session, position.next_write);
}

/// Whether the write before a positioned read has been executed, and the one after it has not.
bool is_at_position(const SessionDirectory& sessions, const CommandHeader& read) {
  const ReadPosition position = read_position(read);
  const SessionRecord* const session = sessions.find(position.session);
  if (session == nullptr) return false;
  return session->next == position.next_write ||
         (session->next < position.next_write && read.acked_distance == kAtOrBeforePosition);
}

/// Such a command settles the number of a name, so it must wait for the outcome of earlier writes.
bool may_end_holder(const Command& command) {
  using enum SystemCommand;
  const SystemCommand kind = system_kind(command.body);
  return command.header->service == kSystemService &&
         (kind == kCloseSession || kind == kExpireSession || kind == kOpenNamedSession ||
          kind == kCloseName);
}

}  // namespace

BatchClassifier::BatchClassifier(ExecutionContext& context, CommandPlacer& placer,
                                 SettingsEnforcer& enforcer, CreditGate& credit,
                                 SystemCommands& system, WorkerCounters& counters)
    : context_(context),
      state_(context.state),
      placer_(placer),
      enforcer_(enforcer),
      credit_(credit),
      system_(system),
      counters_(counters),
      commands_(kCommandsPerBatchMax) {}

bool BatchClassifier::begin(std::span<const std::byte> batch, consensus::PartitionMask mask,
                            const Job& job) {
  job_ = job;
  restrictions_ = {.is_refused = is_refused(mask),
                   .has_other_tag_rules = has_other_tag_rules(mask),
                   .is_skipped = (has_other_tag_rules(mask) && context_.has_other_groups()) ||
                                 (state_.fence.is_up() && job.purpose != Purpose::kReads),
                   .needs_credit = credit_.applies_to(mask) && !is_refused(mask)};
  is_sent_again_ = false;
  count_ = next_ = 0;
  next_offset_ = sizeof(BatchHeader);
  if (!parse_batch(batch, commands_, count_)) return false;
  has_writes_ = std::any_of(commands_.begin(), commands_.begin() + count_,
                            [](const Command& command) { return !is_read(*command.header); });
  return true;
}

bool BatchClassifier::begin_unreadable(std::uint32_t count) {
  static const CommandHeader kInvalid{.service = 0xff, .flags = 0xff};
  if (count > commands_.size()) return false;
  job_ = {};
  restrictions_ = {};
  next_ = next_offset_ = 0;
  count_ = count;
  std::fill_n(commands_.begin(), count, Command{&kInvalid, {}});
  return true;
}

bool BatchClassifier::has_reads_to_pass_over(std::span<const std::byte> batch) {
  const auto is_passed_over = [this](const Command& command) {
    const CommandHeader& header = *command.header;
    const bool is_of_store = context_.tagged != nullptr && header.service == context_.tagged_id;
    return is_read(header) && !(is_of_store && header.acked_distance >= kAtOrBeforePosition);
  };
  std::uint32_t count = 0;
  return parse_batch(batch, commands_, count) &&
         std::any_of(commands_.begin(), commands_.begin() + count, is_passed_over);
}

void BatchClassifier::fill(Descriptor& descriptor) {
  descriptor_ = &descriptor;
  descriptor.first_command = next_;
  descriptor.first_offset = next_offset_;
  if ((restrictions_.has_other_tag_rules || restrictions_.is_skipped) && next_ == 0 && !done())
    send_tag_rules();
  for (bool ends = done(); !ends;) {
    const Command& command = commands_[next_];
    const bool was_barrier = is_at_barrier();
    const std::uint32_t bytes = command_bytes(command.header->bytes);
    descriptor.own_entries.push_back(IndexEntry::make(kSequencerClass, bytes));
    descriptor.verdicts.push_back(Verdict::kExecute);
    if (restrictions_.is_skipped && (placer_.is_placeable(command) || is_long_command(command))) {
      classify_skipped(command);
    } else if (job_.purpose == Purpose::kOrdered) {
      classify_ordered(command);
    } else if (job_.purpose != Purpose::kReads) {
      classify_queried(command);
    } else if (has_writes_ || !placer_.is_placeable(command)) {
      refuse(CommandStatus::kMalformed, WorkerCounter::kMalformedCommands);
    } else {
      classify_read(command);
    }
    ++next_;
    next_offset_ += bytes;
    ends = done() || was_barrier || is_at_barrier() ||
           (!descriptor.named_runs.empty() && may_end_holder(commands_[next_]));
  }
  descriptor.entries = descriptor.own_entries;
  descriptor.commands_end = next_offset_;
}

/// A client must keep its rules until it has the answers to all writes that were executed under
/// them, because the rules say which groups have answered, and for which keys.
void BatchClassifier::send_tag_rules() {
  const consensus::PartitionMask mask{batch_header().mask.get()};
  // Outside the order, a replica may be behind the one from which the client has its rules.
  const bool is_current =
      job_.purpose == Purpose::kOrdered || tag_rules_version_of(mask) < state_.tag_rules.version;
  if (!is_stream_mask(mask) || !is_current) return;
  bool is_affected = restrictions_.has_other_tag_rules;
  for (const Command& command : std::span{commands_}.first(count_)) {
    if (!placer_.is_placeable(command) && !is_long_command(command)) continue;
    if (is_executed_write(state_.sessions, *command.header)) return;
    is_affected = true;
  }
  if (is_affected) answer({kOtherTagRules, state_.tag_rules.encode()});
}

void BatchClassifier::classify_skipped(const Command& command) {
  if (job_.purpose != Purpose::kReads && is_executed_write(state_.sessions, *command.header)) {
    return repeat(command);
  }
  counters_[WorkerCounter::kTooEarly].add();
}

void BatchClassifier::classify_ordered(const Command& command) {
  if (is_long_command(command)) return classify_long(command);
  if (!placer_.is_placeable(command)) {
    if (command.header->service == kSystemService) return classify_system(command);
    return refuse(CommandStatus::kMalformed, WorkerCounter::kMalformedCommands);
  }
  if (is_read(*command.header)) return classify_read(command);
  const CreditGate::Verdict credit =
      ask_for_credit(*command.header, {command.header->service, command.body});
  if (!admit(command, credit)) return;
  note_named_write(*command.header);
  placer_.place(*descriptor_, next_, command, credit == CreditGate::Verdict::kCredited);
}

void BatchClassifier::note_named_write(const CommandHeader& write) {
  const auto named = state_.sessions.named_run(write.session, write_name(write).sequence);
  if (named && context_.stops_names_in_execution()) descriptor_->named_runs.push_back(*named);
}

void BatchClassifier::classify_system(const Command& command) {
  const bool is_write = system_.needs_admission(command);
  if (is_write && !admit(command)) return;
  const std::optional<Outcome> outcome =
      system_.execute(command, batch_header(), descriptor_->recipient.instance, job_.activity);
  restrictions_.is_skipped |= state_.fence.is_up();
  if (!outcome) return;
  if (outcome->status == CommandStatus::kMalformed) {
    counters_[WorkerCounter::kMalformedCommands].add();
  }
  is_write ? answer_and_cache(*command.header, *outcome) : answer(*outcome);
}

/// Only the replying replica executes a read, and no replica keeps anything of it (T10).
void BatchClassifier::classify_read(const Command& command) {
  if (!descriptor_->replying) return counters_[WorkerCounter::kReadsSkipped].add();
  if (restrictions_.is_refused) return answer({CommandStatus::kOtherPartition, {}});
  const CommandHeader& header = *command.header;
  // In a divided cluster, a stream's batch itself carries the positioned reads.
  const bool is_positioned =
      header.acked_distance >= kAtOrBeforePosition &&
      (job_.is_positioned || is_stream_mask(consensus::PartitionMask{batch_header().mask.get()}));
  if (is_positioned && !job_.is_positioned && job_.purpose == Purpose::kOrdered &&
      state_.sessions.has_reached(header.session, read_position(header).next_write + 1)) {
    return answer({kPositionLost, {}});
  }
  if (!(is_positioned ? is_at_position : sees_own_writes)(state_.sessions, header)) {
    return counters_[WorkerCounter::kTooEarly].add();
  }
  if (enforcer_.refuses(header)) return answer({kGrantRevoked, {}});
  if (!placer_.place(*descriptor_, next_, command)) {
    refuse(CommandStatus::kMalformed, WorkerCounter::kMalformedCommands);
  }
}

void BatchClassifier::classify_long(const Command& command) {
  const CommandHeader& header = *command.header;
  std::optional<GatheredCommand> gathered;
  if (state_.sessions.judge(header) == Admission::kExecute) {
    gathered = gather_long_command(command, placer_.router(), state_.sessions);
  }
  const AtomicCommand write =
      gathered ? AtomicCommand{gathered->service, gathered->body} : AtomicCommand{};
  const CreditGate::Verdict credit = ask_for_credit(header, write);
  if (credit == CreditGate::Verdict::kWait) return;  // Its pieces are kept.
  if (admit(command, credit)) {
    counters_[gathered ? WorkerCounter::kLongCommands : WorkerCounter::kMalformedCommands].add();
    if (gathered) {
      enforcer_.review_long(gathered->service, gathered->body);
      descriptor_->long_bodies.push_back(std::move(gathered->memory));
      note_named_write(header);
      placer_.place_long(*descriptor_, next_, header, write,
                         credit == CreditGate::Verdict::kCredited);
    } else {
      answer_and_cache(header, {CommandStatus::kMalformed, {}});
    }
  }
  drop_used_pieces(command, state_.sessions);
}

/// Silence means that the replica knows nothing of the command.
void BatchClassifier::classify_queried(const Command& command) {
  const CommandHeader& header = *command.header;
  if (header.service == kSystemService && system_.opens_session(command)) {
    if (const auto opened = system_.opened_session(command, batch_header())) answer(*opened);
    return;
  }
  const bool is_system_write =
      header.service == kSystemService &&
      (system_.tag_rules().accepts(command) || system_.settings_page(command) != nullptr ||
       system_.changes_name(command));
  if (!placer_.is_placeable(command) && !is_long_command(command) && !is_system_write) return;
  if (!is_read(header)) {
    const WriteName write = write_name(header);
    if (!state_.sessions.was_executed(write.session, write.sequence)) return;
    return repeat(command);
  }
  // A carried read's answer would seem to be from within the instance that it follows.
  if (header.acked_distance >= kAtOrBeforePosition) return;
  // A read may be executed later than at its place in the order, since its client has no answer
  // yet. But the parts that several partitions answer must all be as of one instance.
  const consensus::PartitionMask mask{batch_header().mask.get()};
  const bool is_merged =
      is_stream_mask(mask)
          ? contains(mask, consensus::kAllSlices) && placer_.skips_other_groups() &&
                !placer_.holds_all_of(command)
          : descriptor_->recipient.partitions != 0 && mask == consensus::kAllPartitions;
  if (!is_merged && job_.purpose == Purpose::kQueryOfSequenced) classify_read(command);
}

/// A write that waits for credit does not count in its session, so the later writes of that session
/// come too early. The client sends them all again, in their order.
CreditGate::Verdict BatchClassifier::ask_for_credit(const CommandHeader& header,
                                                    const AtomicCommand& write) {
  using enum CreditGate::Verdict;
  if (!restrictions_.needs_credit) return kOrdinary;
  const Admission admission = state_.sessions.judge(header);
  CreditGate::Verdict verdict = kOrdinary;
  if (admission == Admission::kExecute) verdict = credit_.judge(header, write);
  if (admission == Admission::kTooEarly && credit_.holds_back(header)) verdict = kWait;
  if (verdict != kWait) return verdict;
  counters_[WorkerCounter::kTooEarly].add();
  // Any other client notices by a timeout.
  if (is_stream_mask(consensus::PartitionMask{batch_header().mask.get()}) &&
      !std::exchange(is_sent_again_, true)) {
    answer({kOtherTagRules, state_.tag_rules.encode()});
  }
  return kWait;
}

bool BatchClassifier::admit(const Command& command, CreditGate::Verdict credit) {
  using enum CreditGate::Verdict;
  if (credit == kWait || !admit(command)) return false;
  if (credit == kOrdinary || credit == kCredited) return true;
  const WriteName write = write_name(*command.header);
  const auto named = state_.sessions.named_run(write.session, write.sequence);
  CommandStatus status = CommandStatus::kOtherPartition;
  if (credit == kNoSpace) status = named ? kNameStopped : CommandStatus::kNoSpace;
  if (status == kNameStopped) state_.sessions.stop_name(*named, write.sequence);
  answer_and_cache(*command.header, {status, {}});
  return false;
}

/// Returns true if the write is to be executed. A write that comes too early gets no answer: its
/// client sends it again, as it does with everything that was lost.
bool BatchClassifier::admit(const Command& command) {
  switch (state_.sessions.admit(*command.header, job_.activity)) {
    case Admission::kExecute:
      if (!restrictions_.is_refused && !enforcer_.refuses(*command.header)) return true;
      answer_and_cache(
          *command.header,
          {restrictions_.is_refused ? CommandStatus::kOtherPartition : kGrantRevoked, {}});
      break;
    case Admission::kRepeat:
      counters_[WorkerCounter::kRepeated].add();
      repeat(command);
      break;
    case Admission::kTooEarly:
      counters_[WorkerCounter::kTooEarly].add();
      break;
    case Admission::kStale:
      refuse(CommandStatus::kStaleSequence, WorkerCounter::kRefusedStale);
      break;
    case Admission::kBeyondWindow:
      refuse(CommandStatus::kMalformed, WorkerCounter::kRefusedBeyondWindow);
      break;
    case Admission::kNoSuchSession:
      refuse(CommandStatus::kNoSuchSession, WorkerCounter::kRefusedNoSession);
      break;
  }
  return false;
}

void BatchClassifier::repeat(const Command& command) {
  if (!descriptor_->replying) return;
  const WriteName write = write_name(*command.header);
  const CachedAnswer* const found =
      state_.answers.find(kSequencerClass, write.session, write.sequence);
  if (found != nullptr && (state_.merges == 0 || found->partitions == 0 ||
                           found->partitions == pack_run(consensus::kAllSlices))) {
    return answer({found->status, found->reply()},
                  descriptor_->recipient.partitions_of_cached(found->partitions));
  }
  // A merge of groups leaves an answer of each group, here or in the command's class.
  if (found != nullptr) {
    state_.answers.for_each_in(kSequencerClass, [&](const CachedAnswer& cached) {
      if (WriteName{cached.session, cached.sequence} != write) return;
      answer({cached.status, cached.reply()},
             descriptor_->recipient.partitions_of_cached(cached.partitions));
    });
  }
  placer_.place_repeat(*descriptor_, next_, command);
}

void BatchClassifier::answer(Outcome outcome, std::uint8_t partitions) {
  if (!descriptor_->replying) return;
  PreparedAnswer& prepared = descriptor_->prepared.emplace_back();
  prepared.index = next_;
  prepared.status = outcome.status;
  prepared.partitions = partitions;
  if (outcome.bytes.empty()) return;
  prepared.bytes.assign(reinterpret_cast<const char*>(outcome.bytes.data()), outcome.bytes.size());
}

void BatchClassifier::answer_and_cache(const CommandHeader& header, Outcome outcome) {
  const CachedAnswer cached{.session = header.session,
                            .sequence = write_name(header).sequence,
                            .bytes = static_cast<std::uint32_t>(outcome.bytes.size()),
                            .status = outcome.status,
                            .partitions = descriptor_->recipient.partitions,
                            .zero = 0};
  state_.answers.keep(kSequencerClass, cached, outcome.bytes.data());
  answer(outcome);
}

void BatchClassifier::refuse(CommandStatus status, WorkerCounter counter) {
  counters_[counter].add();
  answer({status, {}});
}

}  // namespace annulus::statemachine
