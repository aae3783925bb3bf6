#!/usr/bin/env python3
"""A proxy whose cluster has only the B-tree serves that, and refuses the commands for keys.

usage: btree_only.py ANNULUS
"""

import sys

from harness.nodes import perform
from harness.redis_nodes import RedisNodes


def keys_are_refused(nodes):
    """Commands for keys get errors, and change nothing."""
    nodes.configure_all('[[services]]\nname = "btree"\n')
    nodes.bootstrap()
    client = nodes.client()
    assert client("BT.INSERT", 1, "one") == 1
    for words in (("GET", "k"), ("SET", "k", "v" * 1000), ("DEL", "k"), ("LPUSH", "l", "v"),
                  ("BLPOP", "l", 1), ("WATCH", "k")):
        assert str(client(*words)).startswith("-"), words
    assert "annulus_version" in client("INFO")
    assert client("BT.COUNT", 0, 10) == 1


if __name__ == "__main__":
    sys.exit(perform(RedisNodes(sys.argv[1]), keys_are_refused))
