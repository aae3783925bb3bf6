#include "tests/chaos/codec.h"

#include <algorithm>
#include <charconv>
#include <set>
#include <span>

#include "perf/bench/load/key_chooser.h"
#include "proxy/protocol/commands/refusal_codes.h"
#include "services/redis/resp_reader.h"

namespace annulus::chaos {
namespace {

using Words = std::vector<std::string>;

constexpr std::size_t kElementBytes = 11;
/// ARGV has a command and a value for each key.
constexpr const char* kScriptText = R"(local replies = {}
for i, key in ipairs(KEYS) do
  local command = ARGV[2 * i - 1]
  if command == 'GET' then replies[i] = redis.call(command, key)
  elseif command == 'LRANGE' then replies[i] = redis.call(command, key, 0, -1)
  else replies[i] = redis.call(command, key, ARGV[2 * i]) end
end
return replies)";

std::uint32_t leading_number(std::string_view text) {
  std::uint32_t number = 0;
  std::from_chars(text.data(), text.data() + text.size(), number);
  return number;
}

bool is_concatenated(const Key& key) { return key.is_appended() && key.type != KeyType::kList; }

Words command_of(const Access& access, TransactionId id) {
  constexpr const char* kWrites[] = {"APPEND", "RPUSH", "SET", "SET", "BT.INSERT"};
  const Key& key = access.key;
  if (access.is_write) return {kWrites[static_cast<int>(key.type)], key.name(), value_of(key, id)};
  if (key.type == KeyType::kList) return {"LRANGE", key.name(), "0", "-1"};
  return {"GET", key.name()};
}

Words journal_command_of(const Transaction& transaction) {
  const std::string value = value_of(transaction.accesses[0].key, transaction.id);
  Words words = transaction.writes() ? Words{"SERVICE.CALL", kJournal, "append", value}
                                     : Words{"SERVICE.READ", kJournal, "read", "-"};
  for (const Access& access : transaction.accesses) words.push_back(access.key.name());
  return words;
}

Words single_command_of(const Transaction& transaction) {
  const std::vector<Access>& accesses = transaction.accesses;
  if (accesses[0].key.type == KeyType::kEntity) return journal_command_of(transaction);
  if (accesses.size() == 1) return command_of(accesses[0], transaction.id);
  if (accesses[0].key.type == KeyType::kTree) {
    return {"BT.RANGE", accesses.front().key.name(), accesses.back().key.name()};
  }
  Words words = {transaction.writes() ? "MSET" : "MGET"};
  for (const Access& access : accesses) {
    words.push_back(access.key.name());
    if (access.is_write) words.push_back(value_of(access.key, transaction.id));
  }
  return words;
}

Words script_of(const Transaction& transaction) {
  Words words = {transaction.writes() ? "EVAL" : "EVAL_RO", kScriptText,
                 std::to_string(transaction.accesses.size())};
  for (const Access& access : transaction.accesses) words.push_back(access.key.name());
  for (const Access& access : transaction.accesses) {
    const Words command = command_of(access, transaction.id);
    words.insert(words.end(), {command.front(), access.is_write ? command.back() : ""});
  }
  return words;
}

bool decode_access(const Reply& reply, Access& access) {
  if (access.is_write && access.key.is_appended()) {
    return reply.type == ':' && decode_length(leading_number(reply.text), access);
  }
  if (access.is_write) return reply.text == (access.key.type == KeyType::kTree ? "1" : "OK");
  const auto decode = [&](const Reply& each) {
    return each.type == '$' && decode_value(each.text, access);
  };
  if (access.key.type != KeyType::kList) return reply.type == '_' || decode(reply);
  return reply.type == '*' && std::ranges::all_of(reply.elements, decode);
}

bool decode_range(const Reply& reply, std::span<Access> accesses) {
  std::size_t next = 0;
  for (Access& access : accesses) {
    if (next + 2 > reply.elements.size() || reply.elements[next].text != access.key.name())
      continue;
    if (!decode_access(reply.elements[next + 1], access)) return false;
    next += 2;
  }
  return reply.type == '*' && next == reply.elements.size();
}

bool decode_entities(std::string_view results, std::span<Access> accesses) {
  for (Access& access : accesses) {
    const std::string_view result = results.substr(0, results.find(' '));
    const bool is_valid = access.is_write ? decode_length(leading_number(result), access)
                                          : result.empty() || decode_value(result, access);
    if (!is_valid || result.size() == results.size()) return false;
    results.remove_prefix(result.size() + 1);
  }
  return results.empty();
}

bool decode_results(const std::vector<Reply>& replies, Transaction& transaction) {
  const Reply& last = replies.back();
  std::span<Access> accesses = transaction.accesses;
  if (transaction.form == Form::kCommand) {
    if (accesses[0].key.type == KeyType::kEntity) return decode_entities(last.text, accesses);
    if (accesses.size() == 1 || transaction.writes()) return decode_access(last, accesses[0]);
    if (accesses[0].key.type == KeyType::kTree) return decode_range(last, accesses);
  }
  if (transaction.form == Form::kWatch) {
    if (!decode_access(replies[1], accesses[0])) return false;
    accesses = accesses.subspan(1);
  }
  return std::ranges::equal(last.elements, accesses, decode_access);
}

Outcome outcome_of_error(std::string_view error, bool is_pipelined_read) {
  if (error.starts_with("ERR outcome unknown")) return Outcome::kUnknown;
  if (proxy::is_temporary_refusal(error) || error.starts_with("TRYAGAIN"))
    return Outcome::kNotExecuted;
  if (is_pipelined_read && error.starts_with("ERR this read was not answered in time")) {
    return Outcome::kNotExecuted;
  }
  return error.starts_with("ERR executed") ? Outcome::kReplyLost : Outcome::kUnexpected;
}

/// Whether the cluster has to refuse the transaction while its tags are in different groups.
bool needs_one_group(const Transaction& transaction) {
  const std::vector<Access>& accesses = transaction.accesses;
  const bool has_entities = accesses[0].key.type == KeyType::kEntity;
  const auto reads_range = [](const Access& each) {
    return !each.is_write && each.key.type == KeyType::kList;
  };
  const bool is_unbounded =
      transaction.form == Form::kMulti && std::ranges::any_of(accesses, reads_range);
  std::set<std::uint32_t> tags;
  for (const Access& each : accesses) {
    if (has_entities || (is_unbounded && each.is_write)) tags.insert(each.key.tag);
  }
  return tags.size() > 1;
}

}  // namespace

