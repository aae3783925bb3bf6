#!/usr/bin/env python3
"""Walks the command table, and shows that no command reaches a key or a channel that its user may
not: by itself, in a transaction or in a script. It also compares the categories, the rights that
each command needs, and the answers of ACL with redis-server.

usage: redis_permissions.py ANNULUS
"""

import shlex
import sys

from families import Draw
from harness.servers import Server, encode, redis_server
from redis_families import all_families
from redis_notifications import DUMPED
from three_proxies import Client

SECRET = "classified"
# These commands take no key, and are governed only by the permission to run them, as in Redis.
WHOLE_DATABASE = {"flushall", "flushdb", "swapdb"}
# These would end the walk, or give its user more rights.
SESSION = {"quit", "reset", "hello", "multi", "select", "client|kill", "client|reply",
           "acl|setuser", "acl|deluser", "config|set", "script|budget"}
FILLERS = ["own", "own", "0", "1", "1", "2", "-1", "left", "store", "by", "get", "streams", "*",
           "-", "+", "0-0", ">", "group", "g", "count", "min", "km", "and", "secret:*",
           "secret:*->f"]
CALL = "return redis.pcall(unpack(ARGV))"
# The families do not make up these commands.
EMPTY_SCRIPT = "da39a3ee5e6b4b0d3255bfef95601890afd80709"
BY_HAND = f"""EVAL '' 1 KEY; EVAL_RO '' 1 KEY; EVALSHA {EMPTY_SCRIPT} 1 KEY; WATCH KEY k2; UNWATCH;
    EVALSHA_RO {EMPTY_SCRIPT} 1 KEY; DUMP KEY; EXPIRE KEY 99; EXPIRETIME KEY; MEMORY USAGE KEY;
    OBJECT IDLETIME KEY; OBJECT REFCOUNT KEY; PEXPIRE KEY 99; PEXPIREAT KEY 99; PSETEX KEY 99 v;
    PTTL KEY; SETEX KEY 99 v; TTL KEY; PUBLISH KEY m; SPUBLISH KEY m"""
CONVERSATION = """
    ACL LIST; ACL GETUSER default; ACL GETUSER nobody; ACL WHOAMI; ACL SETUSER 'a b'
    ACL SETUSER u on >p >q ~a* %R~b %W~c %R~c +@all -get &c (+get ~g*); ACL GETUSER u; ACL LIST
    ACL SETUSER u <q <q; ACL SETUSER u '#a'; ACL SETUSER u +nope; ACL SETUSER u -get|x
    ACL SETUSER u +get|; ACL SETUSER u %X~a; ACL SETUSER u %~a; ACL SETUSER u '~a b'
    ACL SETUSER u +config|get|x; ACL SETUSER u +config|nope; ACL SETUSER u (on)
    ACL SETUSER u ( +get
    ACL SETUSER u ~* ~a; ACL SETUSER u &* &a; ACL SETUSER u +@nope; ACL SETUSER u nonsense; ACL LIST
    ACL SETUSER v +@all -debug -monitor -cluster|reset +select|0; ACL USERS; ACL DELUSER v w
    ACL DELUSER u default; ACL CAT nope; ACL CAT a b; ACL GENPASS 0; ACL GENPASS x; ACL LOG x
    ACL LOG 1 2; ACL DRYRUN w get k; ACL DRYRUN u nope; ACL DRYRUN u get; ACL DRYRUN u get x
    AUTH p; AUTH u wrong; AUTH nobody p; HELLO 2 AUTH u wrong; AUTH u q; ACL WHOAMI
    GET a; GET g; SET b 1; SET c 1; PUBLISH c m; PUBLISH d m; SUBSCRIBE d; PSUBSCRIBE c*
    SORT a BY x*; SORT a GET x*; SORT a BY nosort; MULTI; SET b 1; EXEC
    EVAL "return redis.call('get', 'a')" 0; EVAL "return redis.call('set', 'b', 1)" 0; EVAL '' 1 b
    EVAL "return redis.pcall('publish', 'd', 1)" 0
    EVAL "return {redis.acl_check_cmd('get', 'a'), redis.acl_check_cmd('set', 'a', 1)}" 0
    ACL SETUSER u -exec; MULTI; EXEC; RESET; ACL WHOAMI; ACL DELUSER u"""


def command_table(client):
    """Returns the row of each command and subcommand, by name."""
    return {row[0]: row for outer in client("COMMAND") for row in [outer, *outer[9]]}


def compare_answers(redis, annulus):
    for line in filter(str.strip, CONVERSATION.replace("\n", ";").split(";")):
        wanted, got = (client(*shlex.split(line)) for client in (redis, annulus))
        assert wanted == got, (line, wanted, got)
    # Redis does not log a pattern of SORT, and the descriptions of clients differ.
    wanted, got = ([entry[:10] for entry in client("ACL", "LOG", 99)
                    if entry[3:8:4] != ["key", "a"]]
                   for client in (redis, annulus))
    assert wanted == got and len(got) >= 10, (wanted, got)


def compare_categories(redis, annulus):
    common = command_table(redis).keys() & command_table(annulus).keys()
    for category in redis("ACL", "CAT"):
        wanted, got = (set(client("ACL", "CAT", category)) & common for client in (redis, annulus))
        assert wanted == got, (category, wanted ^ got)


def name_of(words, table):
    name = str(words[0]).lower()
    return name if name not in table or not table[name][9] else f"{name}|{str(words[1]).lower()}"


