#include "tools/cli/migrate/key_uploader.h"

namespace annulus::tools {
namespace {

constexpr std::size_t kUploadBatchCommands = 1'000;
constexpr std::size_t kUploadBatchBytes = 1U << 20U;
/// Only a script can ask for the headroom.
constexpr std::string_view kHeadroomScript =
    "#!lua flags=allow-oom\nreturn redis.call(ARGV[1], KEYS[1], unpack(ARGV, 2))";

}  // namespace

void KeyUploader::Batch::add(std::span<const std::string_view> words) {
  for (const std::string_view word : words) word_ends_.push_back(text_.append(word).size());
  command_ends_.push_back(word_ends_.size());
}

void KeyUploader::Batch::clear() {
  text_.clear();
  word_ends_.clear();
  command_ends_.clear();
}

void KeyUploader::Batch::read(std::size_t command, RedisPort::Words& words) const {
  words.clear();
  for (std::size_t i = command == 0 ? 0 : command_ends_[command - 1]; i < command_ends_[command];
       ++i) {
    const std::size_t begin = i == 0 ? 0 : word_ends_[i - 1];
    words.emplace_back(text_.data() + begin, word_ends_[i] - begin);
  }
}

Status KeyUploader::add(const rdb::FileKey& key, const std::string& payload, bool is_first,
                        bool is_last) {
  const std::string expiry = std::to_string(key.expiry_ms.value_or(0));
  if (is_first && is_last) {
    return queue(key.database, {"RESTORE", key.name, expiry, payload, "REPLACE", "ABSTTL"});
  }
  Status sent = is_first ? queue(key.database, {"RESTORE", key.name, "0", payload, "REPLACE"})
                         : queue(key.database, {"RESTORE.PIECE", key.name, payload});
  // Each piece ends a batch, so it is sent only after the one before it was stored.
  if (sent) sent = send_queued();
  // The expiry time comes last, so that the key does not disappear between two pieces.
  if (sent && is_last && key.expiry_ms) sent = queue(key.database, {"PEXPIREAT", key.name, expiry});
  return sent;
}

Status KeyUploader::remove(const rdb::FileKey& key) {
  return queue(key.database, {"DEL", key.name});
}

Status KeyUploader::queue(std::uint64_t database, std::initializer_list<std::string_view> words) {
  if (database_ != database) {
    if (Status sent = flush(); !sent) return sent;
    if (Status selected = port_.select(database); !selected) return selected;
    database_ = database;
  }
  queued_.add(words);
  const bool is_full =
      queued_.size() >= kUploadBatchCommands || queued_.bytes() >= kUploadBatchBytes;
  return is_full ? send_queued() : Status();
}

Status KeyUploader::flush() {
  const Status sent = send_queued();
  return sent ? finish_sent() : sent;
}

Status KeyUploader::send_queued() {
  if (queued_.size() == 0) return {};
  Status sent = finish_sent();
  if (sent) sent = send(queued_, false);
  if (sent) std::swap(queued_, sent_);
  return sent;
}

Status KeyUploader::finish_sent() {
  Batch refused;
  Status done = receive(sent_, room_ == Room::kWithHeadroom ? &refused : nullptr);
  if (done) done = send(refused, true);
  return done ? receive(refused, nullptr) : done;
}

Status KeyUploader::send(const Batch& batch, bool uses_headroom) {
  RedisPort::Words words;
  for (std::size_t i = 0; i < batch.size(); ++i) {
    batch.read(i, words);
    if (uses_headroom) {
      std::swap(words[0], words[1]);
      words.insert(words.begin(), {"EVAL", kHeadroomScript, "1"});
    }
    port_.queue(words);
  }
  return port_.flush();
}

Status KeyUploader::receive(Batch& batch, Batch* refused) {
  Status outcome;
  RedisPort::Words words;
  for (std::size_t i = 0; i < batch.size(); ++i) {
    const Result<FlatReply> reply = port_.receive();
    if (!reply) {
      outcome = reply.error();
      break;
    }
    if (reply->error.empty() || !outcome) continue;
    batch.read(i, words);
    const std::string key =
        rdb::FileKey{.database = database_.value_or(0), .name = std::string(words[1])}
            .description();
    if (!reply->error.starts_with("OOM")) {
      outcome = Error{key + ": " + reply->error};
    } else if (refused == nullptr) {
      outcome = Error{"the store is full at " + key + "; " + std::string(kRaiseMemoryAdvice)};
    } else {
      refused->add(words);
    }
  }
  batch.clear();
  return outcome;
}

}  // namespace annulus::tools
