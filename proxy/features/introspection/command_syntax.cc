#include "proxy/features/introspection/command_syntax.h"

#include <array>
#include <map>
#include <span>

#include "dataplane/result.h"
#include "services/redis/acl/permissions.h"

namespace annulus::proxy {
namespace {

struct TextOfNames {
  std::string_view names;  // separated by spaces
  std::string_view text;
};

constexpr auto kSyntaxes = std::to_array<TextOfNames>({
    // Strings and bits
    {"get getdel incr decr strlen", "key"},
    {"setnx getset append", "key value"},
    {"set",
     "key value [NX|XX|IFEQ expected] [GET] [EX seconds|PX milliseconds|EXAT unix-seconds|PXAT "
     "unix-milliseconds|KEEPTTL]"},
    {"setex", "key seconds value"},
    {"psetex", "key milliseconds value"},
    {"getex", "key [EX seconds|PX milliseconds|EXAT unix-seconds|PXAT unix-milliseconds|PERSIST]"},
    {"delifeq", "key expected"},
    {"mset msetnx", "(key value)..."},
    {"msetex",
     "numkeys (key value)... [NX|XX] [EX seconds|PX milliseconds|EXAT unix-seconds|PXAT "
     "unix-milliseconds|KEEPTTL]"},
    {"incrby decrby", "key amount"},
    {"incrbyfloat", "key number"},
    {"setrange", "key offset value"},
    {"getrange substr", "key first last"},
    {"lcs", "key other-key [LEN] [IDX] [MINMATCHLEN length] [WITHMATCHLEN]"},
    {"setbit", "key offset bit"},
    {"getbit", "key offset"},
    {"bitcount", "key [first last [BYTE|BIT]]"},
    {"bitpos", "key bit [first [last [BYTE|BIT]]]"},
    {"bitop", "(AND|OR|XOR|NOT) destination key..."},
    {"bitfield",
     "key [GET (format position)|SET (format position integer)|INCRBY (format position "
     "amount)|OVERFLOW (WRAP|SAT|FAIL)]..."},
    {"bitfield_ro", "key [GET (format position)]..."},
    // Keys and databases
    {"type dump persist ttl pttl expiretime pexpiretime", "key"},
    {"object|encoding object|refcount object|idletime object|freq", "key"},
    {"mget del unlink exists touch watch", "key..."},
    {"expire", "key seconds [NX|XX|GT|LT]"},
    {"pexpire", "key milliseconds [NX|XX|GT|LT]"},
    {"expireat", "key unix-seconds [NX|XX|GT|LT]"},
    {"pexpireat", "key unix-milliseconds [NX|XX|GT|LT]"},
    {"rename renamenx", "source destination"},
    {"copy", "source destination [DB database] [REPLACE]"},
    {"move", "key database"},
    {"memory|usage", "key [SAMPLES count]"},
    {"restore restore-asking",
     "key milliseconds payload [REPLACE] [ABSTTL] [IDLETIME seconds] [FREQ count]"},
    {"dump.piece", "key position"},
    {"dump.next", "token [chunk]"},
    {"dump.end", "token"},
    {"restore.piece", "key payload"},
    {"import.fence", "(key value)..."},
    {"sort",
     "key [BY sort-pattern] [LIMIT (offset count)] [GET pattern]... [ASC|DESC] [ALPHA] [STORE "
     "destination]"},
    {"sort_ro", "key [BY sort-pattern] [LIMIT (offset count)] [GET pattern]... [ASC|DESC] [ALPHA]"},
    {"scan", "cursor [MATCH pattern] [COUNT count] [TYPE type]"},
    {"keys", "pattern"},
    {"flushall flushdb script|flush function|flush", "[ASYNC|SYNC]"},
    {"select", "database"},
    {"swapdb", "database other-database"},
    // Hashes
    {"hlen hkeys hvals hgetall", "key"},
    {"hget hstrlen hexists", "key field"},
    {"hmget hdel", "key field..."},
    {"hset hmset", "key (field value)..."},
    {"hsetnx", "key field value"},
    {"hincrby", "key field amount"},
    {"hincrbyfloat", "key field number"},
    {"hrandfield", "key [count [WITHVALUES]]"},
    {"hscan", "key cursor [MATCH pattern] [COUNT count] [NOVALUES]"},
    {"hexpire", "key seconds [NX|XX|GT|LT] FIELDS (count field...)"},
    {"hpexpire", "key milliseconds [NX|XX|GT|LT] FIELDS (count field...)"},
    {"hexpireat", "key unix-seconds [NX|XX|GT|LT] FIELDS (count field...)"},
    {"hpexpireat", "key unix-milliseconds [NX|XX|GT|LT] FIELDS (count field...)"},
    {"httl hpttl hexpiretime hpexpiretime hpersist hgetdel", "key FIELDS (count field...)"},
    {"hgetex",
     "key [EX seconds|PX milliseconds|EXAT unix-seconds|PXAT unix-milliseconds|PERSIST] FIELDS "
     "(count field...)"},
    {"hsetex",
     "key [NX|XX] [FNX|FXX] [EX seconds|PX milliseconds|EXAT unix-seconds|PXAT "
     "unix-milliseconds|KEEPTTL] FIELDS (count (field value)...)"},
    // Lists, sets and HyperLogLogs
    {"llen scard smembers", "key"},
    {"lpush rpush lpushx rpushx", "key element..."},
    {"lpop rpop spop srandmember zpopmin zpopmax", "key [count]"},
    {"blpop brpop bzpopmin bzpopmax", "key... timeout"},
    {"lmpop", "numkeys key... (LEFT|RIGHT) [COUNT count]"},
    {"blmpop", "timeout numkeys key... (LEFT|RIGHT) [COUNT count]"},
    {"lmove", "source destination (LEFT|RIGHT) (LEFT|RIGHT)"},
    {"blmove", "source destination (LEFT|RIGHT) (LEFT|RIGHT) timeout"},
    {"rpoplpush", "source destination"},
    {"brpoplpush", "source destination timeout"},
    {"lindex", "key index"},
    {"lset", "key index element"},
    {"linsert", "key (BEFORE|AFTER) neighbour element"},
    {"lrange ltrim zremrangebyrank", "key first last"},
    {"lrem", "key count element"},
    {"lpos", "key element [RANK rank] [COUNT count] [MAXLEN length]"},
    {"sadd srem smismember zrem zmscore", "key member..."},
    {"sismember zscore", "key member"},
    {"smove", "source destination member"},
    {"sscan", "key cursor [MATCH pattern] [COUNT count]"},
    {"sinter sunion sdiff pfcount", "key..."},
    {"sinterstore sunionstore sdiffstore", "destination key..."},
    {"sintercard zintercard", "numkeys key... [LIMIT count]"},
    {"pfadd", "key [element]..."},
    {"pfmerge", "destination [source]..."},
    // Sorted sets and geo indexes
    {"zcard", "key"},
    {"zadd", "key [NX|XX] [GT|LT] [CH] [INCR] (score member)..."},
    {"zincrby", "key number member"},
    {"zrank zrevrank", "key member [WITHSCORE]"},
    {"zrandmember", "key [count [WITHSCORES]]"},
    {"zscan", "key cursor [MATCH pattern] [COUNT count] [NOSCORES]"},
    {"zmpop", "numkeys key... (MIN|MAX) [COUNT count]"},
    {"bzmpop", "timeout numkeys key... (MIN|MAX) [COUNT count]"},
    {"zunion zinter", "numkeys key... [WEIGHTS number...] [AGGREGATE (SUM|MIN|MAX)] [WITHSCORES]"},
    {"zunionstore zinterstore",
     "destination numkeys key... [WEIGHTS number...] [AGGREGATE (SUM|MIN|MAX)]"},
    {"zdiff", "numkeys key... [WITHSCORES]"},
    {"zdiffstore", "destination numkeys key..."},
    {"zrange", "key from to [BYSCORE|BYLEX] [REV] [LIMIT (offset count)] [WITHSCORES]"},
    {"zrangestore", "destination source from to [BYSCORE|BYLEX] [REV] [LIMIT (offset count)]"},
    {"zrevrange", "key first last [WITHSCORES]"},
    {"zrangebyscore", "key lowest highest [WITHSCORES] [LIMIT (offset count)]"},
    {"zrevrangebyscore", "key highest lowest [WITHSCORES] [LIMIT (offset count)]"},
    {"zrangebylex", "key lowest highest [LIMIT (offset count)]"},
    {"zrevrangebylex", "key highest lowest [LIMIT (offset count)]"},
    {"zcount zlexcount zremrangebyscore zremrangebylex", "key lowest highest"},
    {"geoadd", "key [NX|XX] [CH] (longitude latitude member)..."},
    {"geopos geohash", "key [member]..."},
    {"geodist", "key member other-member [M|KM|FT|MI]"},
    {"geosearch",
     "key (FROMMEMBER member|FROMLONLAT (longitude latitude)) (BYRADIUS radius|BYBOX (width "
     "height)) (M|KM|FT|MI) [ASC|DESC] [COUNT count [ANY]] [WITHCOORD] [WITHDIST] [WITHHASH]"},
    {"geosearchstore",
     "destination source (FROMMEMBER member|FROMLONLAT (longitude latitude)) (BYRADIUS "
     "radius|BYBOX (width height)) (M|KM|FT|MI) [ASC|DESC] [COUNT count [ANY]] [STOREDIST]"},
    {"georadius",
     "key longitude latitude radius (M|KM|FT|MI) [ASC|DESC] [COUNT count [ANY]] [WITHCOORD] "
     "[WITHDIST] [WITHHASH] [STORE destination|STOREDIST other-key]"},
    {"georadius_ro",
     "key longitude latitude radius (M|KM|FT|MI) [ASC|DESC] [COUNT count [ANY]] [WITHCOORD] "
     "[WITHDIST] [WITHHASH]"},
    {"georadiusbymember",
     "key member radius (M|KM|FT|MI) [ASC|DESC] [COUNT count [ANY]] [WITHCOORD] [WITHDIST] "
     "[WITHHASH] [STORE destination|STOREDIST other-key]"},
    {"georadiusbymember_ro",
     "key member radius (M|KM|FT|MI) [ASC|DESC] [COUNT count [ANY]] [WITHCOORD] [WITHDIST] "
     "[WITHHASH]"},
    // Streams
    {"xlen xinfo|groups", "key"},
    {"xadd", "key [NOMKSTREAM] [(MAXLEN|MINID) [=|~] bound [LIMIT count]] (*|id) (field value)..."},
    {"xtrim", "key (MAXLEN|MINID) [=|~] bound [LIMIT count]"},
    {"xrange", "key lowest highest [COUNT count]"},
    {"xrevrange", "key highest lowest [COUNT count]"},
    {"xdel", "key id..."},
    {"xsetid", "key id [ENTRIESADDED count] [MAXDELETEDID deleted-id]"},
    {"xread", "[COUNT count] [BLOCK milliseconds] STREAMS (key... id...)"},
    {"xreadgroup",
     "GROUP (group consumer) [COUNT count] [BLOCK milliseconds] [NOACK] STREAMS (key... id...)"},
    {"xack", "key group id..."},
    {"xpending", "key group [[IDLE milliseconds] lowest highest count [consumer]]"},
    {"xclaim",
     "key group consumer least-idle-ms id... [IDLE milliseconds] [TIME unix-milliseconds] "
     "[RETRYCOUNT count] [FORCE] [JUSTID] [LASTID last-id]"},
    {"xautoclaim", "key group consumer least-idle-ms from [COUNT count] [JUSTID]"},
    {"xgroup|create", "key group (id|$) [MKSTREAM] [ENTRIESREAD count]"},
    {"xgroup|setid", "key group (id|$) [ENTRIESREAD count]"},
    {"xgroup|destroy xinfo|consumers", "key group"},
    {"xgroup|createconsumer xgroup|delconsumer", "key group consumer"},
    {"xinfo|stream", "key [FULL [COUNT count]]"},
    // The B-tree
    {"bt.insert", "integer value"},
    {"bt.delete", "integer"},
    {"bt.range", "lowest highest [LIMIT count]"},
    {"bt.count", "lowest highest"},
    // A program's own services
    {"service.call service.read", "service word..."},
    {"service.events", "service entity cursor [COUNT count] [BLOCK milliseconds]"},
    // Scripts and functions
    {"eval eval_ro eval_keys eval_keys_ro", "script numkeys [key]... [argument]..."},
    {"evalsha evalsha_ro", "digest numkeys [key]... [argument]..."},
    {"fcall fcall_ro", "function numkeys [key]... [argument]..."},
    {"script|load", "script"},
    {"script|exists", "digest..."},
    {"script|debug", "NO"},
    {"script|budget", "[INSTRUCTIONS count] [MEMORY bytes]"},
    {"function|load", "[REPLACE] code"},
    {"function|delete", "library"},
    {"function|list", "[LIBRARYNAME pattern] [WITHCODE]"},
    {"function|restore", "payload [FLUSH|APPEND|REPLACE]"},
    // Pub/sub
    {"publish spublish", "channel message"},
    {"subscribe ssubscribe", "channel..."},
    {"psubscribe", "pattern..."},
    {"unsubscribe sunsubscribe pubsub|numsub pubsub|shardnumsub", "[channel]..."},
    {"punsubscribe", "[pattern]..."},
    {"pubsub|channels pubsub|shardchannels", "[pattern]"},
    // Connections
    {"ping", "[message]"},
    {"echo", "message"},
    {"hello", "[version [AUTH (user password)] [SETNAME name]]"},
    {"auth", "[user] password"},
    {"wait", "replicas milliseconds"},
    {"waitaof", "local-disks replicas milliseconds"},
    {"client|setname", "name"},
    {"client|setinfo", "(LIB-NAME name|LIB-VER release)"},
    {"client|list", "[TYPE (NORMAL|PUBSUB|MASTER|REPLICA)|ID client-id...]"},
    {"client|kill",
     "(address|(ID client-id|TYPE (NORMAL|PUBSUB|MASTER|REPLICA)|USER user|ADDR address|LADDR "
     "local-address|SKIPME (YES|NO)|MAXAGE seconds)...)"},
    {"client|no-evict client|no-touch", "(ON|OFF)"},
    {"client|reply", "(ON|OFF|SKIP)"},
    {"client|unblock", "client-id [TIMEOUT|ERROR]"},
    {"client|pause", "milliseconds [WRITE|ALL]"},
    {"client|tracking",
     "(ON|OFF) [REDIRECT client-id] [PREFIX prefix]... [BCAST] [OPTIN] [OPTOUT] [NOLOOP]"},
    {"client|caching", "(YES|NO)"},
    // Administration
    {"info", "[section]..."},
    {"command|docs command|info latency|histogram", "[command]..."},
    {"command|getkeys command|getkeysandflags", "command [argument]..."},
    {"command|list", "[FILTERBY (MODULE name|ACLCAT category|PATTERN pattern)]"},
    {"config|get", "pattern..."},
    {"config|set", "(parameter value)..."},
    {"slowlog|get", "[count]"},
    {"latency|history latency|graph", "event"},
    {"latency|reset", "[event]..."},
    {"cluster", "subcommand [argument]..."},
    {"acl|cat", "[category]"},
    {"acl|deluser", "user..."},
    {"acl|dryrun", "user command [argument]..."},
    {"acl|genpass", "[bits]"},
    {"acl|getuser", "user"},
    {"acl|log", "[count|RESET]"},
    {"acl|setuser", "user [rule]..."},
});

/// Any other value is a string.
constexpr auto kValueTypes = std::to_array<TextOfNames>({
    {"key other-key source destination", "key"},
    {"amount bit bits bytes client-id count cursor database first index integer last least-idle-ms "
     "length local-disks milliseconds numkeys offset other-database rank replicas seconds version",
     "integer"},
    {"height latitude longitude number radius score timeout width", "double"},
    {"unix-seconds unix-milliseconds", "unix-time"},
    {"pattern sort-pattern", "pattern"},
});

std::map<std::string_view, std::string_view> index_by_name(std::span<const TextOfNames> rows) {
  std::map<std::string_view, std::string_view> texts;
  for (TextOfNames row : rows) {
    while (!row.names.empty()) {
      CHECK(texts.emplace(redis::acl::take_field(row.names, ' '), row.text).second);
    }
  }
  return texts;
}

}  // namespace

std::string_view syntax_of(const CommandInfo& command) {
  static const auto kByName = index_by_name(kSyntaxes);
  const auto found = kByName.find(command.name);
  return found == kByName.end() ? std::string_view() : found->second;
}

std::string_view type_of_value(std::string_view name) {
  static const auto kByName = index_by_name(kValueTypes);
  const auto found = kByName.find(name);
  return found == kByName.end() ? "string" : found->second;
}

}  // namespace annulus::proxy
