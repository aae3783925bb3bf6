// Names the commands that a proxy implements itself, whose rows are in proxy_rows.cc. The numbers
// are neither sent nor stored.
#pragma once

#include <cstdint>

namespace annulus::statemachine::kv::redis {

enum class CommandId : std::uint8_t {
  kNone,  // The row is of another family.
  kBtInsert,
  kBtDelete,
  kBtRange,
  kBtCount,
  kService,
  kMulti,
  kExec,
  kDiscard,
  kWatch,
  kUnwatch,
  kFence,
  kWait,
  kPing,
  kEcho,
  kHello,
  kAuth,
  kReadOnly,
  kReadWrite,
  kSelect,
  kQuit,
  kReset,
  kSubscribe,
  kUnsubscribe,
  kInfo,
  kCommand,
  kHelp,
  kClientId,
  kClientTracking,
  kClientTrackingInfo,
  kClientCaching,
  kClientGetRedir,
  kClientGetName,
  kClientSetName,
  kClientSetInfo,
  kClientList,
  kClientInfo,
  kClientNoEvict,
  kClientNoTouch,
  kClientReply,
  kClientUnblock,
  kCommandCount,
  kCommandDocs,
  kCommandGetKeys,
  kCommandInfo,
  kCommandList,
  kDiagnostic,
  kConfigGet,
  kConfigSet,
  kClientKill,
  kClientPause,  // also CLIENT UNPAUSE
  kMonitor,
  kAcl,
  kServer,  // proxy::ServerCommands tells these apart by name.
};

}  // namespace annulus::statemachine::kv::redis
