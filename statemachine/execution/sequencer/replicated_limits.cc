#include "statemachine/execution/sequencer/replicated_limits.h"

#include <algorithm>
#include <cstdio>

namespace annulus::statemachine {
namespace {

using LimitEntries = std::vector<LimitEntry>;

constexpr std::uint64_t kUnlimited = ~std::uint64_t{0};
constexpr std::size_t kReportsPerValue =
    (InternalProposal::kBytesMax - sizeof(BatchHeader)) / command_bytes(sizeof(LimitCommand));

std::uint64_t value_for(const std::vector<std::uint64_t>& by_service, std::size_t service) {
  return service < by_service.size() ? by_service[service] : 0;
}

/// The smallest of a service's entries, with or without the operator's request.
std::uint64_t smallest(std::span<const LimitEntry> entries, std::uint8_t service,
                       bool with_request) {
  std::uint64_t least = kUnlimited;
  for (const LimitEntry& entry : entries) {
    if (entry.service != service || (entry.replica == 0 && !with_request)) continue;
    least = std::min(least, entry.bytes.get());
  }
  return least;
}

bool has_report(std::span<const LimitEntry> entries, std::uint8_t service) {
  return smallest(entries, service, false) != kUnlimited;
}

/// What `command` makes of the entries. A command that would leave a service without a report, or
/// overfill the table, changes nothing.
LimitEntries entries_after(std::span<const LimitEntry> before, const LimitCommand& command) {
  LimitEntries after(before.begin(), before.end());
  const bool reported = has_report(before, command.service);
  if (command.action == LimitAction::kInitialize && reported) return after;
  std::erase_if(after, [&](const LimitEntry& entry) {
    return entry.service == command.service && entry.replica == command.replica;
  });
  if (command.bytes != 0) after.push_back({command.bytes, command.replica, command.service, {}});
  if (after.size() > kLimitEntriesMax || (reported && !has_report(after, command.service))) {
    after.assign(before.begin(), before.end());
  }
  return after;
}

}  // namespace

ReplicatedLimits::ReplicatedLimits(const LimitOptions& options, consensus::NodeId node,
                                   const std::vector<Service*>& services,
                                   std::vector<LimitEntry>& entries)
    : options_(options),
      node_(node),
      entries_(entries),
      limited_(static_cast<std::size_t>(std::ranges::count_if(services, [](Service* service) {
        return service != nullptr && service->memory_limit() != nullptr;
      }))) {
  auto limited = limited_.begin();
  for (std::size_t id = 0; id < services.size(); ++id) {
    if (services[id] == nullptr || services[id]->memory_limit() == nullptr) continue;
    limited->id = static_cast<std::uint8_t>(id);
    limited->name = services[id]->name();
    limited->service = services[id]->memory_limit();
    limited->index = IndexWeight::of(services[id]);
    const std::uint64_t configured = value_for(options.configured_bytes, id);
    limited->configured_bytes = configured != 0 ? configured : limited->service->reserved_bytes();
    limited->initial = {limited->id,
                        limited->name,
                        limited->service,
                        limited->configured_bytes,
                        value_for(options.upgrade_bytes, id),
                        options.reports};
    ++limited;
  }
  apply();
  publish();
}

const ReplicatedLimits::Limited* ReplicatedLimits::find(std::uint8_t service) const {
  const auto found = std::ranges::find(limited_, service, &Limited::id);
  return found == limited_.end() ? nullptr : &*found;
}

bool ReplicatedLimits::awaited() const {
  return options_.reports && std::ranges::any_of(limited_, [this](const Limited& each) {
           return !has_report(entries_, each.id);
         });
}

const LimitCommand* ReplicatedLimits::parse(const Command& command) const {
  const CommandHeader& header = *command.header;
  if (header.service != kSystemService || header.flags != 0 ||
      command.body.size() != sizeof(LimitCommand)) {
    return nullptr;
  }
  const auto* body = reinterpret_cast<const LimitCommand*>(command.body.data());
  if (body->kind != SystemCommand::kLimit || body->zero != 0 || body->bytes == kUnlimited ||
      find(body->service) == nullptr) {
    return nullptr;
  }
  // Whatever a client submits has a session, so no client can speak for a replica.
  const bool of_replica = header.session == 0 && body->replica != 0;
  switch (body->action) {
    case LimitAction::kInitialize:
    case LimitAction::kReport:
      return of_replica && body->bytes != 0 ? body : nullptr;
    case LimitAction::kForget:
      return of_replica && body->bytes == 0 ? body : nullptr;
    case LimitAction::kRequest:
      return body->replica == 0 ? body : nullptr;
  }
  return nullptr;
}

CommandStatus ReplicatedLimits::execute(const LimitCommand& command, bool own,
                                        std::span<const std::byte>& reply) {
  const Limited& limited = *find(command.service);
  const std::span<const LimitEntry> entries = entries_;
  const bool reported = has_report(entries, limited.id);
  if (command.action == LimitAction::kRequest) {
    reply_ = reported ? smallest(entries, limited.id, false) : limited.initial.bytes();
    if (command.bytes > reply_) {
      reply = std::as_bytes(std::span{&reply_, 1});
      return CommandStatus::kRefused;
    }
  } else if (!reported) {
    limited.initial.check_against(command.bytes);
  }
  caught_up_ |= own;
  const std::uint64_t before = limited.limit_bytes;
  entries_ = entries_after(entries, command);
  apply();
  if (options_.logs && limited.limit_bytes != before) {
    std::fprintf(stderr, "the memory limit of service '%s' is now %llu bytes\n", limited.name,
                 static_cast<unsigned long long>(limited.limit_bytes));
  }
  return CommandStatus::kOk;
}

void ReplicatedLimits::apply() {
  const std::span<const LimitEntry> entries = entries_;
  for (Limited& each : limited_) {
    each.limit_bytes = smallest(entries, each.id, true);
    if (!has_report(entries, each.id)) {
      each.limit_bytes = std::min(each.limit_bytes, each.initial.bytes());
    }
    each.service->set_limit(each.limit_bytes);
  }
  reported_ = false;
}

bool ReplicatedLimits::is_listed(std::uint32_t node) const {
  return options_.replicas.empty() || node == raw(node_) ||
         std::ranges::count(options_.replicas, consensus::NodeId{node}) != 0;
}

/// Replicas that left the cluster are forgotten once per start only: two replicas whose
/// files omit each other would otherwise never stop correcting the table.
std::vector<LimitCommand> ReplicatedLimits::missing_reports() const {
  const std::span<const LimitEntry> entries = entries_;
  std::vector<LimitCommand> reports;
  for (const Limited& each : limited_) {
    const bool present = std::ranges::any_of(entries, [&](const LimitEntry& entry) {
      return entry.service == each.id && entry.replica == raw(node_) &&
             entry.bytes == each.configured_bytes;
    });
    if (present || entries.size() == kLimitEntriesMax) continue;
    reports.push_back({.action = LimitAction::kReport,
                       .service = each.id,
                       .replica = raw(node_),
                       .bytes = each.configured_bytes});
  }
  for (const LimitEntry& entry : entries) {
    if (!forgets_ || entry.replica == 0 || is_listed(entry.replica)) continue;
    if (reports.size() == kReportsPerValue) break;
    reports.push_back(
        {.action = LimitAction::kForget, .service = entry.service, .replica = entry.replica});
  }
  return reports;
}

/// A replica reports only after it has executed a proposal of its own, and with it the whole log.
/// One with too little memory for the data has exited by then, and lowers nobody's limit.
void ReplicatedLimits::propose(InternalProposal& proposal, Nanos now) {
  if (reported_ || !options_.reports || proposal.undecided()) return;
  std::vector<LimitCommand> reports = missing_reports();
  reported_ = reports.empty();
  if (reported_) return;
  for (const Limited& each : limited_) {
    // The data may fit into the headroom above memory_mb. A report would then leave the whole
    // cluster with a full store. The service cannot be asked, as other workers may be executing.
    const std::uint64_t used = each.gauges[LimitGauge::kUsedBytes].get();
    const std::uint64_t reserved = each.service->reserved_bytes();
    if (caught_up_ && reserved < std::min(each.limit_bytes, used)) {
      exit_for_lack_of_memory(each.name, reserved, used);
    }
  }
  if (!caught_up_) {
    reports.clear();
    for (const Limited& each : limited_) {
      reports.push_back({.action = LimitAction::kInitialize,
                         .service = each.id,
                         .replica = raw(node_),
                         .bytes = each.initial.bytes()});
    }
  }
  proposal.propose<LimitCommand>(reports, now);
  if (caught_up_) forgets_ = false;
}

void ReplicatedLimits::publish() {
  for (Limited& each : limited_) {
    // This must not wait for the first limit, or a checkpoint could make the loss permanent.
    if (!has_report(entries_, each.id)) each.initial.check_refusals();
    each.gauges[LimitGauge::kUsedBytes].set(each.service->used_bytes());
    each.gauges[LimitGauge::kLimitBytes].set(each.limit_bytes);
    each.gauges[LimitGauge::kReservedBytes].set(each.configured_bytes);
    each.gauges[LimitGauge::kCanFreeSpace].set(each.service->can_free_space() ? 1 : 0);
    if (each.index == nullptr) continue;
    each.gauges[LimitGauge::kUncountedBytes].set(each.index->uncounted_bytes());
  }
}

void ReplicatedLimits::add_counters(dataplane::Registry& registry, const std::string& node) const {
  for (const Limited& each : limited_) {
    registry.add(node, std::string("service.") + each.name, each.gauges);
  }
}

}  // namespace annulus::statemachine
