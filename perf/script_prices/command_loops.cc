// Loops over every command of the table that a script may call.
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <cstdio>
#include <map>
#include <sstream>

#include "perf/script_prices/price_check.h"
#include "services/redis/command_table.h"

namespace annulus::bench {
namespace {

namespace redis = statemachine::kv::redis;

/// A command gets every list of its group that fits its arity, for each type of key of that group.
/// $K and $L are keys, $M is an element of both, $V is a new one, $N is their number of elements,
/// $B the length of a string, $P a pattern that is slow to match, and $D what DUMP gives for $K.
/// A word that begins with '*' is repeated, in which a comma separates words and # is a number.
/// $R is the number of repetitions.
struct Group {
  const char* types;
  const char* argument_lists;
};
const std::map<std::string_view, Group>& command_groups() {
  static const std::map<std::string_view, Group> kGroups = {
      {"string",
       {"string number",
        "$K|$K $V|$K 1|$K 1.5|$K 0 -1|$K 99 $V|$K $B x|$K $V GET|"
        "$K EX 99|$K $L|$K $L IDX|*$K|*k#,v|$K $V IFEQ $V|2 $K $V $L $V XX EX 99"}},
      {"bitmap",
       {"string",
        "$K|$K 1|$K 0|$K 7 1|$K 0 -1 BIT|NOT d $K|XOR d $K $L|$K GET u8 0|"
        "$K INCRBY i33 9 1|$K *GET,u8,#|$K *SET,u8,#,1"}},
      {"hash",
       {"hash timed-hash",
        "$K|$K $M|$K $M $V|$K n 1|$K $M 1.5|$K $N|$K -$N WITHVALUES|$K *f#,v|"
        "$K *$M|$K 0 MATCH $P COUNT $N|$K FIELDS 1 $M|$K FIELDS $R *$M|"
        "$K 9999999999999 FIELDS $R *$M|$K EX 99 FIELDS $R *$M|$K EX 99 FIELDS $R *f#,v"}},
      {"list",
       {"list",
        "$K|$K $V|$K 1|$K $N|$K 0 -1|$K 1 0|$K 0 $V|$K 0 $M|$K $L|$K $L 0|$K *v#|"
        "$K BEFORE $V $V|$K $L LEFT RIGHT|$K $K LEFT RIGHT 0|1 $K LEFT COUNT $N|"
        "0 1 $K LEFT COUNT $N"}},
      {"set",
       {"set",
        "$K|$K $M|$K $V|$K $N|$K -$N|$K $L|d $K $L|$K $L $M|2 $K $L|$K *m#|$K *$M|"
        "$K $K $K $K $K $K $K $K $K|*k#|$K 0 MATCH $P COUNT $N"}},
      {"sorted-set",
       {"zset",
        "$K|$K $M|$K 1 $V|$K 1e-308 $M|$K $N|$K -$N WITHSCORES|$K 0 -1|"
        "$K 0 -1 WITHSCORES|$K -inf +inf|$K +inf -inf|$K - +|$K + -|$K *$M|"
        "d $K 0 -1|2 $K $L WITHSCORES|2 $K $L|d 2 $K $L|$K *1.#e-300,m#|"
        "1 $K MIN COUNT $N|0 1 $K MAX|$K 0 MATCH $P COUNT $N"}},
      {"geo",
       {"geo",
        "$K 1.5 2.5 $V|$K *1.#,2.#,m#|$K $M $M|$K *$M|$K 1 1 9999 km ASC WITHCOORD|"
        "$K 1 1 1 m|$K $M 9999 km WITHDIST|$K FROMMEMBER $M BYBOX 9999 9999 km|"
        "d $K FROMLONLAT 1 1 BYRADIUS 9999 km"}},
      {"hyperloglog", {"hyperloglog string", "$K|$K $V|$K $L|$K *m#|*$K"}},
      {"stream",
       {"stream",
        "$K|$K * f $V|$K * *f#,v|$K MAXLEN 1|$K - +|$K + -|$K *#-1|$K 9999999|"
        "$K g|$K g *#-1|$K g c|$K g - + $N|$K g IDLE 999999 - + $N|$K h 0|"
        "$K g 0|$K g d 0 *#-1|$K g d 0 0 COUNT $N|$K FULL COUNT 0|STREAMS $K 0|"
        "GROUP g c STREAMS $K 0|GROUP new c STREAMS $K >|"}},
      {"generic",
       {"string hash timed-hash list zset stream",
        "|$K|$K $L|$K d REPLACE|$K 1|$K 99999999999999|*$K|$P|0 MATCH $P COUNT $N|0|"
        "d 0 $D REPLACE|$K $D|$K ALPHA|$K BY k* GET k* GET # ALPHA STORE d|1 1|0 0 0"}},
      {"server", {"hash", "|$K|0 1|$K SAMPLES 0|d 0 $D REPLACE"}},
      {"connection", {"number", "|$V|0"}},
      {"pubsub", {"number", "|$P|c $V|*c#"}},
      {"transactions", {"number", ""}},
  };
  return kGroups;
}

Words split(const std::string& text, char separator) {
  Words words;
  std::istringstream stream(text + separator);
  for (std::string word; std::getline(stream, word, separator);) words.push_back(word);
  return words;
}

std::string replaced(std::string text, std::string_view from, const std::string& to) {
  for (std::size_t at = 0; (at = text.find(from, at)) != std::string::npos; at += to.size()) {
    text.replace(at, from.size(), to);
  }
  return text;
}

/// A store with two keys of each type, and many small keys.
class Fixture {
 public:
  struct Size {
    const char* name;
    std::uint64_t elements;
    std::uint64_t element_bytes;
    std::uint64_t string_bytes;
  };

