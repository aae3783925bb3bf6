"""A connection to redis-server and one to Annulus, which get the same commands and must give the
same replies; and the comparison of everything that the two servers hold."""

from families import Command, unordered, unordered_pairs
from families.sorted_sets import without_minus_zero
from families.streams import has_true_lags, masked_info
from harness.servers import Connection
from redis_families import first_difference, receive, send

DATABASES = 16
# The families' absolute expiry times are later than this, and their relative ones are earlier.
ABSOLUTE_TIMES_MS = 3_900_000_000_000
LOST_READ = b"ERR this read was not answered in time"


class ServerPair:
    def __init__(self, ports):
        self.connections = [Connection(port, timeout=180) for port in ports]

    def __enter__(self):
        return self

    def __exit__(self, *_):
        for connection in self.connections:
            connection.socket.close()

    def send(self, commands):
        for connection in self.connections:
            send(connection, commands)

    def receive(self, commands):
        """Returns the replies of redis-server."""
        wanted, got = (receive(connection, commands) for connection in self.connections)
        difference = first_difference(commands, wanted, got)
        assert difference is None, difference
        return wanted

    def receive_but_lost_reads(self, commands):
        """For a pipeline that was in flight when all replicas of a group died. None of them keeps
        the answers of its reads, so these may fail. Every other reply must be right."""
        wanted, got = (receive(connection, commands) for connection in self.connections)
        answered = [(command, expected, reply)
                    for command, expected, reply in zip(commands, wanted, got)
                    if not self.is_lost_read(command, reply)]
        print(f"{len(commands) - len(answered)} reads were lost")
        difference = first_difference(*zip(*answered))
        assert difference is None, difference

    def is_lost_read(self, command, reply):
        kind, text = reply
        return (kind == "-" and text.startswith(LOST_READ) and
                b"+write\r\n" not in self.connections[0].call("COMMAND", "INFO", command.words[0]))

    def run(self, commands):
        self.send(commands)
        return self.receive(commands)

    def succeed(self, *lists_of_words):
        """For commands that would test nothing if both servers refused them."""
        replies = self.run([Command(words) for words in lists_of_words])
        assert all(kind != "-" for kind, _ in replies), replies
        return replies


def expiry(reply):
    """A relative time was added to two different clocks."""
    return "relative" if 0 < int(reply[1]) < ABSOLUTE_TIMES_MS else reply


def content_of(key, kind):
    """The command that reads all of a key. The two suffixes are explained in their families."""
    if key.endswith(b":hll"):
        return Command(["PFCOUNT", key])
    if key.endswith(b":distances"):
        return Command(["ZRANGE", key, 0, -1], unordered)
    return {
        b"string": Command(["GET", key]),
        b"list": Command(["LRANGE", key, 0, -1]),
        b"set": Command(["SMEMBERS", key], unordered),
        b"hash": Command(["HGETALL", key], unordered_pairs),
        b"zset": Command(["ZRANGE", key, 0, -1, "WITHSCORES"], without_minus_zero),
        b"stream": Command(["XINFO", "STREAM", key, "FULL", "COUNT", 0], masked_info,
                           has_true_lags),
    }[kind]


def compare_contents(ports):
    """Returns the type of every key."""
    all_kinds = []
    with ServerPair(ports) as pair:
        for database in range(DATABASES):
            _, _, (_, names) = pair.run([Command(["SELECT", database]), Command(["DBSIZE"]),
                                         Command(["KEYS", "*"], unordered)])
            keys = [name for _, name in names]
            kinds = [kind for _, kind in pair.run([Command(["TYPE", key]) for key in keys])]
            pair.run([Command(["PEXPIRETIME", key], expiry) for key in keys])
            pair.run([content_of(key, kind) for key, kind in zip(keys, kinds)])
            all_kinds += kinds
        pair.run([Command(["FUNCTION", "LIST", "WITHCODE"], unordered)])
    return all_kinds