std::string value_of(const Key& key, TransactionId writer) {
  std::string element = std::to_string(writer) + ";";
  element.insert(0, kElementBytes - element.size(), '0');
  if (key.type != KeyType::kLarge) return element;
  bench::Random random(writer);
  const std::uint64_t least = std::uint64_t{64} << random.below(8);  // Values reach 176 KiB.
  std::string value;
  for (std::uint64_t left = least + random.below(least); left > 0; --left) value += element;
  return value;
}

bool decode_value(std::string_view value, Access& access) {
  do {
    const auto part = is_concatenated(access.key) ? value.substr(0, kElementBytes) : value;
    access.seen.push_back(leading_number(part));
    if (part != value_of(access.key, access.seen.back())) return false;
    value.remove_prefix(part.size());
  } while (!value.empty());
  return true;
}

bool decode_length(std::uint64_t length, Access& access) {
  const std::size_t unit = is_concatenated(access.key) ? kElementBytes : 1;
  access.length = static_cast<std::uint32_t>(length / unit);
  return length != 0 && length % unit == 0;
}

std::int64_t Reply::integer() const {
  std::int64_t number = 0;
  std::from_chars(text.data(), text.data() + text.size(), number);
  return number;
}

std::optional<Reply> take_reply(std::string_view& input) {
  const auto item = statemachine::kv::redis::take_resp_item(input);
  if (!item) return std::nullopt;
  Reply reply{item->type, item->text};
  while (reply.elements.size() < item->elements) {
    std::optional<Reply> element = take_reply(input);
    if (!element) return std::nullopt;
    reply.elements.push_back(std::move(*element));
  }
  return reply;
}

std::vector<Words> commands_of(const Transaction& transaction) {
  if (transaction.form == Form::kCommand) return {single_command_of(transaction)};
  if (transaction.form == Form::kScript) return {script_of(transaction)};
  std::vector<Words> commands;
  std::span<const Access> queued = transaction.accesses;
  if (transaction.form == Form::kWatch) {
    commands = {{"WATCH", queued[0].key.name()}, command_of(queued[0], transaction.id)};
    queued = queued.subspan(1);
  }
  commands.push_back({"MULTI"});
  for (const Access& access : queued) commands.push_back(command_of(access, transaction.id));
  commands.push_back({"EXEC"});
  return commands;
}

bool is_caused_by_fault(std::string_view error) {
  // EXECABORT follows the error of a queued command.
  return error.starts_with("EXECABORT") || outcome_of_error(error, true) != Outcome::kUnexpected;
}

void decode_replies(const std::vector<Reply>& replies, bool is_followed, Transaction& transaction) {
  const Reply& last = replies.back();
  const bool watches = transaction.form == Form::kWatch;
  Outcome& outcome = transaction.outcome;
  if (const auto error = std::ranges::find(replies, '-', &Reply::type); error != replies.end()) {
    transaction.error = error->text;
    const bool is_before_multi = watches && error - replies.begin() < 2;
    outcome =
        outcome_of_error(error->text, is_before_multi || (is_followed && !transaction.writes()));
    if (is_before_multi && outcome != Outcome::kUnexpected) outcome = Outcome::kUnknown;
    // The lost reply may have said that the watched key had changed.
    if (watches && outcome == Outcome::kReplyLost) outcome = Outcome::kUnknown;
    if (error->text.starts_with("CROSSSLOT") && needs_one_group(transaction)) {
      outcome = Outcome::kNotExecuted;
    }
  } else if (watches && last.type == '_') {
    outcome = Outcome::kNotExecuted;
  } else if (decode_results(replies, transaction)) {
    outcome = Outcome::kAnswered;
  } else {
    constexpr std::size_t kShownBytes = 100;
    outcome = Outcome::kUnexpected;
    transaction.error = last.type + std::string(last.text.substr(0, kShownBytes));
    for (const Reply& element : last.elements) {
      transaction.error.append(" ").append(element.text.substr(0, kShownBytes));
    }
  }
}

}  // namespace annulus::chaos
