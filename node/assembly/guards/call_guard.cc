#include "node/assembly/guards/call_guard.h"

#include <algorithm>
#include <bit>
#include <cstdio>
#include <new>
#include <string_view>
#include <utility>

#include "dataplane/quoting.h"
#include "services/entity/entity_counters.h"

namespace annulus::tools {
namespace {

using statemachine::CommandStatus;

/// Other replicas may have the memory, so this exception must not decide a replicated result.
bool is_out_of_memory(const std::exception_ptr& thrown) {
  try {
    std::rethrow_exception(thrown);
  } catch (const std::bad_alloc&) {
    return true;
  } catch (...) {
    return false;
  }
}

/// The answer to a command that all replicas execute is part of their state, so it has no text,
/// which might differ. At older levels it equals the answer to a command in `skip`.
void answer_failure(const statemachine::Command& command, statemachine::Replies& replies,
                    std::string_view text) {
  if (!is_sent_as_read(command, replies.group())) text = {};
  const std::span<std::byte> room = replies.reserve(static_cast<std::uint32_t>(text.size()));
  std::ranges::copy(std::as_bytes(std::span(text)).first(room.size()), room.begin());
  replies.done(
      replies.rules().reports_failed_commands() ? CommandStatus::kFailed : CommandStatus::kRefused,
      static_cast<std::uint32_t>(room.size()));
}

statemachine::Route route_of(const statemachine::OwnedService& service,
                             const statemachine::Command& command) {
  statemachine::Route route;
  service.route({&command, 1}, {&route, 1});
  return route;
}

}  // namespace

CallGuard::CallGuard(statemachine::Service& service, std::string name,
                     std::vector<std::string> skip, bool is_built_in)
    : service_(service), name_(std::move(name)), skip_(std::move(skip)), is_built_in_(is_built_in) {
  const statemachine::OwnedService* const owned = service.owned();
  if (owned != nullptr && owned->entity_counters() != nullptr) {
    owned->entity_counters()->timer_guard().add_skipped(skip_);
  }
}

/// Reads and writes never share a call. A service may look at all commands of a call before it
/// answers the first, so it would not be known which one has thrown, and which were executed.
void CallGuard::run_by_kind(std::span<const Command> commands, Replies& replies,
                            const Executor& execute) {
  std::size_t first = 0;
  Kind stretch = Kind::kWrite;
  for (std::size_t i = 0; i < commands.size(); ++i) {
    const Kind kind = kind_of(commands[i], replies);
    if (kind != stretch && i > first) {
      run_alike(stretch, commands.subspan(first, i - first), replies, execute);
      first = i;
    }
    stretch = kind;
  }
  if (!commands.empty()) run_alike(stretch, commands.subspan(first), replies, execute);
}

void CallGuard::run_alike(Kind kind, std::span<const Command> commands, Replies& replies,
                          const Executor& execute) {
  if (kind == Kind::kRead) return run_reads(commands, replies, execute);
  if (kind == Kind::kWrite) {
    return RunningCall(name_, commands, replies).make([&] { execute(commands, replies); });
  }
  for (const Command& command : commands) {
    if (kind == Kind::kSkipped) {
      replies.done(CommandStatus::kRefused);
    } else {
      answer_failure(command, replies, "the service threw while routing it; see the replica's log");
    }
  }
}

/// After an exception, the unanswered reads are executed one by one to find the one that throws.
void CallGuard::run_reads(std::span<const Command> reads, Replies& replies,
                          const Executor& execute) {
  const std::uint32_t answered_before = replies.count();
  std::exception_ptr thrown;
  RunningCall(name_, reads, replies).make([&] {
    try {
      execute(reads, replies);
    } catch (...) {
      thrown = std::current_exception();
      if (is_out_of_memory(thrown) && reads.size() == 1 &&
          !is_sent_as_read(reads[0], replies.group())) {
        throw;
      }
    }
  });
  if (!thrown) return;
  const std::span<const Command> unanswered = reads.subspan(replies.count() - answered_before);
  if (reads.size() > 1) {
    for (const Command& read : unanswered) run_reads({&read, 1}, replies, execute);
    return;
  }
  warn("a read", thrown);
  if (!unanswered.empty()) answer_failure(reads[0], replies, describe_exception(thrown));
}

CallGuard::Kind CallGuard::kind_of(const Command& command, const Replies& replies) {
  if (is_skipped(command)) return Kind::kSkipped;
  if (is_built_in_) return Kind::kWrite;
  const bool checks_route =
      has_description_failed_.load(std::memory_order_relaxed) && service_.owned() != nullptr;
  // The engine has checked the footprint of such a read.
  if (is_sent_as_read(command, replies.group())) {
    return !checks_route || is_routable(command) ? Kind::kRead : Kind::kUndescribed;
  }
  const Kind kind = kind_by_footprint(command);
  if (kind == Kind::kRead) return kind;
  if (kind == Kind::kUndescribed && replies.rules().reports_failed_commands()) return kind;
  // A write without a route could not be stored, so it ends the process like any write that throws.
  if (checks_route) {
    RunningCall(name_, command).make([&] { route_of(*service_.owned(), command); });
  }
  return Kind::kWrite;
}

/// A command of which the footprint says nothing may write.
CallGuard::Kind CallGuard::kind_by_footprint(const Command& command) {
  thread_local statemachine::Footprint footprint;
  footprint.clear();
  try {
    service_.footprint(command.body, footprint);
  } catch (...) {
    warn("footprint()", std::current_exception());
    return is_out_of_memory(std::current_exception()) ? Kind::kWrite : Kind::kUndescribed;
  }
  const std::span<const statemachine::Access> accesses = footprint.accesses();
  const bool only_reads =
      !accesses.empty() && std::ranges::none_of(accesses, &statemachine::Access::write);
  return only_reads ? Kind::kRead : Kind::kWrite;
}

bool CallGuard::is_routable(const Command& read) const {
  const statemachine::OwnedService& owned = *service_.owned();
  try {
    const statemachine::Route route = route_of(owned, read);
    if (route.first_class == route.last_class) return true;
    std::vector<std::uint32_t> classes;
    owned.guess_route(read, classes);
    owned.list_classes(read, classes);
    owned.divides(read);
    return true;
  } catch (...) {
    return false;
  }
}

void CallGuard::merge(const Command& command, std::span<const statemachine::PartAnswer> parts,
                      Replies& replies) {
  // A part that was skipped or has failed has no answer to merge.
  for (const statemachine::PartAnswer& part : parts) {
    if (part.status == CommandStatus::kFailed && !part.bytes.empty()) {
      return answer_failure(command, replies,
                            {reinterpret_cast<const char*>(part.bytes.data()), part.bytes.size()});
    }
    if (part.status != CommandStatus::kOk) return replies.done(part.status);
  }
  const std::uint32_t answered_before = replies.count();
  try {
    service_.owned()->merge(command, parts, replies);
  } catch (...) {
    const std::exception_ptr thrown = std::current_exception();
    const bool may_fail = is_sent_as_read(command, replies.group()) ||
                          (kind_by_footprint(command) == Kind::kRead && !is_out_of_memory(thrown));
    if (is_built_in_ || !may_fail) throw;
    warn("merge()", thrown);
    if (replies.count() == answered_before) {
      answer_failure(command, replies, describe_exception(thrown));
    }
  }
}

/// A command that is skipped may crash the service here too, so it waits for its decision.
bool CallGuard::make_inverse(std::uint32_t owner, const Command& command,
                             std::vector<std::byte>& inverse) {
  if (is_skipped(command)) return false;
  const std::size_t bytes_before = inverse.size();
  bool is_made = false;
  RunningCall(name_, command).make([&] {
    try {
      is_made = service_.owned()->make_inverse(owner, command, inverse);
    } catch (...) {
      if (is_built_in_ || kind_by_footprint(command) == Kind::kWrite) throw;
      warn("make_inverse()", std::current_exception());
      inverse.resize(bytes_before);
    }
  });
  return is_made;
}

bool CallGuard::was_refused(const Command& command, CommandStatus status) {
  if (is_skipped(command)) return true;
  if (is_built_in_ || (status != CommandStatus::kFailed && status != CommandStatus::kRefused)) {
    return false;
  }
  const Kind kind = kind_by_footprint(command);
  return kind == Kind::kRead || (kind == Kind::kUndescribed && status == CommandStatus::kFailed);
}

/// An entry also matches the reads that have the same numbers, as it does in earlier releases.
bool CallGuard::is_skipped(const Command& command) const {
  return !skip_.empty() && std::ranges::find(skip_, command_name(command)) != skip_.end();
}

/// A client can cause any number of exceptions, so ever fewer of them are logged.
void CallGuard::warn(const char* function, const std::exception_ptr& thrown) {
  const std::uint64_t count = exceptions_.fetch_add(1, std::memory_order_relaxed) + 1;
  if (!std::has_single_bit(count)) return;
  std::fprintf(stderr,
               "warning: service '%s' failed in %s (%s), and goes on. This is its exception number "
               "%llu. Make it answer such commands with a status\n",
               name_.c_str(), function, log_text(describe_exception(thrown)).c_str(),
               static_cast<unsigned long long>(count));
}

}  // namespace annulus::tools
