#!/usr/bin/env python3
"""A node that is started while the process before it still runs.

usage: restart.py ANNULUS
"""

import sys

from harness.nodes import ConfiguredNodes, perform


def successor(cluster):
    """A node takes the place of one that is still ending."""
    cluster.bootstrap()
    cluster.said("replica1", "ready\n")
    cluster.running["before"] = cluster.running["replica1"]
    cluster.start("replica1")
    cluster.said("replica1", "waits for the process")
    cluster.running["before"].terminate()
    cluster.said("replica1", "ready\n")


def twice(cluster):
    """Beside one that does not end it is refused, and that one goes on."""
    cluster.said("replica2", "ready\n")
    cluster.running["first"] = cluster.running["replica2"]
    cluster.start("replica2")
    cluster.said("replica2", "is in use; stop the process")
    assert cluster.running["replica2"].wait(timeout=30) == 1
    assert cluster.running["first"].poll() is None


if __name__ == "__main__":
    sys.exit(perform(ConfiguredNodes(sys.argv[1]), successor, twice))
