#!/usr/bin/env python3
"""Prints each event of a symbol once: follow.py redis://:PASSWORD@HOST:6379 SYMBOL"""

import sys
import time

import redis  # type: ignore[import]

client = redis.Redis.from_url(sys.argv[1], decode_responses=True, socket_timeout=30)
cursor = "0"
while True:
    try:
        cursor, events = client.execute_command(
            "SERVICE.EVENTS", "exchange", sys.argv[2], cursor, "BLOCK", 10_000)
        for its_cursor, event in events:
            print(its_cursor, event, flush=True)
    except (redis.ConnectionError, redis.TimeoutError) as error:
        print(error, file=sys.stderr)
        time.sleep(0.5)
    except redis.ResponseError as error:
        if not str(error).startswith("UNAVAILABLE"):
            raise
        time.sleep(0.5)
