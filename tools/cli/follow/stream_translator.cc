#include "tools/cli/follow/stream_translator.h"

#include <array>

#include "services/kv/kv_key_space.h"
#include "services/rdb/value_reader.h"
#include "services/redis/acl/permissions.h"
#include "services/redis/command_table.h"
#include "services/redis/field_expiry/field_arguments.h"
#include "services/redis/pubsub/pubsub_protocol.h"
#include "tools/cli/follow/held_expiry.h"
#include "tools/cli/migrate/piece_cutter.h"

namespace annulus::tools {
namespace {

void erase_words(RedisPort::Words& words, std::size_t first, std::size_t count) {
  const std::size_t next = std::min(first + count, words.size());
  words.erase(words.begin() + static_cast<std::ptrdiff_t>(first),
              words.begin() + static_cast<std::ptrdiff_t>(next));
}

}  // namespace

Status StreamTranslator::feed(std::string_view bytes) {
  input_ += bytes;
  std::string_view rest = input_;
  for (;;) {
    std::size_t used = 0;
    const proxy::ParseOutcome outcome = parser_.next(rest, *arguments_, used);
    if (outcome == proxy::ParseOutcome::kBroken) {
      return Error{"the source's stream is damaged (" + std::string(parser_.error()) + ")"};
    }
    if (outcome == proxy::ParseOutcome::kIncomplete && used == 0) break;
    // The parser consumes a part of a command only in order to skip it.
    if (outcome != proxy::ParseOutcome::kCommand) {
      return Error{"the source has executed a command that is too large for Annulus"};
    }
    words_.assign(arguments_->all().begin(), arguments_->all().end());
    if (!words_.empty()) {
      if (Status added = translate(rest.substr(0, used)); !added) return added;
    }
    rest.remove_prefix(used);
    offset_ += used;
    if (!is_in_transaction_) batch_.end_step(offset_);
  }
  input_.erase(0, input_.size() - rest.size());
  return {};
}

Status StreamTranslator::translate(std::string_view encoded) {
  // Redis 6 sends SCRIPT LOAD, but the stream has only the effects of scripts.
  if (is(0, "PING") || is(0, "REPLCONF") || is(0, "SCRIPT")) return {};
  if (is(0, "MULTI") || is(0, "EXEC")) {
    is_in_transaction_ = is(0, "MULTI");
    return {};
  }
  if (is(0, "SELECT")) {
    std::int64_t database = -1;
    if (words_.size() != 2 || !proxy::parse_integer(words_[1], database) || database < 0 ||
        database >= statemachine::kv::kDatabases) {
      return Error{"the source has written to database " + rdb::quoted_name(words_.back()) +
                   ", and Annulus has only the databases 0 to 15"};
    }
    batch_.select(static_cast<std::uint64_t>(database));
    return {};
  }
  if (is(0, "EVAL") || is(0, "EVALSHA")) {
    return Error{
        "the source sends scripts instead of their effects; run CONFIG SET lua-replicate-commands "
        "yes there"};
  }
  const bool is_message = is(0, "PUBLISH") || is(0, "SPUBLISH");
  if (is_message && words_.size() == 3 && words_[1] == kSentinelChannel) {
    note_sentinel(words_[2]);
    return {};
  }
  // The cluster would refuse it, and can have no subscriber of such a channel.
  if (is_message && words_.size() > 1 &&
      words_[1].size() > statemachine::kv::redis::kChannelBytesMax) {
    return {};
  }
  split_long_transaction(encoded.size());
  ++writes_;
  const bool is_deletion = is(0, "DEL") || is(0, "UNLINK") || is(0, "HDEL");
  if (!is_message && !is_deletion && !is(0, "PFCOUNT")) ++updates_;
  has_open_results_ |= leaves_result_open();
  return translate_write(encoded);
}

/// Redis 7 sends only absolute times in milliseconds. Redis 6 sends what its client has written.
Status StreamTranslator::translate_write(std::string_view encoded) {
  if (is(0, "SET") && words_.size() > 3) return add_set();
  if (is(0, "MSETEX")) return add_msetex();
  if (words_.size() > 2) {
    if (is(0, "HSETEX") || is(0, "HGETEX") || is(0, "HPEXPIREAT") || is(0, "HPEXPIRE") ||
        is(0, "HEXPIREAT") || is(0, "HEXPIRE")) {
      return add_field_command();
    }
    if (is(0, "PEXPIREAT") || is(0, "PEXPIRE") || is(0, "PSETEX")) return add_with_held_time(2, 1);
    if (is(0, "EXPIREAT") || is(0, "EXPIRE") || is(0, "SETEX")) return add_with_held_time(2, 1'000);
    if ((is(0, "RESTORE") || is(0, "RESTORE-ASKING")) && words_.size() > 3) return add_restore();
  }
  if (is(0, "FLUSHALL")) {
    batch_.add_flush_of_all_databases();
  } else if (is(0, "XADD") || is(0, "XTRIM")) {
    add_with_exact_trimming();
  } else if (std::int64_t index = 0;
             is(0, "LSET") && words_.size() == 4 && proxy::parse_integer(words_[2], index)) {
    // Since Redis 7.2, a source uses only the low 32 bits of the index.
    batch_.add({"LSET", words_[1], std::to_string(static_cast<std::int32_t>(index)), words_[3]});
  } else {
    batch_.add_encoded(encoded);
  }
  return {};
}

/// The fields are the Sentinel's host, port, id and epoch, and the primary's name, host, port and
/// epoch.
void StreamTranslator::note_sentinel(std::string_view message) {
  constexpr std::size_t kSentinelsMax = 1'000;
  constexpr std::size_t kMessageBytesMax = 2'000;
  if (message.size() > kMessageBytesMax || sentinels_.size() == kSentinelsMax) return;
  std::array<std::string, 8> fields;
  for (std::string& field : fields) field = statemachine::kv::redis::acl::take_field(message, ',');
  if (fields.back().empty()) return;
  // A Sentinel that restarts may change its address or its id.
  std::erase_if(sentinels_,
                [&](const auto& known) { return known.second.sentinel_id == fields[2]; });
  sentinels_[fields[0] + ":" + fields[1]] = {fields[2], fields[5] + ":" + fields[6], offset_};
}

/// It becomes a SET for each key, which works with partitions. The source sends it only if its
/// condition held.
Status StreamTranslator::add_msetex() {
  const std::size_t options = 2 + 2 * statemachine::kv::redis::counted_keys(words_, 1).size();
  if (options == 2 || options > words_.size()) {
    return Error{"the source's stream is damaged (MSETEX has a wrong number of keys)"};
  }
  RedisPort::Words set{"SET", "", ""};
  for (std::size_t i = options; i < words_.size(); ++i) {
    if (!is(i, "NX") && !is(i, "XX")) set.push_back(words_[i]);
  }
  const RedisPort::Words all = words_;
  for (std::size_t i = 2; i < options; i += 2) {
    words_ = set;
    words_[1] = all[i];
    words_[2] = all[i + 1];
    split_long_transaction(all[i].size() + all[i + 1].size());
    if (Status added = add_set(); !added) return added;
  }
  return {};
}

Status StreamTranslator::add_set() {
  // The source sends a SET only if its condition held, so a comparison is not needed.
  for (std::size_t i = 3; i + 1 < words_.size(); ++i) {
    if (!is(i, "IFEQ") && !is(i, "IFNE") && !is(i, "IFDEQ") && !is(i, "IFDNE")) continue;
    erase_words(words_, i, 2);
    break;
  }
  // If the option is repeated, the last one counts.
  for (std::size_t i = words_.size() - 2; i >= 3; --i) {
    if (is(i, "PXAT") || is(i, "PX")) return add_with_held_time(i + 1, 1);
    if (is(i, "EXAT") || is(i, "EX")) return add_with_held_time(i + 1, 1'000);
  }
  batch_.add(words_);
  return {};
}

/// Redis 8 sends HINCRBYFLOAT as "HSETEX key KEEPTTL FIELDS 1 field value", even if no field
/// expires.
Status StreamTranslator::add_field_command() {
  using statemachine::kv::redis::FieldArguments;
  const auto& command = *statemachine::kv::redis::find_command(words_[0]);
  FieldArguments parsed{.error = "it has too few arguments"};
  if (command.accepts(words_.size())) parsed = FieldArguments::parse(command, words_);
  if (parsed.time_ms >= kExpiryHoldMs) parsed.error = "its time is not within 300,000 years";
  if (!parsed.error.empty()) {
    return Error{"the source has executed " + rdb::quoted_name(words_[0]) + " on " +
                 rdb::quoted_name(words_[1]) + ", which Annulus refuses (" + parsed.error + ")"};
  }
  if (!is(0, "HSETEX")) {
    if (parsed.has_time()) return add_with_held_time(parsed.time_index, parsed.unit_ms);
    batch_.add(words_);
    return {};
  }
  // The source sends it only if its conditions held, perhaps because a field had expired there.
  const std::string time = std::to_string(held_expiry(parsed.time_ms));
  const std::string count = std::to_string(parsed.fields.size() / 2);
  RedisPort::Words words{"HSET", words_[1]};
  if (parsed.has_time()) {
    words = {"HSETEX", words_[1], parsed.is_absolute ? "PXAT" : "PX", time, "FIELDS", count};
  } else if (parsed.has(FieldArguments::kKeepTtl)) {
    words = {"HSETEX", words_[1], "KEEPTTL", "FIELDS", count};
  }
  words.insert(words.end(), parsed.fields.begin(), parsed.fields.end());
  batch_.add(words);
  return {};
}

/// The times of fields lie in the payload, which is therefore written anew.
Status StreamTranslator::add_restore() {
  const auto add_piece = [this](std::string_view piece, bool is_first, bool /*is_last*/) {
    words_[3] = piece;
    if (is_first && words_[2] != "0") return add_with_held_time(2, 1);
    is_first ? batch_.add(words_) : batch_.add({"RESTORE.PIECE", words_[1], piece});
    return Status();
  };
  rdb::Payload payload(words_[3]);
  if (!payload.has_field_times()) return add_piece(words_[3], true, true);
  PieceCutter cutter(statemachine::kv::KvType::kHash, {.field_delay_ms = kExpiryHoldMs}, add_piece);
  Status added = payload.read(cutter);
  if (added) added = cutter.finish();
  if (added && cutter.unsupported().empty()) return {};
  return Error{"the source has restored the hash " + rdb::quoted_name(words_[1]) + ", but " +
               (added ? cutter.unsupported() : added.error().message)};
}

/// The source replaces "~" in XADD and XTRIM by the exact outcome, but leaves the LIMIT, which a
/// replica ignores. KEEPREF is Redis 8's name for the default behaviour.
void StreamTranslator::add_with_exact_trimming() {
  for (std::size_t i = 2; i < words_.size();) {
    if (is(i, "LIMIT") || is(i, "KEEPREF")) {
      erase_words(words_, i, is(i, "LIMIT") ? 2 : 1);
    } else if (is(i, "MAXLEN") || is(i, "MINID")) {
      i += is(i + 1, "=") ? 3 : 2;
    } else if (is(i, "NOMKSTREAM")) {
      ++i;
    } else {
      break;
    }
  }
  batch_.add(words_);
}

Status StreamTranslator::add_with_held_time(std::size_t index, std::int64_t unit_ms) {
  std::int64_t time = 0;
  if (!proxy::parse_integer(words_[index], time) || time >= kExpiryHoldMs / unit_ms) {
    return Error{"the source has given the key " + rdb::quoted_name(words_[1]) +
                 " an expiry time that is not within 300,000 years; use PERSIST instead"};
  }
  const std::string held =
      std::to_string(held_expiry(std::max<std::int64_t>(time, 0) * unit_ms) / unit_ms);
  words_[index] = held;
  batch_.add(words_);
  return {};
}

void StreamTranslator::split_long_transaction(std::size_t next_bytes) {
  const CommandBatch::Boundary& begin = batch_.boundary(batch_.steps());
  const std::size_t commands = batch_.end().commands - begin.commands;
  const std::size_t bytes = batch_.end().bytes - begin.bytes + next_bytes;
  if (commands == 0 || (commands < kStepCommandsMax && bytes <= kStepBytesMax)) return;
  say("A transaction or script of the source is too long for one transaction, and is split.");
  batch_.end_step(offset_);
}

/// COUNT chooses among places at the same distance, or with ANY among all. SORT does not order
/// elements whose texts under BY are equal.
bool StreamTranslator::leaves_result_open() const {
  const auto has_option = [this](std::string_view option) {
    for (std::size_t i = 2; i < words_.size(); ++i) {
      if (is(i, option)) return true;
    }
    return false;
  };
  if (is(0, "SORT")) return has_option("BY") && has_option("ALPHA");
  return (is(0, "GEOSEARCHSTORE") || is(0, "GEORADIUS") || is(0, "GEORADIUSBYMEMBER")) &&
         has_option("COUNT");
}

bool StreamTranslator::is(std::size_t index, std::string_view word) const {
  return index < words_.size() && words_[index].size() == word.size() &&
         statemachine::kv::redis::equals_ignoring_case(words_[index], word);
}

}  // namespace annulus::tools
