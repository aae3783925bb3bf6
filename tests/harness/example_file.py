"""docs/examples/servers-udp.toml, adapted so that its three servers run on this machine."""

import re

from harness import ROOT
from harness.ports import free_port

EXAMPLE = (ROOT / "docs/examples/servers-udp.toml").read_text()


def on_loopback(text):
    """Every address and the multicast group get a free port."""
    text = re.sub(r'"10\.0\.0\.\d:\d+"', lambda _: f'"127.0.0.1:{free_port()}"', text)
    return text.replace(':4100"', f':{free_port()}"')


def without(text, node):
    text = re.sub(rf'\[\[\w+]]\nname = "{node}"\n[^[]*', "", text)
    return text.replace(f', "{node}"', "")


def small_example_in_memory():
    """Returns a file that ends with the table of proxy3, and that proxy's Redis port. The third
    server has the only proxy, which has no password, and the other two have the replicas."""
    text = re.sub(r"(?m)^(durability|directory|password_file) = .*\n", "", on_loopback(EXAMPLE))
    for node in ("proxy1", "proxy2", "replica3"):
        text = without(text, node)
    return text, re.search(r'listen = "127.0.0.1:(\d+)"', text)[1]
