// The administrative commands that need more of the proxy than a reply, and the recording of every
// command for the statistics.
#include <array>
#include <string>

#include "proxy/administration/client_commands.h"
#include "proxy/proxy.h"

namespace annulus::proxy {

bool Proxy::execute_recorded(Connection& connection, const CommandInfo& command, Nanos now) {
  ServerCommands& server = local_.server();
  const std::uint32_t pending = connection.pending;
  const std::uint64_t errors = server.statistics().errors().total();
  if (!execute_known(connection, command, now)) return false;
  if (connection.pending > pending && !slots_[connection.slots_last].done) {
    traces_[connection.slots_last].begin(command, arguments_->all(), now);
  } else {
    CommandTrace trace;
    trace.begin(command, arguments_->all(), now);
    server.record(trace, &connection, server.statistics().errors().total() > errors, now);
  }
  return true;
}

void Proxy::record_completion(const statemachine::Completion& completion, bool wrote_error,
                              Nanos now) {
  using statemachine::CommandStatus;
  const auto index = static_cast<std::uint32_t>(completion.tag);
  CommandTrace& trace = traces_[index];
  if (trace.command == nullptr) return;
  const Slot& slot = slots_[index];
  if (completion.status == CommandStatus::kNoSpace) {
    local_.server().statistics().count_rejected(*trace.command);
  } else {
    // An error among the replies of a transaction is not an error of EXEC.
    const bool nested =
        slot.shape == ReplyShape::kTransaction && completion.status == CommandStatus::kOk;
    local_.server().record(trace,
                           slot.connection == kNone ? nullptr : &connections_[slot.connection],
                           wrote_error && !nested, now);
  }
  trace.command = nullptr;
}

/// `argument` names the parameter. Returns false if the connection must wait.
bool Proxy::set_cluster_parameter(Connection& connection, const CommandInfo& command,
                                  std::size_t argument, Nanos now) {
  if (connection.transaction.open()) {
    reject(connection, "ERR Command not allowed inside a transaction");
    return true;
  }
  const auto all = arguments_->all();
  const std::array<std::string_view, 4> alone{all[0], all[1], all[argument], all[argument + 1]};
  const std::string_view error = request_->prepare(command, alone);
  if (!error.empty()) {
    answer_error(connection, error);
    return true;
  }
  return !overtakes_read(connection, &command) && submit_request(connection, now);
}

void Proxy::kill_clients(Connection& caller) {
  ClientFilter filter;
  const std::string error =
      filter.parse(arguments_->all(), options_.address + ":" + std::to_string(port_));
  if (!error.empty()) return answer_error(caller, error);
  std::int64_t killed = 0;
  for (Connection& connection : connections_) {
    if (!filter.matches(connection, caller)) continue;
    ++killed;
    // A blocking command's attempt in flight may take an element, which its client must get.
    const bool may_take_element =
        connection.waiter != 0 && !connection.closing && !connection.write_blocked;
    if (&connection == &caller || may_take_element) {
      close_after_replies(connection, ProxyCounter::kCloseKilled);
    } else {
      abort(connection, ProxyCounter::kCloseKilled);
    }
  }
  answer(caller, [&](RespWriter& writer) {
    if (!filter.is_old_form()) return writer.integer(killed);
    killed > 0 ? writer.ok() : writer.error("ERR No such client");
  });
}

}  // namespace annulus::proxy
