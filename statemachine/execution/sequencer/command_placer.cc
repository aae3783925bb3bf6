#include "statemachine/execution/sequencer/command_placer.h"

#include <algorithm>
#include <bit>

#include "statemachine/batch/timer_flags.h"
#include "statemachine/execution/descriptor_reader.h"
#include "statemachine/execution/loading/load_support.h"

namespace annulus::statemachine {
namespace {

void set_entry(Descriptor& descriptor, std::uint32_t index, ClassId id, Verdict verdict) {
  descriptor.own_entries[index - descriptor.first_command].key_class = raw(id);
  descriptor.verdicts[index - descriptor.first_command] = verdict;
}

void add_growth(Descriptor& descriptor, const Growth& growth, const AtomicCommand& command) {
  constexpr std::uint64_t kBlamedGrowth = 1U << 30U;
  if (growth.bytes >= kBlamedGrowth) descriptor.wait_cause = command;
  descriptor.growth.services |= growth.services;
  descriptor.growth.bytes += growth.bytes;
  descriptor.growth.has_outputs |= growth.has_outputs;
}

}  // namespace

bool CommandPlacer::is_placeable(const Command& command) const {
  const CommandHeader& header = *command.header;
  if (!has_valid_flags(header)) [[unlikely]] {
    const Rules rules = context_.state.versions.active().rules();
    if (!is_timer_flag(header.flags, rules) || !router_.knows(header.service)) return false;
    const OwnedService* const service = router_.owned(header.service);
    return service != nullptr && service->entity_counters() != nullptr;
  }
  return header.service == kSystemService ? system_kind(command.body) == SystemCommand::kAtomic
                                          : router_.knows(header.service);
}

/// A malformed or empty group touches no service, and belongs to kSystemClass.
CommandPlacer::Reach CommandPlacer::reach_of(const AtomicCommand& command) {
  counters_[WorkerCounter::kRouted].add();
  Reach reach{.parts = router_.parts_of(command).value_or(std::span<const AtomicCommand>())};
  routes_.clear();
  for (const AtomicCommand& part : reach.parts) {
    const Route& route = routes_.emplace_back(router_.route(part));
    const ClassId first = class_id(part.service, route.first_class);
    if (routes_.size() == 1) reach.home = reach.first = first;
    reach.first = std::min(reach.first, first);
    reach.last = std::max(reach.last, class_id(part.service, route.last_class));
    if (route.growth != 0 || router_.owned(part.service) == nullptr) {
      reach.growth.services |= service_bit(part.service);
    }
    if (!is_state_partial_ || !runs_on_partial_state(part, reach)) {
      reach.growth.bytes += route.growth;
    }
    reach.growth.has_outputs |= route.has_outputs;
  }
  return reach;
}

bool CommandPlacer::runs_on_partial_state(const AtomicCommand& part, Reach& reach) const {
  const LoadSupport* const support = load_support_of(context_.storage.units, part.service);
  if (support == nullptr || context_.executing[part.service] != context_.services[part.service] ||
      (reach.partial_service != 0 && reach.partial_service != part.service) ||
      !support->can_run_on_partial_state(part.body)) {
    return false;
  }
  reach.partial_service = part.service;
  return true;
}

bool CommandPlacer::place(Descriptor& descriptor, std::uint32_t index, const Command& command,
                          bool is_credited) {
  if (skips_other_groups_ && !intersects(partitions_of(command), context_.held_partitions())) {
    set_entry(descriptor, index, kSequencerClass, Verdict::kExecute);
    return true;
  }
  return place_here(descriptor, index, command, is_credited);
}

bool CommandPlacer::place_here(Descriptor& descriptor, std::uint32_t index, const Command& command,
                               bool is_credited) {
  const CommandHeader& header = *command.header;
  const AtomicCommand bare{header.service, command.body};
  Reach reach = reach_of(bare);
  if (reach.first == reach.last && !is_credited &&
      (reach.partial_service == 0 || is_read(header))) {
    set_entry(descriptor, index, reach.home, Verdict::kExecute);
  } else if (is_read(header) && header.service != kSystemService && !router_.only_reads(bare)) {
    return false;
  } else {
    share(descriptor,
          {.index = index,
           .header = &header,
           .service = header.service,
           .command = command,
           .is_credited = is_credited},
          reach);
  }
  if (!is_read(header)) add_growth(descriptor, reach.growth, bare);
  return true;
}

/// A duplicate of a long command comes without its body, so the answer is cached in kSystemClass.
void CommandPlacer::place_long(Descriptor& descriptor, std::uint32_t index,
                               const CommandHeader& header, const AtomicCommand& gathered,
                               bool is_credited) {
  Reach reach = reach_of(gathered);
  reach.home = reach.first = kSystemClass;
  share(descriptor,
        {.index = index,
         .header = &header,
         .service = gathered.service,
         .command = {nullptr, gathered.body},
         .is_credited = is_credited},
        reach);
  add_growth(descriptor, reach.growth, gathered);
}

void CommandPlacer::place_repeat(Descriptor& descriptor, std::uint32_t index,
                                 const Command& command) {
  const Reach reach = reach_of({command.header->service, command.body});
  set_entry(descriptor, index, reach.home, Verdict::kRepeat);
}

bool CommandPlacer::is_tick(const SharedCommand& command) const {
  if (command.service == kSystemService || is_read(*command.header)) return false;
  if (is_tick_flag(command.header->flags)) return true;
  const LoadSupport* const support = load_support_of(context_.storage.units, command.service);
  return support != nullptr && support->is_tick(command.command.body);
}

void CommandPlacer::share(Descriptor& descriptor, SharedCommand shared, Reach& reach) {
  set_entry(descriptor, shared.index, kSequencerClass, Verdict::kExecute);
  shared.home = reach.home;
  shared.first = reach.first;
  shared.last = reach.last;
  shared.partial_service = reach.partial_service;
  descriptor.has_partial_writes |= reach.partial_service != 0 && !is_read(*shared.header);
  shared.collector = context_.ownership.owner_of(reach.home);
  for (std::size_t i = 0; i < reach.parts.size(); ++i) {
    if (guess(i, shared, reach) || context_.options.workers == 1) continue;
    shared.owners |= owners_of(reach.parts[i], routes_[i], is_read(*shared.header));
  }
  // Only scripts have a guess, and there are many of them.
  DCHECK(shared.guess == Guess::kNone || !is_tick(shared));
  shared.is_tick = shared.guess == Guess::kNone &&
                   context_.state.versions.active().rules().cuts_while_loading() && is_tick(shared);
  if (shared.owners == 0) shared.owners = std::uint64_t{1} << shared.collector;
  const auto owners = static_cast<std::uint32_t>(std::popcount(shared.owners));
  if (shared.guess != Guess::kNone) {
    count_guess(descriptor, shared);
  } else if (owners > 1) {
    const OwnedService* const owned =
        shared.service == kSystemService ? nullptr : context_.executing[shared.service]->owned();
    shared.divided = owned != nullptr && owned->divides(shared.command);
    counters_[shared.divided ? WorkerCounter::kDivided : WorkerCounter::kMeetings].add();
  }
  shared.first_part = static_cast<std::uint32_t>(descriptor.parts.size());
  shared.parts = shared.divided ? owners : 1;
  descriptor.parts.resize(shared.first_part + shared.parts);
  descriptor.shared.push_back(shared);
}

/// If the service has a guess for a part of the command, this puts its owners and its growth in the
/// place of the route's, and returns true.
bool CommandPlacer::guess(std::size_t part, SharedCommand& shared, Reach& reach) {
  const auto& [service, body] = reach.parts[part];
  const Route& route = routes_[part];
  const OwnedService* const owned = context_.executing[service]->owned();
  if (!may_guess_ || route.first_class == route.last_class || owned == nullptr) return false;
  classes_.clear();
  const std::optional<RouteGuess> guessed = owned->guess_route({nullptr, body}, classes_);
  if (!guessed) return false;
  if (classes_.empty()) classes_.push_back(route.first_class);
  shared.owners |= owners_of_listed(service);
  shared.guess = Guess::kTry;
  shared.guess_avoids_first_class =
      reach.parts.size() == 1 &&
      std::ranges::min(classes_) > context_.ownership.held(service).first;
  shared.guess_kind = guessed->kind + service;
  reach.growth.bytes -= route.growth - std::min(route.growth, guessed->growth);
  context_.ownership.sample_guess(class_id(service, classes_[0]), reach.home);
  return true;
}

void CommandPlacer::count_guess(Descriptor& descriptor, SharedCommand& shared) {
  if (!context_.guess_history.should_try(shared.guess_kind)) {
    shared.guess = Guess::kEscape;
    ++descriptor.guesses.escapes;
  } else if (!std::has_single_bit(shared.owners)) {
    counters_[WorkerCounter::kMeetings].add();
    ++descriptor.guesses.meetings;
  } else {
    ++descriptor.guesses.of_one_owner;
    return;
  }
  descriptor.wait_cause = {shared.service, shared.command.body};
}

std::uint64_t CommandPlacer::owners_of(const AtomicCommand& part, const Route& route, bool reads) {
  Ownership& ownership = context_.ownership;
  const std::uint64_t all =
      ownership.owners_of(part.service, {route.first_class, route.last_class});
  classes_.clear();
  if (std::has_single_bit(all) ||
      !router_.owned(part.service)->list_classes({nullptr, part.body}, classes_)) {
    if (reads) ownership.sample_interval(class_id(part.service, route.first_class));
    return all;
  }
  return owners_of_listed(part.service);
}

std::uint64_t CommandPlacer::owners_of_listed(std::uint8_t service) const {
  std::uint64_t owners = 0;
  for (const std::uint32_t key_class : classes_) {
    owners |= std::uint64_t{1} << context_.ownership.owner_of(class_id(service, key_class));
  }
  return owners;
}

/// The commands of other groups get no worker, and no memory is set aside for them.
void CommandPlacer::skip_declared(Descriptor& descriptor) const {
  const std::span<const KeyClasses> held = context_.held_classes;
  const std::uint64_t partitions = raw(context_.held_partitions());
  std::uint64_t growth = 0;
  for (IndexEntry& entry : descriptor.own_entries) {
    const std::uint8_t service = service_of(entry.id());
    const bool is_of_others =
        names_partitions(entry.id())
            ? (partitions_named_by(entry.id()) & partitions) == 0
            : service < held.size() && !held[service].has(key_class_of(entry.id()));
    if (is_of_others) {
      entry.key_class = raw(kSequencerClass);
    } else {
      growth += ordinary_growth(entry.bytes());
    }
  }
  descriptor.growth.bytes = std::min(descriptor.growth.bytes, growth);
}

void CommandPlacer::place_undeclared(Descriptor& descriptor, bool ignores_classes) {
  descriptor.own_entries.assign(descriptor.entries.begin(), descriptor.entries.end());
  descriptor.entries = descriptor.own_entries;
  descriptor.verdicts.assign(descriptor.entries.size(), Verdict::kVerify);
  if (skips_other_groups_ && !ignores_classes) skip_declared(descriptor);
  std::uint32_t offset = descriptor.first_offset;
  for (std::uint32_t i = 0; i < descriptor.entries.size(); ++i) {
    const bool is_known_here = !ignores_classes && names_partitions(descriptor.entries[i].id());
    if (ignores_classes || is_known_here) descriptor.own_entries[i].key_class = raw(kSystemClass);
    const IndexEntry entry = descriptor.entries[i];
    const std::uint32_t begin = std::exchange(offset, offset + entry.bytes());
    if (entry.id() != kSystemClass) continue;
    const Task task{.header = command_at(descriptor.command_bytes(), begin, entry.bytes())};
    if (task.header == nullptr || !is_placeable(task.command())) continue;
    const bool is_wanted = is_read(*task.header)
                               ? descriptor.replying
                               : entry.run() < descriptor.runs.size() &&
                                     descriptor.runs[entry.run()].contains(*task.header);
    if (!is_wanted) continue;
    is_known_here ? place_here(descriptor, i, task.command())
                  : place(descriptor, i, task.command());
  }
}

}  // namespace annulus::statemachine
