#!/usr/bin/env python3
"""Prometheus as operators run it: it accepts what nodes serve and the rules of tools/monitoring,
finds every figure that the dashboard shows, and fires an alert when a node is killed.

usage: monitoring.py ANNULUS
"""

import json
import re
import shutil
import subprocess
import sys
import time
import urllib.parse
import urllib.request
from pathlib import Path

from harness import ROOT
from harness.dev import Dev
from harness.nodes import ConfiguredNodes, perform
from harness.ports import free_port
from harness.process import Process
from harness.telemetry import metrics_page

FILES = ROOT / "tools" / "monitoring"


class Watched(ConfiguredNodes):
    """All nodes have one port for their figures in their files, as on a machine they share."""

    def __init__(self, annulus):
        super().__init__(annulus, process={"metrics": f"127.0.0.1:{free_port()}"})

    def served_at(self, name):
        return re.search("metrics http://(.*)/metrics\n", self.said(name, "metrics http"))[1]


class Prometheus:
    def __init__(self, directory, targets):
        self.directory = directory
        self.address = f"127.0.0.1:{free_port()}"
        # As long as it takes is for people; a test need not wait.
        rules = re.sub(r"for: \w+", "for: 1s", (FILES / "alerts.yml").read_text())
        (directory / "alerts.yml").write_text(rules)
        (directory / "prometheus.yml").write_text(json.dumps({
            "global": {"scrape_interval": "1s", "evaluation_interval": "1s"},
            "rule_files": ["alerts.yml"],
            "scrape_configs": [{"job_name": "annulus",
                                "static_configs": [{"targets": targets}]}]}))
        self.process = Process(
            ["prometheus", f"--config.file={directory}/prometheus.yml",
             f"--storage.tsdb.path={directory}/data", f"--web.listen-address={self.address}"],
            directory / "prometheus.log")

    def ask(self, what, **query):
        url = f"http://{self.address}/api/v1/{what}?{urllib.parse.urlencode(query)}"
        with urllib.request.urlopen(url, timeout=20) as answer:
            return json.load(answer)["data"]

    def eventually(self, what, look, seconds=60):
        until = time.monotonic() + seconds
        while True:
            try:
                found = look()
            except OSError as failure:  # it is being started
                found, problem = None, failure
            else:
                problem = found
            if found:
                return found
            assert time.monotonic() < until, f"{what}: {problem}"
            time.sleep(0.2)

    def firing(self):
        return {alert["labels"]["alertname"] for alert in self.ask("alerts")["alerts"]
                if alert["state"] == "firing"}


def promtool(*arguments, text=None):
    told = subprocess.run(["promtool", *arguments], input=text, capture_output=True, text=True,
                          timeout=60)
    assert told.returncode == 0 and not told.stderr, f"{arguments}: {told.stdout}{told.stderr}"


def page(address):
    with urllib.request.urlopen(f"http://{address}/metrics", timeout=20) as answer:
        return answer.read().decode()


def pages_of_durable_cluster(nodes):
    """They have the figures of logs, checkpoints and a proxy, which the watched nodes lack."""
    directory = nodes.directory / "durable"
    with Dev(nodes.annulus, "--processes", "--durability", "disk", "--log-mb", "16",
             directory=directory) as dev:
        dev.wait_until_ready()
        return [metrics_page(path) for path in directory.glob("*.sock")]


def names_exist(pages):
    """Of rules and dashboard: a figure that was renamed would leave an alert silent for ever."""
    served = set(re.findall(r"^annulus_\w+", "\n".join(pages), re.M))
    for file in ("alerts.yml", "dashboard.json"):
        text = re.sub("annulus:lag_instances", "", (FILES / file).read_text())
        named = set(re.findall(r"\bannulus_\w+", text))
        tls = {name for name in named if name.startswith("annulus_tls_")}  # see redis_tls.py
        # entity_timers.py, slow_command.py, three_servers.py and worker_waits.py see these.
        elsewhere = {"annulus_slow_command_seconds", "annulus_port_out_of_service",
                     "annulus_port_hangs_total", "annulus_wait_cause_seconds_total",
                     "annulus_service_used_bytes", "annulus_service_limit_bytes",
                     "annulus_parked_timers", "annulus_entities_waiting_for_memory",
                     "annulus_overload_cause_seconds_total"}
        # second_site.py and promotion.py see these.
        elsewhere |= {"annulus_standby_lag_seconds", "annulus_standby_promotable"}
        assert named and named - tls - elsewhere <= served, named - tls - elsewhere - served


def watched(nodes):
    """Prometheus scrapes all nodes, and fires an alert for those that are killed."""
    nodes.bootstrap()
    for name in nodes.ports:
        nodes.said(name, "\nready\n")
    targets = {name: nodes.served_at(name) for name in nodes.ports}
    assert len(set(targets.values())) == len(targets), targets
    pages = [page(address) for address in targets.values()]
    for text in pages:
        promtool("check", "metrics", text=text)
    promtool("check", "rules", str(FILES / "alerts.yml"))
    promtool("test", "rules", str(Path(__file__).with_name("alerts_test.yml")))
    names_exist(pages + pages_of_durable_cluster(nodes))
    prometheus = Prometheus(nodes.directory, list(targets.values()))
    try:
        prometheus.eventually("all are scraped", lambda: [
            one["value"][1] for one in prometheus.ask("query", query="sum(up)")["result"]] == ["5"])
        prometheus.eventually("the lag of both replicas", lambda: {
            one["metric"]["node"] for one in prometheus.ask(
                "query", query="annulus:lag_instances")["result"]} == {"replica1", "replica2"})
        for panel in json.loads((FILES / "dashboard.json").read_text())["panels"]:
            for target in panel["targets"]:
                answer = prometheus.ask("query", query=target["expr"].replace("$job", "annulus"))
                assert answer["resultType"] == "vector", target
        prometheus.eventually("nothing fires", lambda: not prometheus.firing())
        nodes.kill("replica2")
        prometheus.eventually("an alert", lambda: prometheus.firing() == {"AnnulusNodeDown"})
        nodes.kill("acceptor2", "acceptor3")
        prometheus.eventually("an alert", lambda: "AnnulusNoMajority" in prometheus.firing())
    finally:
        prometheus.process.stop()


def main():
    missing = [tool for tool in ("prometheus", "promtool") if shutil.which(tool) is None]
    if missing:
        print(f"this machine has no {', '.join(missing)}")
        return 77
    return perform(Watched(sys.argv[1]), watched)


if __name__ == "__main__":
    sys.exit(main())
