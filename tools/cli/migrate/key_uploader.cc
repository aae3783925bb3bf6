#include "tools/cli/migrate/key_uploader.h"

namespace annulus::tools {
namespace {

constexpr std::size_t kUploadBatchCommands = 1'000;
constexpr std::size_t kUploadBatchBytes = 1U << 20U;
/// Only a script can ask for the headroom.
constexpr std::string_view kHeadroomScript =
    "#!lua flags=allow-oom\nreturn redis.call(ARGV[1], KEYS[1], unpack(ARGV, 2))";

}  // namespace

Status KeyUploader::add(const rdb::FileKey& key, const std::string& payload, bool is_first,
                        bool is_last) {
  const std::string expiry = std::to_string(key.expiry_ms.value_or(0));
  if (is_first && is_last) {
    return queue(key.database, {"RESTORE", key.name, expiry, payload, "REPLACE", "ABSTTL"});
  }
  // A piece is sent only after the one before it was stored.
  Status sent = queue(key.database, is_first ? Command{"RESTORE", key.name, "0", payload, "REPLACE"}
                                             : Command{"RESTORE.PIECE", key.name, payload});
  if (sent) sent = flush();
  // The expiry time comes last, so that the key does not disappear between two pieces.
  if (sent && is_last && key.expiry_ms) sent = queue(key.database, {"PEXPIREAT", key.name, expiry});
  return sent;
}

Status KeyUploader::remove(const rdb::FileKey& key) {
  return queue(key.database, {"DEL", key.name});
}

Status KeyUploader::queue(std::uint64_t database, Command command) {
  if (database_ != database) {
    if (Status sent = flush(); !sent) return sent;
    if (Status selected = port_.select(database); !selected) return selected;
    database_ = database;
  }
  for (const std::string& word : command) queued_bytes_ += word.size();
  queued_.push_back(std::move(command));
  const bool is_full = queued_.size() >= kUploadBatchCommands || queued_bytes_ >= kUploadBatchBytes;
  return is_full ? flush() : Status();
}

Status KeyUploader::flush() {
  queued_bytes_ = 0;
  Result<std::vector<Command>> refused = execute(std::exchange(queued_, {}), false);
  if (refused && room_ == Room::kWithHeadroom) refused = execute(std::move(*refused), true);
  if (!refused) return refused.error();
  if (refused->empty()) return {};
  return Error{"the store is full at " + key_of(refused->front()) + "; " +
               std::string(kRaiseMemoryAdvice)};
}

Result<std::vector<KeyUploader::Command>> KeyUploader::execute(std::vector<Command> commands,
                                                               bool uses_headroom) {
  std::vector<std::string_view> words;
  for (const Command& command : commands) {
    words.assign(command.begin(), command.end());
    if (uses_headroom) {
      std::swap(words[0], words[1]);
      words.insert(words.begin(), {"EVAL", kHeadroomScript, "1"});
    }
    port_.queue(words);
  }
  if (Status sent = port_.flush(); !sent) return sent.error();
  std::vector<Command> refused;
  Status outcome;
  for (Command& command : commands) {
    const Result<FlatReply> reply = port_.receive();
    if (!reply) return reply.error();
    if (reply->error.starts_with("OOM")) {
      refused.push_back(std::move(command));
    } else if (outcome && !reply->error.empty()) {
      outcome = Error{key_of(command) + ": " + reply->error};
    }
  }
  if (!outcome) return outcome.error();
  return refused;
}

std::string KeyUploader::key_of(const Command& command) const {
  return rdb::FileKey{.database = database_.value_or(0), .name = command[1]}.description();
}

}  // namespace annulus::tools
