"""Uses the client-side cache of redis-py. libraries.py runs it."""

import time

import redis
from cache_settings import client

options = client.get_connection_kwargs()
writer = redis.Redis(**{name: options[name] for name in ("host", "port", "password")})


def becomes(value):
    end = time.monotonic() + 20
    while client.get("k") != value:
        assert time.monotonic() < end, f"the cache never shows {value}"
        time.sleep(0.005)


writer.set("k", "first")
writer.config_resetstat()
assert all(client.get("k") == b"first" for _ in range(100))
assert writer.info("commandstats")["cmdstat_get"]["calls"] <= 10
for number in range(50):
    writer.set("k", b"other%d" % number)
    becomes(b"other%d" % number)
    client.set("k", b"own%d" % number)
    assert client.get("k") == b"own%d" % number
writer.pexpire("k", 300)
becomes(None)
writer.set("k", "last")
becomes(b"last")
writer.flushall()
becomes(None)
print("all checks passed")
