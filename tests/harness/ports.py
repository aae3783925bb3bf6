"""Ports that no other test uses."""

import random
import socket

# Below those that the kernel gives to whoever asks for any. Nodes that share a port for their
# metrics take up to 15 after it.
PORTS = range(10_000, 32_000, 16)
CLAIMS = []  # sockets whose names keep other tests from the ports of this one


def free_port():
    """Of TCP and of UDP. Until this test ends no test gets it again, even while it is not bound."""
    for port in random.SystemRandom().sample(PORTS, len(PORTS)):
        claim = socket.socket(socket.AF_UNIX)
        try:
            claim.bind(f"\0annulus-test-port-{port}")
            for kind in (socket.SOCK_STREAM, socket.SOCK_DGRAM):
                with socket.socket(type=kind) as probe:
                    probe.bind(("127.0.0.1", port))
        except OSError:
            claim.close()
            continue
        CLAIMS.append(claim)
        return port
    raise AssertionError(f"no port of {PORTS} is free")
