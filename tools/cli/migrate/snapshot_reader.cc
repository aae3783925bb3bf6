#include "tools/cli/migrate/snapshot_reader.h"

#include <algorithm>
#include <thread>
#include <utility>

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

bool may_succeed_when_repeated(const FlatReply& reply) {
  return reply.error == snapshot_protocol::kNoSnapshotError ||
         reply.error.starts_with("ERR outcome unknown") || reply.error.starts_with("TRYAGAIN") ||
         reply.error.starts_with("ERR executed, but its reply");
}

Error snapshot_refusal(const RedisPort& port, const FlatReply& reply) {
  const std::string& error = reply.error;
  if (error.starts_with("NOPERM")) {
    return Error{port.address() +
                 ": this user may not read all keys; give it the rules '%R~* +dump +scan "
                 "+function|list' with ACL SETUSER"};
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
      const auto [tokens, is_consistent] = parse_begun_snapshot(reply->values);
      tokens_ = tokens;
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
  while (pieces_.empty()) {
    if (tokens_.empty()) return std::optional<SnapshotPiece>();
    if (Status fetched = fetch_chunk(); !fetched) return fetched.error();
  }
  std::optional piece = std::move(pieces_.front());
  pieces_.pop_front();
  return piece;
}

/// The chunk has no pieces if it is not ready yet, or if a group has ended.
Status SnapshotReader::fetch_chunk() {
  if (Status renewed = renew_waiting_groups(); !renewed) return renewed;
  Result<FlatReply> reply = ask_holder({"DUMP.NEXT", tokens_.front(), std::to_string(chunk_next_)});
  if (!reply) return reply.error();
  std::optional<SnapshotChunk> chunk = parse_snapshot_chunk(std::move(reply->values));
  if (!chunk) return Error{port_.address() + ": a chunk of the snapshot was damaged on the way"};
  pieces_ = std::move(chunk->pieces);
  if (chunk->state == SnapshotChunk::State::kReady) {
    ++chunk_next_;
  } else if (chunk->state == SnapshotChunk::State::kGroupEnded) {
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
