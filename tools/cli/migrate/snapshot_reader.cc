#include "tools/cli/migrate/snapshot_reader.h"

#include <algorithm>
#include <cstdlib>
#include <thread>
#include <utility>

#include "services/kv/table/kv_segment.h"
#include "services/redis/snapshots/snapshot_protocol.h"

namespace annulus::tools {
namespace {

namespace snapshot_protocol = statemachine::kv::redis;

constexpr std::chrono::seconds kSnapshotBeginWait{30};
constexpr std::chrono::seconds kSnapshotRenewalInterval = snapshot_protocol::kSnapshotLease / 5;
/// A proxy avoids a replica that was late for less than this.
constexpr std::chrono::seconds kSnapshotHolderWait{5};
/// So many requests reach every replica of a group that takes turns, and follow without a pause.
constexpr int kQuickSnapshotRequests = 8;

/// During an upgrade, a replica of release 0.7 may get a request that another one would answer.
bool is_unknown_to_replica(const FlatReply& reply) {
  return reply.error.starts_with("ERR the cluster refused the command");
}

bool may_succeed_when_repeated(const FlatReply& reply) {
  return reply.error == snapshot_protocol::kNoSnapshotError ||
         reply.error.starts_with("ERR outcome unknown") || reply.error.starts_with("TRYAGAIN") ||
         reply.error.starts_with("ERR executed, but its reply") || is_unknown_to_replica(reply);
}

Error snapshot_refusal(const RedisPort& port, const FlatReply& reply) {
  const std::string& error = reply.error;
  if (error.starts_with("NOPERM")) {
    return Error{port.address() +
                 ": this user may not read all keys; give it the rules '%R~* +dump +scan "
                 "+function|list' with ACL SETUSER"};
  }
  if (error.starts_with("ERR unknown command") || is_unknown_to_replica(reply)) {
    return Error{port.address() +
                 ": servers before release 0.8 cannot take a snapshot; upgrade them first, or use "
                 "the program of their release"};
  }
  return Error{port.address() + ": the snapshot has failed: " + error};
}

}  // namespace

Status expect_no_stop(const StopSignals& signals) {
  return signals.wait(0) ? Error{"the command was interrupted"} : Status();
}

Status SnapshotReader::begin() {
  const auto reaches = [this](const std::string& token) { return reaches_holder(token); };
  bool has_said_busy = false;
  for (auto deadline = Clock::now() + kSnapshotBeginWait;;) {
    if (Status going = expect_no_stop(signals_); !going) return going;
    Result<FlatReply> reply = port_.ask({"DUMP.BEGIN"});
    if (!reply) return reply.error();
    if (reply->error.empty()) {
      const bool is_consistent = adopt_tokens(*reply);
      if (is_consistent && std::ranges::all_of(tokens_, reaches)) return {};
      release_all();
      reply->error = is_consistent ? "TRYAGAIN the proxy does not read from the replica that has it"
                                   : "TRYAGAIN the groups have taken it at different instants";
    }
    if (reply->error == snapshot_protocol::kTooManySnapshotsError) {
      if (!std::exchange(has_said_busy, true)) say("Waiting for another export to end.");
      deadline = Clock::now() + kSnapshotBeginWait;
    } else if (!may_succeed_when_repeated(*reply) || Clock::now() > deadline) {
      return snapshot_refusal(port_, *reply);
    }
    std::this_thread::sleep_for(std::chrono::milliseconds(has_said_busy ? 1'000 : 100));
  }
}

/// Returns false unless the groups have answered for one instant and for every class once. They may
/// not have if the proxy had to ask one of them again.
bool SnapshotReader::adopt_tokens(const FlatReply& begun) {
  constexpr std::size_t kStep = snapshot_protocol::kValuesPerSnapshot;
  bool is_consistent = true;
  std::uint64_t class_next = 0;
  for (std::size_t at = 0; at + kStep <= begun.values.size(); at += kStep) {
    is_consistent &= begun.number(at) == begun.number(0) && begun.number(at + 1) == class_next;
    class_next = begun.number(at + 2) + 1;
    tokens_.push_back(begun.values[at + 3]);
  }
  return is_consistent && class_next == statemachine::kv::kKeyClasses;
}

/// Any replica of a group may take the snapshot, but a proxy that has one in its own process sends
/// all reads to that one. A broken connection is left for the next request to report.
bool SnapshotReader::reaches_holder(const std::string& token) {
  for (int i = 0; i < kQuickSnapshotRequests; ++i) {
    const Result<FlatReply> reply = port_.ask({"DUMP.NEXT", token});
    if (!reply || !may_succeed_when_repeated(*reply)) return true;
  }
  return false;
}

Result<std::optional<SnapshotPiece>> SnapshotReader::next() {
  while (value_next_ + snapshot_protocol::kValuesPerPiece > chunk_.values.size()) {
    if (tokens_.empty()) return std::optional<SnapshotPiece>();
    if (Status fetched = fetch_chunk(); !fetched) return fetched.error();
  }
  const std::size_t at =
      std::exchange(value_next_, value_next_ + snapshot_protocol::kValuesPerPiece);
  const auto integer = [&](std::size_t i) {
    return std::strtoll(chunk_.values[at + i].c_str(), nullptr, 10);
  };
  const bool is_library = integer(0) == snapshot_protocol::kLibraryDatabase;
  return std::optional(
      SnapshotPiece{.database = is_library ? std::nullopt : std::optional(chunk_.number(at)),
                    .name = std::move(chunk_.values[at + 1]),
                    .expiry_ms = integer(2),
                    .is_last = integer(3) != 0,
                    .payload = std::move(chunk_.values[at + 4])});
}

/// The chunk has no pieces if it is not ready yet, or if a group has ended.
Status SnapshotReader::fetch_chunk() {
  if (Status renewed = renew_waiting_groups(); !renewed) return renewed;
  Result<FlatReply> reply = ask_holder({"DUMP.NEXT", tokens_.front(), std::to_string(chunk_next_)});
  if (!reply) return reply.error();
  chunk_ = std::move(*reply);
  value_next_ = 1;
  if (chunk_.values.size() % snapshot_protocol::kValuesPerPiece != 1) {
    return Error{port_.address() + ": a chunk of the snapshot was damaged on the way"};
  }
  if (chunk_.values[0] == snapshot_protocol::kChunkFollows) {
    ++chunk_next_;
  } else if (chunk_.values[0] == snapshot_protocol::kNoMoreChunks) {
    release(tokens_.front());
    tokens_.pop_front();
    chunk_next_ = 0;
  } else {
    std::this_thread::sleep_for(std::chrono::milliseconds(2));
  }
  return {};
}

Result<FlatReply> SnapshotReader::ask_holder(const RedisPort::Words& words) {
  const auto deadline = Clock::now() + kSnapshotHolderWait;
  for (int requests = 1;; ++requests) {
    if (Status going = expect_no_stop(signals_); !going) return going.error();
    Result<FlatReply> reply = port_.ask(words);
    if (!reply || reply->error.empty()) return reply;
    if (!may_succeed_when_repeated(*reply)) return snapshot_refusal(port_, *reply);
    if (requests < kQuickSnapshotRequests) continue;
    if (Clock::now() > deadline) break;
    std::this_thread::sleep_for(std::chrono::milliseconds(5));
  }
  is_lost_ = true;
  return Error{port_.address() + ": the replica with the snapshot has stopped or has lost it"};
}

Status SnapshotReader::renew_waiting_groups() {
  if (Clock::now() < renewed_at_ + kSnapshotRenewalInterval) return {};
  renewed_at_ = Clock::now();
  for (std::size_t i = 1; i < tokens_.size(); ++i) {
    if (const auto renewed = ask_holder({"DUMP.NEXT", tokens_[i]}); !renewed)
      return renewed.error();
  }
  return {};
}

/// If this fails, the snapshot ends with its lease.
void SnapshotReader::release(const std::string& token) {
  for (int i = 0; i < kQuickSnapshotRequests && port_.is_settled(); ++i) {
    const Result<FlatReply> reply = port_.ask({"DUMP.END", token});
    if (!reply || reply->error != snapshot_protocol::kNoSnapshotError) return;
  }
}

void SnapshotReader::release_all() {
  for (const std::string& token : std::exchange(tokens_, {})) release(token);
}

}  // namespace annulus::tools
