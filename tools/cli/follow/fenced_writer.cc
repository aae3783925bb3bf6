#include "tools/cli/follow/fenced_writer.h"

#include <algorithm>
#include <random>
#include <thread>

#include "consensus/membership/partitions.h"
#include "proxy/protocol/commands/refusal_codes.h"
#include "tools/cli/follow/follow_options.h"
#include "tools/cli/migrate/key_uploader.h"

namespace annulus::tools {
namespace {

/// The commands that a transaction has before those of its steps.
constexpr std::size_t kLeadingCommands = 2;
constexpr std::chrono::seconds kTakeOverTimeMax{10};

/// Whether the error is about the proxy's state, and not about the command.
bool is_transient(std::string_view error) {
  return proxy::is_temporary_refusal(error) || error.starts_with("ERR outcome unknown") ||
         error.starts_with("ERR executed, but");
}

/// A cluster that was split keeps its copies after a merge, so that the cut-over deletes them.
Result<std::uint64_t> count_bookmark_copies(RedisPort& port) {
  Result<std::uint64_t> partitions = port.info_number("annulus", "partitions");
  if (!partitions || *partitions > 1) return partitions;
  const Result<std::uint64_t> groups = port.info_number("annulus", "groups");
  if (!groups) return groups.error();
  const Result<FlatReply> copy = port.call({"GET", bookmark_keys(consensus::kSlices).back()});
  if (!copy) return copy.error();
  return std::uint64_t{*groups > 1 || !copy->values.empty() ? consensus::kSlices : 1};
}

}  // namespace

FencedWriter::FencedWriter(std::vector<RedisPortOptions> proxies)
    : proxies_(std::move(proxies)), proxy_(proxies_.size() - 1) {
  std::random_device random;
  owner_ = std::uniform_int_distribution<std::uint64_t>()(random);
}

Result<FencedWriter> FencedWriter::connect(std::vector<RedisPortOptions> proxies) {
  FencedWriter writer(std::move(proxies));
  std::string problems;
  Status connected = Error{};
  for (std::size_t i = 0; i < writer.proxies_.size() && !connected; ++i) {
    connected = writer.connect_to_next_proxy();
    if (!connected) problems += (i == 0 ? "" : "\n") + connected.error().message;
  }
  const bool may_recover =
      problems.contains(proxy::kLoadingCode) || problems.contains(proxy::kUnavailableCode);
  if (!connected && !may_recover) return Error{problems};
  if (!connected) connected = writer.reconnect(Error{problems});
  if (!connected) return connected.error();
  const Result<std::string> policy = writer.port_->info_text("memory", "maxmemory_policy");
  if (!policy) return policy.error();
  if (*policy != "noeviction") {
    return Error{"the cluster's maxmemory-policy is " + *policy +
                 ", so it could lose keys that the source still changes; run CONFIG SET "
                 "maxmemory-policy noeviction, and set it back after the cut-over"};
  }
  const Result<std::uint64_t> copies = count_bookmark_copies(*writer.port_);
  if (!copies) return copies.error();
  if (*copies > 1) {
    if (const Status read = writer.use_copies(*copies); !read) return read.error();
  }
  if (writer.is_bookmark_foreign_) {
    return Error{writer.port_->address() + ": the key " + std::string(kBookmarkKey) +
                 " was not written by this program; delete it"};
  }
  return writer;
}

Status FencedWriter::connect_to_next_proxy() {
  port_.reset();
  proxy_ = (proxy_ + 1) % proxies_.size();
  RedisPortOptions options = proxies_[proxy_];
  options.ready_wait = {};
  Result<RedisPort> port = RedisPort::connect(options);
  if (!port) return port.error();
  port_.emplace(std::move(*port));
  ask_for_bookmark();
  const Status sent = port_->flush();
  return sent ? receive_bookmark() : sent;
}

Status FencedWriter::reconnect(Error reason) {
  say(reason.message + ". Connecting to the cluster again.");
  const auto deadline = std::chrono::steady_clock::now() + kOutageTimeMax;
  while (std::chrono::steady_clock::now() < deadline) {
    std::this_thread::sleep_for(kOutagePause);
    const Status connected = connect_to_next_proxy();
    if (connected) {
      say("Connected to the cluster at " + port_->address() + ".");
      return {};
    }
    reason = connected.error();
  }
  return Error{"no proxy has been ready for " + std::to_string(kOutageTimeMax.count()) + " s (" +
               reason.message + "); repair the cluster, and run this command again"};
}

RedisPort::Words FencedWriter::on_bookmark_keys(std::string_view command) const {
  RedisPort::Words words{command};
  words.insert(words.end(), keys_.begin(), keys_.end());
  return words;
}

Status FencedWriter::use_copies(std::uint64_t partitions) {
  keys_ = bookmark_keys(static_cast<std::uint32_t>(partitions));
  return read_bookmark();
}

/// They differ after a transaction that some partitions have refused for lack of memory. A bookmark
/// from before the cluster's first split has no copies yet.
bool FencedWriter::do_copies_differ() const {
  if (std::count(texts_.begin() + 1, texts_.end(), "") + 1 == std::ssize(texts_)) return false;
  return std::ranges::count(texts_, texts_[0]) != std::ssize(texts_);
}

void FencedWriter::ask_for_bookmark() {
  if (has_copies()) return port_->queue(on_bookmark_keys("MGET"));
  port_->queue({"WATCH", kBookmarkKey});
  port_->queue({"GET", kBookmarkKey});
}

Status FencedWriter::receive_bookmark() {
  // The values follow the reply to WATCH, or the head of the reply to MGET.
  Result<FlatReply> reply = port_->receive_head();
  std::vector<std::string> texts;
  bool exists = false;
  while (reply && reply->error.empty() && texts.size() < keys_.size()) {
    reply = port_->receive();
    exists |= texts.empty() && reply && !reply->values.empty();
    texts.push_back(reply && !reply->values.empty() ? reply->values[0] : "");
  }
  if (!reply) return reply.error();
  if (!reply->error.empty()) return Error{port_->address() + ": " + reply->error};
  texts_ = std::move(texts);
  bookmark_ = Bookmark::parse(texts_[0]);
  is_bookmark_foreign_ = exists && !bookmark_;
  if (bookmark_ && bookmark_->phase == Bookmark::Phase::kFollowing && do_copies_differ()) {
    bookmark_->phase = Bookmark::Phase::kDiverged;
  }
  return {};
}

Status FencedWriter::read_bookmark() {
  port_->queue({"UNWATCH"});
  ask_for_bookmark();
  Status read = port_->flush();
  if (read) {
    const Result<FlatReply> unwatched = port_->receive();
    read = unwatched ? receive_bookmark() : unwatched.error();
  }
  return read ? read : reconnect(read.error());
}

Status FencedWriter::take_over(const Decide& decide) {
  if (Status read = read_bookmark(); !read) return read;
  const auto deadline = std::chrono::steady_clock::now() + kTakeOverTimeMax;
  while (!is_owner()) {
    Result<Bookmark> wanted = decide(bookmark_);
    if (!wanted) return wanted.error();
    wanted->owner = owner_;
    wanted->steps = 0;
    const Result<Objection> objection = transact(CommandBatch(), 0, 0, *wanted);
    if (!objection) return objection.error();
    if (!objection->text.empty()) return Error{objection->text};
    if (!is_owner() && std::chrono::steady_clock::now() > deadline) {
      return Error{
          "another follower keeps writing to the cluster; stop it, or the source's writes"};
    }
  }
  return {};
}

Status FencedWriter::write(CommandBatch& batch, Bookmark::Phase phase,
                           std::string_view replication_id, std::uint64_t sentinels,
                           bool has_open_results) {
  const Error replaced{"another process has taken over from this one, or has deleted the key " +
                       std::string(kBookmarkKey)};
  if (!is_owner()) return replaced;
  const std::uint64_t steps_before = bookmark_->steps;
  std::size_t steps_max = batch.steps();
  // Only the bookmark says which steps were executed.
  for (std::size_t first = 0; first < batch.steps(); first = bookmark_->steps - steps_before) {
    const std::size_t next = std::min(first + steps_max, batch.steps());
    const CommandBatch::Boundary& end = batch.boundary(next);
    const Result<Objection> objection = transact(batch, first, next,
                                                 {owner_,
                                                  steps_before + next,
                                                  phase,
                                                  {std::string(replication_id), end.offset},
                                                  end.database,
                                                  std::max(sentinels, bookmark_->sentinels),
                                                  has_open_results || bookmark_->has_open_results});
    if (!objection) return objection.error();
    if (!is_owner()) return replaced;
    if (do_copies_differ()) {
      return Error{
          "only some partitions have executed a transaction, because the others are full; " +
          std::string(kRaiseMemoryAdvice) +
          ". Unless this was a cut-over, the next start loads a new snapshot"};
    }
    if (objection->text.empty()) continue;
    if (objection->is_at_border && !objection->was_executed && !has_copies()) {
      say("The cluster has been split. Following goes on with all of its groups.");
      if (Status read = use_copies(consensus::kSlices); !read) return read;
      if (!is_owner()) return replaced;
      continue;
    }
    if (!objection->was_executed && next - first > 1) {
      // Smaller transactions may fit the limit on commands, or the upper bound on memory.
      steps_max = (next - first) / 2;
      continue;
    }
    const bool can_resume = objection->is_out_of_memory && !objection->was_executed;
    const Error failure{objection->text};
    return phase != Bookmark::Phase::kFollowing || can_resume ? failure : abandon(failure);
  }
  batch.drop_steps();
  return {};
}

Error FencedWriter::abandon(const Error& reason) {
  CommandBatch nothing;
  const StreamPosition position = bookmark_ ? bookmark_->position : StreamPosition{};
  nothing.end_step(position.offset);
  const Status written = write(nothing, Bookmark::Phase::kDiverged, position.replication_id);
  return Error{reason.message + ".\nThe cluster no longer equals the source. " +
               (written ? "Remove the cause, and run this command again to load a new snapshot."
                        : "Delete the key " + std::string(kBookmarkKey) +
                              ", and run this command again with --replace.")};
}

/// Tries once to execute the steps from `first` to before `next`, and reads the bookmark again.
Result<FencedWriter::Objection> FencedWriter::transact(const CommandBatch& batch, std::size_t first,
                                                       std::size_t next, const Bookmark& bookmark) {
  port_->queue({"MULTI"});
  if (has_copies()) {
    RedisPort::Words fence{"IMPORT.FENCE"};
    for (std::size_t i = 0; i < keys_.size(); ++i) fence.insert(fence.end(), {keys_[i], texts_[i]});
    port_->queue(fence);
  } else {
    // A SWAPDB among the steps would carry the bookmark to another database.
    port_->queue({"DEL", kBookmarkKey});
  }
  port_->queue({"SELECT", std::to_string(batch.boundary(first).database)});
  port_->queue_encoded(batch.encoded(batch.boundary(first), batch.boundary(next)));
  port_->queue({"SELECT", "0"});
  for (const std::string& key : keys_) port_->queue({"SET", key, bookmark.text()});
  port_->queue({"EXEC"});
  ask_for_bookmark();
  Objection objection;
  Status answered = port_->flush();
  if (answered) answered = receive_outcome(batch, first, next, objection);
  if (answered) answered = receive_bookmark();
  if (!answered) answered = reconnect(answered.error());
  if (!answered) return answered.error();
  return objection;
}

/// Receives the replies from MULTI to EXEC. It fails if another proxy should be tried.
Status FencedWriter::receive_outcome(const CommandBatch& batch, std::size_t first, std::size_t next,
                                     Objection& objection) {
  const std::size_t command_first = batch.boundary(first).commands;
  const std::size_t commands = batch.boundary(next).commands - command_first;
  const std::size_t queued = kLeadingCommands + commands + 1 + keys_.size();
  const auto note = [&](const std::string& error, std::size_t index, bool was_executed) {
    if (error.empty() || !objection.text.empty()) return;
    const bool is_of_a_step = index >= kLeadingCommands && index < kLeadingCommands + commands;
    const std::string subject = is_of_a_step
                                    ? batch.describe(command_first + index - kLeadingCommands)
                                : commands == 1 ? batch.describe(command_first)
                                                : "a transaction";
    const bool is_full = error.starts_with("OOM") ||
                         error.starts_with("EXECABORT Transaction discarded because of: OOM");
    objection = {is_full
                     ? "the store is full at " + subject + "; " + std::string(kRaiseMemoryAdvice)
                     : "the cluster has refused " + subject + ": " + error,
                 was_executed, is_full, error.find("CROSSSLOT") != std::string::npos};
  };
  Result<FlatReply> reply = FlatReply{};
  // MULTI has the first of these replies, and EXEC the last.
  for (std::size_t i = 0; i < queued + 2; ++i) {
    reply = port_->receive_head();
    if (!reply) return reply.error();
    if (is_transient(reply->error)) return Error{port_->address() + ": " + reply->error};
    note(reply->error, i == 0 ? 0 : i - 1, false);
  }
  for (std::size_t i = 0, executed = reply->number(0); i < executed; ++i) {
    const Result<FlatReply> result = port_->receive();
    if (!result) return result.error();
    if (!is_transient(result->error)) note(result->error, i, true);
  }
  return {};
}

}  // namespace annulus::tools
