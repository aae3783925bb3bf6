#!/usr/bin/env python3
"""The status page of `annulus dev`, in Chromium.

usage: status_page.py ANNULUS [SCREENSHOT]     The screenshot is taken after a minute of load.
"""

import random
import re
import sys
import time
import urllib.request
from pathlib import Path

from harness.browser import Browser
from harness.dev import Dev
from harness.process import kill, workspace
from harness.redis_nodes import Client
from harness.waiting import eventually

MARKUP = "<img src=x onerror=alert(1)>&amp;"


def open_page(browser, dev):
    url = re.search(r"^status page (\S+)", dev.wait_until_ready().output(), re.M)[1]
    browser.open(url)
    eventually("the page says that the cluster serves",
               lambda: browser.text("#headline") in ("Serving", "Serving, at a limit"))
    return url


def shows_the_load(browser, port, seconds):
    until = time.monotonic() + seconds
    with Client(port) as client:
        while time.monotonic() < until or not browser.count("#latency .curve"):
            client.pipeline([("SET", random.randrange(20_000), "v" * 500) for _ in range(10)]
                            + [("GET", random.randrange(20_000)) for _ in range(20)])
            time.sleep(0.02)
        tiles = r"Commands[1-9].*latency[\d.]+[µm]s.*Clients1conn.*Memory of kv.*of 32 MiB"
        eventually("the figures show the client",
                   lambda: client("SET", "k", "v") and re.search(tiles, browser.text("#tiles")))
    assert browser.count("#throughput .curve") >= 2
    for stage in ("acceptor", "learner", "worker", "proxy"):
        assert re.search(rf"{stage} \d+ %", browser.text("#cores")), stage
    eventually("the ring is drawn", lambda: browser.count("#ring .votes"))
    assert browser.count("#ring .member") == 3 and browser.count("#ring .coordinator") == 1


def shows_the_network(browser):
    assert "kernel UDP · MTU" in browser.text("#transport")
    assert re.search(r"Received[\d.]+ [kM]bit/s[1-9].*Sent.*Errors0/s", browser.text("#network"))


def fits_every_screen(browser):
    for width in (320, 900, 1240):
        browser.set_screen(width)
        assert browser.evaluate("document.documentElement.scrollWidth") <= width


def names_stay_text(browser):
    """The configuration refuses such names, so they are put into a real report."""
    text, images = browser.evaluate(f"""
        draw(JSON.parse(JSON.stringify(latest).replace(/(server|acceptor|replica)1/g, "{MARKUP}")));
        [document.body.textContent, document.images.length]""")
    assert text.count(MARKUP) >= 4 and images == 0, text


def costs_little(url, pid):
    """An open page makes one request a second, which only the server's main thread works on."""
    def cpu_seconds():
        return int(Path(f"/proc/{pid}/schedstat").read_text().split()[0]) / 1e9

    requests, before = 50, cpu_seconds()
    for _ in range(requests):
        with urllib.request.urlopen(url + "status.json?history", timeout=30) as reply:
            reply.read()
    share = (cpu_seconds() - before) / requests
    print(f"an open page takes {100 * share:.2f} % of one CPU")
    assert share < 0.01


def main():
    annulus, screenshots = sys.argv[1], sys.argv[2:]
    with workspace() as home, Browser(home / "browser") as browser:
        with Dev(annulus, "--processes", "--replicas", 3, "--durability", "disk", "--log-mb", 16,
                 "--memory-mb", 32, directory=home / "dev") as dev:
            url = open_page(browser, dev)
            fits_every_screen(browser)
            shows_the_load(browser, dev.port, 55 if screenshots else 2)
            shows_the_network(browser)
            for path in screenshots:
                browser.screenshot(Path(path))
            eventually("all nodes are up", lambda: browser.count("#servers .up") == 9)
            names_stay_text(browser)
            assert not browser.seen("Log.entryAdded"), browser.seen("Log.entryAdded")
            asked = {each["request"]["url"] for each in browser.seen("Network.requestWillBeSent")}
            assert asked and all(each.startswith((url, "data:")) for each in asked), asked
            costs_little(url, dev.pids()["server1"])
            kill(dev.pids()["server1"])
            eventually("the page says that it is stale", lambda: browser.count("main.stale"))
            assert browser.text("#headline") == "This server does not answer"
        with Dev(annulus, "--runtime", home, "--memory-mb", 32) as dev:
            open_page(browser, dev)
            shows_the_load(browser, dev.port, 0)
        assert not browser.seen("Runtime.exceptionThrown"), browser.seen("Runtime.exceptionThrown")
    return 0


if __name__ == "__main__":
    sys.exit(main())
