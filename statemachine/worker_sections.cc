// The worker's part in parallel execution: it hands out the order, section by section, and sends in
// order what was answered. Who executes what, and when, the parallelizer decides; whoever executes
// also keeps the answers.
//
// Only what can be executed beside others, is new to its session and cannot fill up the state is
// handed out. Everything else waits until nothing is being executed, and then goes the way that
// all commands go where there is one worker. So every replica comes to the same state and the same
// answers, however many workers it has.
#include <algorithm>
#include <bit>

#include "statemachine/worker.h"

namespace annulus::statemachine {

using Admission = SessionTable::Admission;

namespace {
/// Commands between two that have to be executed alone are executed with these, if they are no
/// more: less is lost than by waiting for everybody once more.
constexpr std::uint32_t kBetweenAlone = 8;
}  // namespace

/// Whether everything that was taken is executed, answered, and nothing is going on.
bool Worker::settled(Nanos now) {
  if (sections_ == nullptr) return go_on(now);
  collect(now);
  const bool gone_through = go_on(now);
  collect(now);
  return gone_through && sections_->empty();
}

/// Hands out the next commands of the value in progress. False: there is no room; or, if alone_to
/// is raised, what comes next is for this worker alone.
bool Worker::hand_out() {
  Section* const section = sections_->draft();
  if (section == nullptr) return false;
  const std::uint32_t first = progress_.next;
  const std::uint8_t service = commands_[first].header->service;
  Domain* domain = sections_->domain(service);
  if (domain != nullptr && services_[service]->owned() == nullptr) domain = nullptr;  // division.h
  std::uint32_t end = first + 1;
  const std::uint32_t end_max = std::min(first + sections_->commands_max(), progress_.count);
  while (end < end_max && commands_[end].header->service == service) ++end;
  std::uint32_t alone_to = end;
  if (domain != nullptr) {
    prefetch(first, end);
    domain->service->route({&commands_[first], end - first}, {routes_.data(), end - first});
    if (sections_->empty() && domain->room == 0) domain->room = domain->service->room();
    if (routes_[0].growth > domain->room) {
      if (!sections_->empty()) return false;
      domain->room = domain->service->room();
    }
    alone_to = hand_out(*domain, *section, end);
  }
  if (alone_to == first) return true;
  counters_[WorkerCounter::kAwaited].add(sections_->empty() ? 0 : 1);
  progress_.alone_to = alone_to;
  return false;
}

/// Hands out commands before `end`, if there are any that can be; otherwise returns up to where
/// they are for this worker alone.
std::uint32_t Worker::hand_out(Domain& domain, Section& section, std::uint32_t end) {
  const std::uint32_t first = progress_.next;
  std::uint32_t& next = progress_.next;
  for (; next < end; ++next) {
    if (commands_[next].header->flags == kReadOnly && !progress_.value.replying) {
      counters_[WorkerCounter::kReadsSkipped].add();
      continue;
    }
    const Route& route = routes_[next - first];
    std::uint32_t owner = Sections::owner(domain, route);
    const bool divided = owner == Sections::kSeveral && sections_->divides(domain, commands_[next]);
    if (owner == Sections::kSeveral && !divided) {
      if (next == first) return end_of_alone(domain, first, end);
      break;
    }
    if (section.count() != 0 && divided != section.divided) break;
    if (divided && section.count() == sections_->divided_max()) break;
    if (divided) owner = 0;
    section.divided = divided;
    if (route.growth > domain.room) {
      if (next == first) return end;
      break;
    }
    if (!plan_beside(next, route, owner, section)) {
      if (next == first) return next + 1;
      break;
    }
    domain.room -= route.growth;
  }
  section.first = !progress_.begun;
  section.last = next == progress_.count;
  section.replying = progress_.value.replying;
  if (section.first) section.value = std::move(progress_.value);
  progress_.begun = true;
  progress_.last_handed_out = section.last;
  sections_->execute(domain, commands_);
  counters_[WorkerCounter::kSections].add();
  return first;
}

std::uint32_t Worker::end_of_alone(const Domain& domain, std::uint32_t first,
                                   std::uint32_t end) const {
  std::uint32_t last = first;
  for (std::uint32_t i = first + 1; i < end && i - last <= kBetweenAlone; ++i) {
    if (Sections::owner(domain, routes_[i - first]) == Sections::kSeveral) last = i;
  }
  return last + 1;
}

/// False when a command cannot be executed beside others.
bool Worker::plan_beside(std::uint32_t index, const Route& route, std::uint32_t owner,
                         Section& section) {
  const CommandHeader& header = *commands_[index].header;
  if (header.flags == kReadOnly) {
    if (!sessions_.in_order(header) || !reads_only(commands_[index])) return false;
    section.add({static_cast<std::uint16_t>(index)}, route, owner);
    return true;
  }
  if (header.flags != 0) return false;
  const auto admitted = sessions_.admit(header, activity(progress_.value));
  // Whoever is not let through is judged again, and answered, once what came before is executed.
  if (admitted.admission != Admission::kExecute) return false;
  note_write(commands_[index]);
  if (route.first_class != route.last_class) {
    note_change({header.service, commands_[index].body});
  }
  section.add({static_cast<std::uint16_t>(index), admitted.place}, route, owner);
  return true;
}

/// Sends the answers of what is executed, in order.
void Worker::collect(Nanos now) {
  while (Section* const section = sections_->executed()) {
    if (section->first) {
      if (!writer_.flush()) return;
      begin(std::move(section->value));
    }
    if (section->divided) merge(*section);
    for (std::uint64_t left = section->divided ? 0 : section->busy(); left != 0; left &= left - 1) {
      const auto run = static_cast<std::uint32_t>(std::countr_zero(left));
      reply(section->replies, section->answers_at(run), section->answers(run));
    }
    counters_[WorkerCounter::kExecuted].add(section->count());
    if (section->last) end(now);
    sections_->drop();
  }
}

/// Of what several workers have answered in parts.
void Worker::merge(const Section& section) {
  std::array<PartAnswer, kWorkersMax> parts;
  replies_.clear();
  for (std::uint32_t i = 0; i < section.count(); ++i) {
    run_[i] = section.command(i);
    plans_[i] = section.plan(i);
    std::uint32_t count = 0;
    for (std::uint64_t left = section.busy(); left != 0; left &= left - 1) {
      parts[count++] = section.part(static_cast<std::uint32_t>(std::countr_zero(left)), i);
    }
    const Domain& domain = *sections_->domain(run_[i].header->service);
    domain.service->merge(run_[i], {parts.data(), count}, replies_);
  }
  CHECK(replies_.count() == section.count());
  answer(0, section.count());
}

}  // namespace annulus::statemachine
