"""Says what favours either side in a race."""

import textwrap
from collections.abc import Iterator

from contest.tables import Result

# A remark applies if its word begins a contender's name, a path or a row that has been measured.
REMARKS = [
    ("annulus", "To all: three servers and the client share this machine's cores and one disk. "
     "That favours a system that uses little CPU over one that scales, and no network adds delay."),
    ("peak", "To all: CPU time includes polling, and leaves out the kernel's own threads. Disk "
     "bytes are those of the whole device, for all three servers."),
    ("aeron", "To Annulus: it encrypts every packet, writes checkpoints, reuses its log, and "
     "executes a command once even if it is sent twice. Aeron does none of that here. Its store is "
     "a bare hash table of fixed-size values, and its JVM gets a long warm-up."),
    ("aeron-best", "To Annulus: aeron-best has packets of 32 KiB and multicast, which a cloud's "
     "network does not offer."),
    ("dpdk", "To Annulus: over DPDK, a hub process copies every packet, and counts as a server's "
     "CPU time."),
    ("aeron", "To Aeron: it has the Java media driver, which makes a system call for each packet. "
     "Annulus passes many packets to the kernel at once, and on loopback they are never split. "
     "Aeron's C driver and its commercial kernel bypass are not measured, so it uses kernel UDP "
     "even beside DPDK. Its log grows through the page cache, so a sync also writes the file "
     "system's metadata. Its authors did not tune it."),
    ("valkey", "To Annulus: Valkey answers before a replica has the write, so a failover can lose "
     "it. It does not encrypt the traffic to its replicas."),
    ("valkey", "To Valkey: it has one thread for commands and I/O, as by default."),
    ("failover", "To the peers: the pause is mostly the default timeout, which is 10 s in Aeron "
     "and 30 s in Valkey's Sentinel. Their users can shorten it."),
    ("restart", "To the peers: Annulus answers before it has loaded its state, so compare both "
     "columns. Aeron's time includes the start of its JVMs."),
]


def remarks(results: list[Result]) -> Iterator[str]:
    words = {word for each in results for word in (each.contender, each.path, each.row)}
    texts = [text for begin, text in REMARKS if any(word.startswith(begin) for word in words)]
    if not all(each.figures["watch_is_real_time"] for each in results):
        texts.append("To the host: without the right to real-time priority, the stalls include "
                     "the time for which the contenders kept the watching thread waiting.")
    for text in texts:
        yield textwrap.fill(text, 100, initial_indent="- ", subsequent_indent="  ")