def valid_commands(redis):
    """Returns up to 40 commands of each name that redis-server has executed without an error."""
    draw, families, table, found = Draw(1), list(all_families().values()), command_table(redis), {}
    groups = [[command.words for command in draw.choice(families).commands(draw)]
              for _ in range(30_000)]
    groups += [[shlex.split(line.replace("KEY", f"k{digit}"))] for digit in range(4)
               for line in ["SET KEY v", *BY_HAND.split(";")]]
    groups += [[[name, f"k{digit}", 0, DUMPED, "REPLACE"]] for digit in range(4)
               for name in ("RESTORE", "RESTORE-ASKING")]
    for group in groups:
        redis.send(b"".join(encode(*words) for words in group))
        for words in group:
            if not redis.reply().startswith(b"-") and len(encode(*words)) < 400:
                found.setdefault(name_of(words, table), []).append(words)
    return {name: commands[:40] for name, commands in found.items()}


def compare_rights(redis, annulus, commands):
    """The families' keys end with a digit, which decides the rights for them."""
    for client in (redis, annulus):
        client.ok("ACL", "SETUSER", "mixed", "+@all", "%R~*0", "%W~*1", "~*2")
    differences = []
    for name, samples in commands.items():
        for words in samples:
            wanted, got = (client("ACL", "DRYRUN", "mixed", *words) for client in (redis, annulus))
            # Redis refuses a pattern of SORT only as it runs, and misses a lone key of PFMERGE.
            is_stricter = "pattern of SORT" in got or (name, len(words)) == ("pfmerge", 2)
            if wanted != got and not is_stricter:
                differences.append((name, words, wanted, got))
    assert not differences, "\n".join(map(str, differences))


def hide_secrets(admin):
    """Returns the names of the keys that the walk's user must not reach."""
    for words in (["SET", "secret:1", SECRET], ["RPUSH", "secret:list", SECRET],
                  ["SADD", "secret:set", SECRET], ["ZADD", "secret:zset", 1, SECRET],
                  ["HSET", "secret:2", "f", SECRET], ["XADD", "secret:stream", "1-1", "f", SECRET],
                  ["XGROUP", "CREATE", "secret:stream", "g", 0], ["BT.INSERT", 1, SECRET]):
        assert not str(admin(*words)).startswith("-"), words
    return sorted(admin("KEYS", "secret:*"))


def attempts(name, row, samples, secrets, draw):
    """Yields the command with a secret in each place, among valid and among random arguments."""
    words = name.split("|")
    arity = max(abs(row[1]), len(words))
    made_up = [words + [draw.choice(FILLERS) for _ in range(size - len(words))]
               for size in range(arity, arity + (4 if row[1] < 0 else 1)) for _ in range(4)]
    own = [["own" if str(word)[-1:].isdigit() and str(word)[:1].isalpha() else word
            for word in each] for each in samples[:4]]
    for each in made_up + own:
        yield each
        for place in range(len(words), len(each)):
            yield each[:place] + [draw.choice(secrets)] + each[place + 1:]


def walk(annulus, port, commands):
    annulus.ok("FLUSHALL")
    annulus.ok("ACL", "SETUSER", "walker", "on", "nopass", "+@all", "~own", "&own")
    secrets = hide_secrets(annulus)

    def state():
        return [(annulus("DUMP", key), annulus("PEXPIRETIME", key)) for key in secrets] + [
            annulus("BT.RANGE", "-", "+"), sorted(set(annulus("KEYS", "*")) - {"own"})]
    before, draw, refusals = state(), Draw(2), 0
    spy, walker = Client(port), Client(port, "walker", "")
    spy("PSUBSCRIBE", "[^o]*")
    for name, row in command_table(annulus).items():
        # As in Redis, these two are for administrators, and ignore the patterns of keys.
        if name in WHOLE_DATABASE | SESSION | {"monitor", "client|pause"}:
            continue
        for words in attempts(name, row, commands.get(name, []), secrets, draw):
            # Nothing blocks or subscribes in a transaction or a script, but both check first.
            ways = [[["MULTI"], words, ["EXEC"]], [["EVAL", CALL, 0, *words]]]
            may_wait = "blocking" in row[2] or name.endswith("subscribe")
            sent = [["DEL", "own"], ["RPUSH", "own", 1, 2],
                    *draw.choice(ways if may_wait else [*ways, [words]]),
                    ["UNWATCH"], ["DUMP", "own"]]
            walker.send(b"".join(encode(*each) for each in sent))
            replies = b"".join(walker.reply() for _ in sent)
            assert SECRET.encode() not in replies, (sent, replies)
            refusals += b"NOPERM" in replies or b"The user executing" in replies
        assert state() == before, f"{name} has changed a key of another user"
    for name in ("SUBSCRIBE", "PSUBSCRIBE", "SSUBSCRIBE"):
        walker.fails("NOPERM", name, "own", "other")
    walker.fails("NOPERM", "BLPOP", "own", "secret:list", 0)
    annulus("PUBLISH", "end", "")
    assert spy.next() == ["pmessage", "[^o]*", "end", ""], "a message has reached another channel"
    assert refusals > 5_000, refusals


def main():
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    with redis_server() as reference, Server([sys.argv[1], "dev", "--replicas", "1", "--port",
                                              "{port}"]) as server:
        redis, annulus = Client(reference.port), Client(server.port)
        compare_answers(redis, annulus)
        compare_categories(redis, annulus)
        commands = valid_commands(redis)
        with_keys = {name for name, row in command_table(redis).items() if row[8]}
        untried = with_keys & command_table(annulus).keys() - commands.keys()
        assert untried == {"ssubscribe", "sunsubscribe"}, untried
        compare_rights(redis, annulus, commands)
        walk(annulus, server.port, commands)


if __name__ == "__main__":
    main()