  explicit Fixture(const Size& size) : size_(size) {
    for (const char* suffix : {"", "2"}) fill(suffix);
    for (std::uint64_t i = 0; i < size.elements; ++i) {
      store_.run({"SET", "k" + element(i).substr(0, 1'000), "1"});
    }
  }

  LocalStore& store() { return store_; }
  const char* name() const { return size_.name; }

  Words expand(const std::string& list, const std::string& type) {
    // Repeating a long word would exceed the limit on a command.
    const std::uint64_t repeats = std::min<std::uint64_t>(size_.elements, 1'000);
    Words words;
    for (const std::string& word : list.empty() ? Words{} : split(list, ' ')) {
      if (word.size() < 2 || word[0] != '*') {
        words.push_back(word == "$R" ? std::to_string(repeats) : value_of(word, type));
        continue;
      }
      for (std::uint64_t i = 1; i <= repeats; ++i) {
        for (const std::string& part : split(word.substr(1), ',')) {
          words.push_back(value_of(replaced(part, "#", std::to_string(i)), type));
        }
      }
    }
    return words;
  }

 private:
  /// Long elements differ only at their ends, which makes them slow to compare.
  std::string element(std::uint64_t number) const {
    return std::string(size_.element_bytes, 'a') + std::to_string(number * 7'919 % 1'000'003);
  }

  void fill(const std::string& suffix) {
    store_.run({"SET", "string" + suffix, std::string(size_.string_bytes, '\0')});
    store_.run({"SET", "number" + suffix, "1"});
    for (std::uint64_t i = 1; i <= size_.elements; ++i) {
      const std::string name = element(i);
      const std::string number = std::to_string(i);
      store_.run({"HSET", "hash" + suffix, name, name});
      store_.run({"HSETEX", "timed-hash" + suffix, "EX", "99" + number, "FIELDS", "1", name, name});
      store_.run({"RPUSH", "list" + suffix, name});
      store_.run({"SADD", "set" + suffix, name});
      store_.run({"ZADD", "zset" + suffix, number + ".1e-300", name});
      store_.run({"GEOADD", "geo" + suffix, "1." + number, "2." + number, name});
      store_.run({"PFADD", "hyperloglog" + suffix, name});
      store_.run({"XADD", "stream" + suffix, number + "-1", "field", name});
    }
    for (const char* group : {"g", "new"}) {
      store_.run({"XGROUP", "CREATE", "stream" + suffix, group, "0"});
    }
    store_.run({"XREADGROUP", "GROUP", "g", "c", "STREAMS", "stream" + suffix, ">"});
  }

  std::string value_of(const std::string& word, const std::string& type) {
    if (word == "$K") return type;
    if (word == "$L") return type + "2";
    if (word == "$M") return element(size_.elements);
    if (word == "$V") return element(0);
    if (word == "$B") return std::to_string(size_.string_bytes - 1);
    if (word == "$P") return "*[" + std::string(20, 'z') + "a]aaaab";
    if (word != "$D") return replaced(word, "$N", std::to_string(size_.elements));
    const std::string reply = store_.run({"DUMP", type});
    const std::size_t first = reply.find('\n') + 1;
    return reply.substr(first, reply.size() - first - 2);
  }

  Size size_;
  LocalStore store_{statemachine::kLongReplyBytesMax};
};

struct CommandResult {
  Cost cost;
  bool is_accepted = false;
};

/// It runs in a copy of the process, so that the next command finds the keys unchanged.
CommandResult measure_command(const PriceCheck& check, LocalStore& store, const std::string& digest,
                              const Words& words) {
  std::array<int, 2> pipe_ends{};
  CHECK(pipe(pipe_ends.data()) == 0);
  CommandResult result;
  const pid_t child = fork();
  if (child == 0) {
    const Run run = check.measure(store, digest, check.run(store, digest, 0, words).cost, words);
    result = {run.cost, run.reply.starts_with(':')};
    _exit(write(pipe_ends[1], &result, sizeof(result)) == sizeof(result) ? 0 : 1);
  }
  close(pipe_ends[1]);
  CHECK(read(pipe_ends[0], &result, sizeof(result)) == sizeof(result));
  close(pipe_ends[0]);
  CHECK(waitpid(child, nullptr, 0) == child);
  return result;
}

/// Returns those of the lists that the command has accepted with some type of key.
Words check_command(PriceCheck& check, Fixture& fixture, const std::string& digest,
                    const redis::CommandInfo& command, const Words& lists) {
  const std::string prefix = replaced(std::string(command.name), "|", " ");
  const Words types = split(command_groups().at(command.group).types, ' ');
  Words accepted;
  for (const std::string& list : lists) {
    const bool names_key =
        list.find("$K") != std::string::npos || list.find("$D") != std::string::npos;
    bool is_accepted = false;
    for (const std::string& type : std::span(types).first(names_key ? types.size() : 1)) {
      Words words = split(prefix, ' ');
      for (std::string& word : fixture.expand(list, type)) words.push_back(std::move(word));
      if (!command.accepts(words.size())) continue;
      const CommandResult result = measure_command(check, fixture.store(), digest, words);
      check.add(prefix + " " + list + " (" + fixture.name() + " " + type + ")", result.cost);
      is_accepted |= result.is_accepted;
    }
    if (is_accepted) accepted.push_back(list);
  }
  return accepted;
}

}  // namespace

bool check_command_loops(PriceCheck& check, const Scale& scale) {
  std::vector<std::pair<const redis::CommandInfo*, Words>> commands;
  for (const redis::CommandInfo* command : redis::all_commands()) {
    if (command->runs_on_replicas() && !command->has(redis::kNotInScripts) &&
        check.wants(std::string(command->name))) {
      CHECK(command_groups().contains(command->group) && "add the group to command_groups()");
      commands.emplace_back(command,
                            split(command_groups().at(command->group).argument_lists, '|'));
    }
  }
  const std::array<Fixture::Size, 3> sizes = {{{"small", 3, 4, 8},
                                               {"many", scale.elements, 8, 1'000},
                                               {"long", 3, scale.bytes / 4, scale.bytes}}};
  for (const Fixture::Size& size : std::span(sizes).first(commands.empty() ? 0 : sizes.size())) {
    Fixture fixture(size);
    const std::string digest = PriceCheck::load(
        fixture.store(), "local call, unpack, words, last = redis.pcall, unpack, ARGV, KEYS[1] + 0",
        "result = call(unpack(words)) if i == last then "
        "return (type(result) ~= 'table' or not result.err) and 1 end");
    for (auto& [command, lists] : commands) {
      Words accepted = check_command(check, fixture, digest, *command, lists);
      // The large keys get only the arguments that have made sense for the small ones.
      if (&size == sizes.data()) lists = std::move(accepted);
    }
  }
  std::erase_if(commands, [](const auto& entry) { return !entry.second.empty(); });
  for (const auto& entry : commands) {
    std::printf("%s has accepted no arguments; add some to its group in command_loops.cc\n",
                std::string(entry.first->name).c_str());
  }
  return commands.empty();
}

}  // namespace annulus::bench
