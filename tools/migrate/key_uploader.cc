#include "tools/migrate/key_uploader.h"

namespace annulus::tools {
namespace {

constexpr std::size_t kUploadBatchCommands = 1'000;
constexpr std::size_t kUploadBatchBytes = 1U << 20U;

Error upload_error(const rdb::FileKey& key, const std::string& reply) {
  if (!reply.starts_with("OOM")) return Error{key.description() + ": " + reply};
  return Error{"the store is full at " + key.description() +
               "; raise its limit with CONFIG SET maxmemory"};
}

}  // namespace

void KeyUploader::queue(RedisPort::Words words, const rdb::FileKey& key, Step step) {
  port_.queue(words);
  expected_.push_back({key, step});
}

Status KeyUploader::add(const rdb::FileKey& key, const std::string& payload, bool is_first,
                        bool is_last) {
  if (std::exchange(database_, key.database) != key.database) {
    queue({"SELECT", std::to_string(key.database)}, key, Step::kOther);
  }
  const std::string expiry = std::to_string(key.expiry_ms.value_or(0));
  if (is_first && is_last) {
    queue({"RESTORE", key.name, expiry, payload, "REPLACE", "ABSTTL"}, key, Step::kComplete);
  } else if (is_first) {
    // The first piece goes alone. If it is refused, no other may extend an older key of this name.
    if (Status sent = flush(); !sent) return sent;
    incomplete_ = key;
    queue({"RESTORE", key.name, "0", payload, "REPLACE"}, key, Step::kBegin);
    return flush();
  } else {
    queue({"RESTORE.PIECE", key.name, payload}, key,
          is_last && !key.expiry_ms ? Step::kComplete : Step::kOther);
    if (is_last) {
      // The expiry time comes last, so that the key does not disappear between two pieces.
      if (key.expiry_ms) queue({"PEXPIREAT", key.name, expiry}, key, Step::kComplete);
      return flush();
    }
  }
  const bool is_full =
      expected_.size() >= kUploadBatchCommands || port_.queued_bytes() >= kUploadBatchBytes;
  return is_full ? flush() : Status();
}

Status KeyUploader::flush() {
  failure_ = port_.flush();
  is_connected_ = failure_.ok();
  if (is_connected_) failure_ = receive_replies();
  expected_.clear();
  if (failure_ && signals_.wait(0)) failure_ = Error{"the import was interrupted"};
  return failure_;
}

Status KeyUploader::receive_replies() {
  Status outcome;
  for (const Expected& expected : expected_) {
    const Result<FlatReply> reply = port_.receive();
    if (!reply) {
      is_connected_ = false;
      return reply.error();
    }
    if (!reply->error.empty()) {
      if (outcome) outcome = upload_error(expected.key, reply->error);
      // This refusal has changed nothing, so a key of this name is an older one, and stays.
      if (expected.step == Step::kBegin && reply->error.starts_with("OOM")) incomplete_.reset();
    } else if (expected.step == Step::kComplete && (outcome || !incomplete_)) {
      ++stored_keys_;
      incomplete_.reset();
    }
  }
  return outcome;
}

std::string KeyUploader::abandon() {
  if (!incomplete_) return "";
  // Pieces that are still queued are sent with this command, and their replies come first.
  queue({"DEL", incomplete_->name}, *incomplete_, Step::kOther);
  Result<FlatReply> reply = Error{};
  is_connected_ = is_connected_ && port_.flush();
  for (std::size_t left = expected_.size(); left > 0 && is_connected_; --left) {
    reply = port_.receive();
    is_connected_ = reply.ok();
  }
  const bool is_removed = reply && reply->error.empty();
  return "The " + incomplete_->description() +
         (is_removed ? " was incomplete, and has been removed. " : " may be incomplete. ");
}

}  // namespace annulus::tools
