// The messages that ask for a change of members: by a node that joins, or for an operator.
#pragma once

#include <array>
#include <cstdint>

#include "consensus/versions.h"
#include "consensus/wire/messages.h"

namespace annulus::consensus {

enum class JoinKind : std::uint8_t { kAcceptor = 1, kReplica = 2 };
struct Join {
  u64le incarnation;   // random: names this one start of a process
  u32le config_epoch;  // the newest that it has heard of: an old Join, come late, admits nobody
  std::uint8_t kind;
  std::array<std::uint8_t, 3> reserved;
};

enum class ChangeVerb : std::uint8_t {
  kAdd = 1,
  kRemove = 2,
  kReplace = 3,
  kRetire = 4,   // a replica that is gone: no log is kept for it. By coordinators only
  kMove = 5,     // some replicas are to take partitions over: see partitions.h
  kMoved = 6,    // they do. By coordinators only
  kUpgrade = 7,  // raises the feature level or the versions of services: see versions.h
};
/// One member comes, goes, or comes for another. Done at most once per operation id.
struct ChangeRequest {
  u64le operation;
  u64le incarnation;  // of who comes
  u64le partitions;   // of a replica that comes, or that move
  u32le member;       // who goes
  u32le address;      // of who comes
  u16le port;
  std::uint8_t verb;
  std::uint8_t kind;      // JoinKind
  u32le takers;           // of partitions that move: a bit for each learner's index
  WireVersions versions;  // of an upgrade
};

}  // namespace annulus::consensus
