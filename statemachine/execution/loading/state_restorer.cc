#include "statemachine/execution/loading/state_restorer.h"

#include <algorithm>
#include <utility>

#include "statemachine/execution/memory_limit.h"

namespace annulus::statemachine {

using consensus::Instance;

namespace {

/// Services reserve some headroom above their limit, so that a full state always fits. Writes may
/// fill both groups just before a merge, so they also have room for two such states. That room is
/// not for a replica with less memory than the state's limit, whose setting has to be corrected.
std::uint64_t loadable_weight(std::span<const LimitEntry> limits, std::uint8_t service,
                              std::uint64_t reserved_bytes) {
  const bool covers_limit = std::ranges::any_of(limits, [&](const LimitEntry& each) {
    return each.service == service && each.replica != 0 && each.bytes <= reserved_bytes;
  });
  return (covers_limit ? 2 : 1) * (reserved_bytes + reserved_bytes / 5 * 2);
}

/// What the entries of a service weigh that are still to be loaded from the link's root.
std::uint64_t weight_at_root(const StorageLink& link, std::uint8_t service) {
  std::uint64_t weight = 0;
  for (std::uint32_t unit = 0; unit < link.units.count(); ++unit) {
    if (service_of(link.units.name(unit)) == service) weight += link.root.units[unit].weight();
  }
  return weight;
}

}  // namespace

StateRestorer::StateRestorer(ExecutionContext& context, Sequencer& sequencer,
                             Executor& first_executor,
                             std::function<void(consensus::Instance)> on_replaced)
    : context_(context),
      link_(context.storage),
      sequencer_(sequencer),
      executor_(first_executor),
      on_replaced_(std::move(on_replaced)),
      progress_(link_.units.count()) {}

bool StateRestorer::prepare_for_root() {
  return keeps_units() ? waiting_->settle() : drops_deliveries_ || sequencer_.drain();
}

void StateRestorer::load_root(Instance instance) {
  CHECK(instance >= sequencer_.sequenced());
  announced_ = link_.root.keeps_units ? announced_ + 1
                                      : link_.loads_announced.load(std::memory_order_relaxed);
  const Status replaced = keeps_units() ? keep_current_units() : replace_state();
  if (replaced) on_replaced_(instance);
  begin_load(replaced);
  link_.loads_begun.fetch_add(1, std::memory_order_release);
}

void StateRestorer::begin_load(const Status& prepared) {
  progress_.events.clear();
  progress_.dependencies.clear();
  drops_deliveries_ = !prepared;
  link_.refusal = prepared ? "" : prepared.error().message;
  link_.phase.store(prepared ? StorageLink::Phase::kLoading : StorageLink::Phase::kRefused,
                    std::memory_order_release);
  waiting_.reset();
  if (prepared) waiting_.emplace(context_, executor_, progress_);
  sequencer_.begin_loading(waiting_ ? &*waiting_ : nullptr);
}

void StateRestorer::give_up() {
  drops_deliveries_ = true;
  sequencer_.begin_loading(nullptr);
  waiting_.reset();
}

/// The loader offers nothing after it has announced another load, so that is read first.
bool StateRestorer::meet_need(Division& division) {
  using Need = StorageLink::Need;
  if (!sequencer_.drain() || context_.state.is_saving()) return false;
  const bool was_given_up = is_given_up();
  const Need need = link_.need.load();
  if (need == Need::kOffered) {
    for (std::uint32_t unit = 0; unit < link_.units.count(); ++unit) {
      if (!division.takes(unit)) link_.root.units[unit] = {};
    }
    const Status fits = check_fit();
    sequencer_.jump_to(link_.merged_at);
    begin_load(fits ? division.merge(link_.root.directory) : fits);
  } else if (was_given_up) {
    give_up();
  } else {
    if (need == Need::kNothing) link_.need.store(division.need());
    return false;
  }
  link_.need.store(Need::kNothing);
  return true;
}

/// The sessions stay too, because the sequencer has brought them up to the root.
Status StateRestorer::keep_current_units() {
  const std::vector<bool> is_current = waiting_->current_units();
  for (std::uint32_t unit = 0; unit < link_.units.count(); ++unit) {
    if (is_current[unit] && matches_root(link_, unit)) {
      link_.root.units[unit] = {};
    } else if (!link_.units.is_whole_service(unit)) {
      clear_unit(context_, unit, 0);
    }
  }
  return check_fit();
}

/// A whole service stays as it is until its image comes. If the root has none, the service has
/// never been written to, and still has the state that it was constructed with.
Status StateRestorer::replace_state() {
  const consensus::Versions versions = EngineState::versions_in(link_.root.directory);
  if (!context_.options.support.newest.covers(versions)) {
    return Error{"it " + *context_.options.support.refusal(versions)};
  }
  for (ImageCopy& image : link_.images) image.cancel();
  context_.state.clear();
  for (std::size_t id = 1; id < context_.services.size(); ++id) {
    if (link_.units.storage(static_cast<std::uint8_t>(id)) == nullptr) continue;
    context_.services[id]->segments().clear();
    if (Status emptied = context_.services[id]->on_segments_installed(); !emptied) return emptied;
  }
  if (context_.tagged != nullptr &&
      !context_.tagged->use_tag_rules(EngineState::tag_rules_in(link_.root.directory))) {
    return Error{"its tag rules are damaged"};
  }
  const Status loaded =
      link_.root.directory.empty() ? Status() : context_.state.load(link_.root.directory);
  return loaded ? check_fit() : loaded;
}

/// Whether the root's classes fit beside those that are in memory.
Status StateRestorer::check_fit() const {
  for (std::size_t id = 1; id < context_.services.size(); ++id) {
    const auto number = static_cast<std::uint8_t>(id);
    const ClassStorage* const storage = link_.units.storage(number);
    if (storage == nullptr) continue;
    Service& service = *context_.services[id];
    std::uint64_t weight = weight_at_root(link_, number);
    for (std::uint32_t key_class = 0; key_class < service.key_classes(); ++key_class) {
      weight += storage->summarize(key_class, nullptr).weight;
    }
    const MemoryLimit* const limit = service.memory_limit();
    if (limit == nullptr) continue;
    if (weight <= loadable_weight(context_.state.limits, number, limit->reserved_bytes())) continue;
    return Error{"it holds " + std::to_string(to_mebibytes(weight)) + " MiB of service '" +
                 service.name() + "', and this replica has memory_mb = " +
                 std::to_string(to_mebibytes(limit->reserved_bytes())) +
                 ": raise that setting to at least " + std::to_string(to_mebibytes(weight)) +
                 " and start it again"};
  }
  return {};
}

std::uint32_t StateRestorer::advance() {
  WorkerCounters& counters = executor_.counters();
  if (is_given_up()) {
    give_up();
    return 1;
  }
  const std::uint32_t work = waiting_->poll();
  counters[WorkerCounter::kClassesMissing].set(waiting_->units_missing());
  counters[WorkerCounter::kCommandsWaiting].set(waiting_->commands());
  if (!waiting_->is_finished()) return work;
  sequencer_.end_loading();
  waiting_.reset();
  progress_.dependencies.clear();
  counters[WorkerCounter::kStatesInstalled].add();
  link_.phase.store(StorageLink::Phase::kRunning, std::memory_order_release);
  return work + 1;
}

}  // namespace annulus::statemachine
