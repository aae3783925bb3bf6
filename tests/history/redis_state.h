// What the model of Redis keeps, in standard containers, and what its commands work with. The
// commands are in the other redis_*.cc files, and RedisModel calls them.
#pragma once

#include <cstdint>
#include <deque>
#include <map>
#include <set>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <variant>
#include <vector>

#include "tests/history/event_model.h"

namespace annulus::history::redis {

/// A command's name, in lower case, and its arguments.
using Words = std::vector<std::string>;

using List = std::deque<std::string>;
using Hash = std::map<std::string, std::string>;
/// By member. All scores are integers.
using SortedSet = std::map<std::string, std::int64_t>;

struct Set {
  std::size_t size() const { return members.size() - popped_unseen; }
  bool empty() const { return size() == 0; }

  std::set<std::string> members;
  /// SPOP has taken this many of the members, and no client has learned which. Only SPOP, SCARD
  /// and SADD of a new member are defined for such a set.
  std::size_t popped_unseen = 0;
};

struct Stream {
  using Id = std::pair<std::uint64_t, std::uint64_t>;
  struct Group {
    Id last_delivered;
    std::map<Id, std::string> pending;  // the consumer of each entry
  };
  /// Unlike the other types, a stream stays when its last entry is removed.
  bool empty() const { return !exists; }

  bool exists = false;
  Id last;
  std::map<Id, Words> entries;
  std::map<std::string, Group> groups;
};

struct Entry {
  std::variant<std::string, List, Set, Hash, SortedSet, Stream> value;
  std::uint64_t expiry = 0;                                // 0: never
  std::map<std::string, std::uint64_t> field_expiry = {};  // of those fields that have one
};
using Keys = std::map<std::string, Entry>;

inline const std::string kOk = "+OK\r\n";
inline const std::string kNull = "$-1\r\n";
inline const std::string kNullArray = "*-1\r\n";
inline const std::string kNoSuchKey = "-ERR no such key\r\n";
inline const std::string kWrongType =
    "-WRONGTYPE Operation against a key holding the wrong kind of value\r\n";

template <typename Number>
std::string integer(Number value) {
  return ":" + std::to_string(value) + "\r\n";
}
inline std::string bulk(const std::string& text) {
  return "$" + std::to_string(text.size()) + "\r\n" + text + "\r\n";
}
/// The parts are in RESP already.
inline std::string array(const Words& parts) {
  std::string reply = "*" + std::to_string(parts.size()) + "\r\n";
  for (const std::string& part : parts) reply += part;
  return reply;
}

/// One execution of a well-formed command.
struct Call {
  const std::string& operator[](std::size_t index) const { return words[index]; }
  std::size_t size() const { return words.size(); }
  std::int64_t number(std::size_t index) const { return std::stoll(words[index]); }

  /// Returns null if the key in an argument has another type. An absent key becomes an empty
  /// collection, which RedisModel removes if it is still empty after the command.
  template <typename Type>
  Type* open(std::size_t index) {
    return std::get_if<Type>(&keys.try_emplace(words[index], Entry{Type{}}).first->second.value);
  }
  /// Raises an event of the key in an argument.
  void notify(const std::string& name, std::size_t index = 1) {
    events.push_back({words[index], name});
  }
  /// For a blocking command that has found nothing. Returns `otherwise` if its sender cannot wait.
  std::string block(const std::string& otherwise) {
    is_blocked = may_block;
    return otherwise;
  }

  Keys& keys;
  Words words;
  std::uint64_t now = 0;
  std::string_view seen = {};  // see Model::apply()
  bool may_block = false;
  bool has_waited = false;
  bool notes_expiry = false;  // A pop's reply begins with the expiry time of its key.
  bool is_blocked = false;
  Events events = {};
};

struct Command {
  std::string_view name;
  bool writes;
  /// Returns the reply in RESP2.
  std::string (*execute)(Call& call);
};

/// Makes a command of a function that works on the collection in argument 1.
template <typename Type, std::string (*kFunction)(Call&, Type&)>
std::string typed(Call& call) {
  Type* const collection = call.open<Type>(1);
  return collection == nullptr ? kWrongType : kFunction(call, *collection);
}

std::span<const Command> collection_commands();
std::span<const Command> field_expiry_commands();
std::span<const Command> stream_commands();

}  // namespace annulus::history::redis
