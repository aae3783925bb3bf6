// The model of Redis's streams and their consumer groups. Each command has the one form that its
// comment shows.
#include <algorithm>

#include "tests/history/redis_state.h"

namespace annulus::history::redis {
namespace {

Stream::Id parse_id(const std::string& text) {
  return {std::stoull(text), std::stoull(text.substr(text.find('-') + 1))};
}

std::string id_reply(const Stream::Id& id) {
  return bulk(std::to_string(id.first) + "-" + std::to_string(id.second));
}

/// An entry that was removed has no fields.
std::string entry_reply(const Stream& stream, const Stream::Id& id) {
  const auto entry = stream.entries.find(id);
  if (entry == stream.entries.end()) return array({id_reply(id), kNullArray});
  Words fields;
  for (const std::string& word : entry->second) fields.push_back(bulk(word));
  return array({id_reply(id), array(fields)});
}

std::string no_such_group(const std::string& key, const std::string& group,
                          const std::string& context = {}) {
  return "-NOGROUP No such key '" + key + "' or consumer group '" + group + "'" + context + "\r\n";
}

/// XADD key * field value...
std::string xadd(Call& call, Stream& stream) {
  stream.exists = true;
  stream.last = std::max<Stream::Id>({call.now, 0}, {stream.last.first, stream.last.second + 1});
  stream.entries[stream.last].assign(call.words.begin() + 3, call.words.end());
  call.notify("xadd");
  return id_reply(stream.last);
}

/// XTRIM key MAXLEN length
std::string xtrim(Call& call, Stream& stream) {
  const std::int64_t excess =
      std::max<std::int64_t>(std::ssize(stream.entries) - call.number(3), 0);
  stream.entries.erase(stream.entries.begin(), std::next(stream.entries.begin(), excess));
  if (excess != 0) call.notify("xtrim");
  return integer(excess);
}

/// XDEL key id
std::string xdel(Call& call, Stream& stream) {
  if (stream.entries.erase(parse_id(call[2])) == 0) return integer(0);
  call.notify("xdel");
  return integer(1);
}

std::string xlen(Call& /*call*/, Stream& stream) { return integer(stream.entries.size()); }

/// XRANGE key id + COUNT count
std::string xrange(Call& call, Stream& stream) {
  Words parts;
  for (auto at = stream.entries.lower_bound(parse_id(call[2]));
       at != stream.entries.end() && std::ssize(parts) < call.number(5); ++at) {
    parts.push_back(entry_reply(stream, at->first));
  }
  return array(parts);
}

/// XGROUP CREATE key group 0 MKSTREAM, or XGROUP DESTROY key group
std::string xgroup(Call& call) {
  Stream* const stream = call.open<Stream>(2);
  if (stream == nullptr) return kWrongType;
  if (call[1] == "create") {
    stream->exists = true;
    const bool is_new = stream->groups.try_emplace(call[3]).second;
    if (is_new) call.notify("xgroup-create", 2);
    return is_new ? kOk : "-BUSYGROUP Consumer Group name already exists\r\n";
  }
  if (stream->groups.contains(call[3])) call.notify("xgroup-destroy", 2);
  if (stream->exists) return integer(stream->groups.erase(call[3]));
  return "-ERR The XGROUP subcommand requires the key to exist. Note that for CREATE you may want "
         "to use the MKSTREAM option to create an empty stream automatically.\r\n";
}

/// XREADGROUP GROUP group consumer COUNT count [BLOCK ms] STREAMS key >|0-0
std::string xreadgroup(Call& call) {
  const std::string& key = call[call.size() - 2];
  Stream* const stream = call.open<Stream>(call.size() - 2);
  if (call.has_waited && (stream == nullptr || !stream->exists)) {
    return "-UNBLOCKED the stream key no longer exists\r\n";
  }
  if (stream == nullptr) return kWrongType;
  if (!stream->groups.contains(call[2])) {
    return call.has_waited
               ? "-NOGROUP the consumer group this client was blocked on no longer exists\r\n"
               : no_such_group(key, call[2], " in XREADGROUP with GROUP option");
  }
  Stream::Group& group = stream->groups[call[2]];
  Words parts;
  const auto has_room = [&] { return std::ssize(parts) < call.number(5); };
  if (call.words.back() != ">") {
    for (const auto& [id, consumer] : group.pending) {
      if (consumer == call[3] && has_room()) parts.push_back(entry_reply(*stream, id));
    }
    return array({array({bulk(key), array(parts)})});
  }
  for (auto at = stream->entries.upper_bound(group.last_delivered);
       at != stream->entries.end() && has_room(); ++at) {
    group.last_delivered = at->first;
    group.pending[at->first] = call[3];
    parts.push_back(entry_reply(*stream, at->first));
  }
  return parts.empty() ? call.block(kNullArray) : array({array({bulk(key), array(parts)})});
}

/// XACK key group id
std::string xack(Call& call, Stream& stream) {
  if (!stream.groups.contains(call[2])) return integer(0);
  return integer(stream.groups[call[2]].pending.erase(parse_id(call[3])));
}

/// XCLAIM key group consumer 0 id
std::string xclaim(Call& call, Stream& stream) {
  if (!stream.groups.contains(call[2])) return no_such_group(call[1], call[2]);
  auto& pending = stream.groups[call[2]].pending;
  const Stream::Id id = parse_id(call[5]);
  if (!stream.entries.contains(id)) pending.erase(id);
  if (!pending.contains(id)) return array({});
  pending[id] = call[3];
  return array({entry_reply(stream, id)});
}

/// XPENDING key group
std::string xpending(Call& call, Stream& stream) {
  if (!stream.groups.contains(call[2])) return no_such_group(call[1], call[2]);
  const auto& pending = stream.groups[call[2]].pending;
  if (pending.empty()) return array({integer(0), kNull, kNull, kNullArray});
  std::map<std::string, std::size_t> counts;
  for (const auto& [id, consumer] : pending) ++counts[consumer];
  Words consumers;
  for (const auto& [consumer, count] : counts) {
    consumers.push_back(array({bulk(consumer), bulk(std::to_string(count))}));
  }
  return array({integer(pending.size()), id_reply(pending.begin()->first),
                id_reply(pending.rbegin()->first), array(consumers)});
}

constexpr Command kStreamCommands[] = {
    {"xadd", true, typed<Stream, xadd>},      {"xtrim", true, typed<Stream, xtrim>},
    {"xdel", true, typed<Stream, xdel>},      {"xgroup", true, xgroup},
    {"xreadgroup", true, xreadgroup},         {"xack", true, typed<Stream, xack>},
    {"xclaim", true, typed<Stream, xclaim>},  {"xlen", false, typed<Stream, xlen>},
    {"xrange", false, typed<Stream, xrange>}, {"xpending", false, typed<Stream, xpending>},
};

}  // namespace

std::span<const Command> stream_commands() { return kStreamCommands; }

}  // namespace annulus::history::redis
