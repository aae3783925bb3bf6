#!/usr/bin/env python3
"""TLS on the Redis port, with redis-cli and Python clients. The commands of docs/redis/access.md
are typed as they stand, and make the certificates that the other checks use.

usage: redis_tls.py ANNULUS
"""

import json
import os
import re
import shutil
import socket
import ssl
import struct
import subprocess
import sys
import tempfile
import time
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from pathlib import Path

from harness import ROOT
from harness.config import Config
from harness.page import Page
from harness.ports import free_port
from harness.process import Process
from harness.servers import SKIPPED, Connection, encode
from harness.waiting import eventually

PAGE = Page(ROOT, "docs/redis/access.md")
TRYING = PAGE.commands("Trying TLS")
VARIABLES = "".join(f"{command}\n" for command in TRYING if re.match(r"[A-Z]+=", command))
ANNULUS = os.path.abspath(sys.argv[1])
SHOP = ("shop.crt", "shop.key")


def expect(got, wanted):
    assert got == wanted, f"got {str(got)[:300]}, wanted {str(wanted)[:300]}"


def shell(command, check=True):
    done = subprocess.run(["bash", "-c", VARIABLES + command], capture_output=True, text=True,
                          timeout=120)
    assert done.returncode == 0 or not check, done
    return (done.stdout + done.stderr).strip()


def issue(name, before="", command="$SIGNED"):
    shell(f"{before} {command} -subj /CN={name} -keyout {name}.key -out {name}.crt "
          "-addext subjectAltName=DNS:localhost")


@contextmanager
def running(command):
    """Runs a command that prints `ready`, and yields the path of its log."""
    log = Path("server.log")
    with Process(["bash", "-c", f"exec {command}"], log) as process:
        process.wait_until_ready()
        yield log
        expect(process.stop(), 0)


def client_context(identity=None):
    context = ssl.create_default_context(cafile="ca.crt")
    if identity:
        context.load_cert_chain(*identity)
    return context


class TlsConnection(Connection):
    def __init__(self, port, context=None):
        super().__init__(port, timeout=60)
        context = context or client_context()
        self.socket = context.wrap_socket(self.socket, server_hostname="localhost")

    def server_name(self):
        return self.socket.getpeercert()["subject"][0][0][1]


def counter(port, name):
    with TlsConnection(port) as connection:
        return int(re.search(rf"\n{name}:(\d+)", connection.call("INFO", "annulus").decode())[1])


def is_refused(port, context):
    """With TLS 1.3, a client learns that its certificate was refused only when it reads."""
    try:
        with TlsConnection(port, context) as connection:
            return connection.call("PING") == b""
    except (ssl.SSLError, ConnectionError):
        return True


def plaintext_clients_are_told(port):
    assert "ERR this port requires TLS" in shell(f"redis-cli -p {port} GET k", check=False)
    expect(counter(port, "tls_refuse_plaintext"), 1)
    socket.create_connection(("127.0.0.1", port)).close()
    eventually("a health check is counted", lambda: counter(port, "tls_abandoned") == 1)


def failed_handshakes_do_not_affect_others(port):
    with TlsConnection(port) as good:
        assert is_refused(port, ssl.create_default_context())  # It does not know the CA.
        with Connection(port) as garbage:
            garbage.send(b"\x16" + b"\xff" * 100)
            garbage.until_closed()
        assert "alert protocol version" in shell(
            f"openssl s_client -connect 127.0.0.1:{port} -tls1_1 -cipher ALL:@SECLEVEL=0 "
            "</dev/null", check=False)
        expect(good.call("PING"), b"+PONG\r\n")
    eventually("they are counted", lambda: counter(port, "tls_refuse_handshake") == 3)


def large_values_reach_a_slow_reader(port):
    for version in (ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3):
        context = client_context()
        context.maximum_version = version
        value = os.urandom(1 << 20)
        with TlsConnection(port, context) as slow, TlsConnection(port) as other:
            expect(slow.call("SET", "large", value), b"+OK\r\n")
            slow.send(b"".join(encode("GET", "large") + encode("ECHO", i) for i in range(10, 40)))
            time.sleep(0.3)
            expect(other.call("STRLEN", "large"), b":1048576\r\n")
            for i in range(10, 40):
                expect(slow.reply(), b"$1048576\r\n" + value + b"\r\n")
                expect(slow.reply(), b"$2\r\n%d\r\n" % i)


def long_pipelines_are_answered(port):
    """They exceed what the proxy reads at once, and what the cluster takes at once."""
    with TlsConnection(port) as connection:
        connection.send(encode("INCR", "piped") * 20_000)
        for i in range(1, 20_001):
            expect(connection.reply(), b":%d\r\n" % i)


def half_closed_clients_get_their_replies(port):
    with TlsConnection(port) as connection:
        connection.socket.suppress_ragged_eofs = False  # The proxy must send close_notify.
        connection.send(encode("INCR", "half") * 500 + b"*2\r\n$4\r\nINCR\r\n$4\r\nha")
        socket.socket.shutdown(connection.socket, socket.SHUT_WR)
        expect(connection.until_closed(), b"".join(b":%d\r\n" % i for i in range(1, 501)))


def close_notify_ends_a_blocking_command(port):
    """It arrives together with a command, and the TCP connection stays open."""
    for before, together in ((None, ["BLPOP", "queue", 0]), (["BLPOP", "queue", 0], ["PING"])):
        with TlsConnection(port) as leaving, TlsConnection(port) as other:
            expect(leaving.call("DEL", "queue")[:1], b":")
            if before:
                leaving.send(encode(*before))
                eventually("it blocks",
                           lambda: b"blocked_clients:1" in other.call("INFO", "clients"))
            leaving.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_CORK, 1)
            leaving.send(encode(*together))
            leaving.socket.setblocking(False)
            with suppress(ssl.SSLWantReadError):
                leaving.socket.unwrap()
            leaving.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_CORK, 0)
            eventually("it is closed", lambda: counter(port, "connections_open") == 2, 20)
            expect(other.call("RPUSH", "queue", "x"), b":1\r\n")
            expect(other.call("LLEN", "queue"), b":1\r\n")


def vanishing_clients_are_forgotten(port):
    for linger in (0, 1) * 5:
        with TlsConnection(port) as connection:
            connection.socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER,
                                         struct.pack("ii", linger, 0))
            connection.send(encode("GET", "large") * 20)
    eventually("they are closed", lambda: counter(port, "connections_open") == 1)


def many_clients_connect_at_once(port):
    context = client_context()

    def visit(_):
        with TlsConnection(port, context) as connection:
            return connection.call("INCR", "visits")
    with ThreadPoolExecutor(50) as pool:
        expect(set(pool.map(visit, range(300))), {b":%d\r\n" % i for i in range(1, 301)})
    assert '"SET"' in shell(f"redis-benchmark -p {port} --tls --cacert ca.crt -t set -n 5000 "
                            "-P 16 -d 1000 --csv")


def adapted(command, port):
    return re.sub(r"^annulus dev", f"{ANNULUS} dev", command).replace("6379", str(port))


def trying_it():
    *make, start, cli, python = TRYING
    for command in make:
        shell(command)
    port = free_port()
    with running(adapted(start, port)) as log:
        expect(shell(adapted(cli, port)), "OK")
        # Debian's module belongs to Debian's interpreter.
        expect(shell("/usr/bin/" + adapted(python, port)), "b'v'")
        for check in (plaintext_clients_are_told, failed_handshakes_do_not_affect_others,
                      large_values_reach_a_slow_reader, long_pipelines_are_answered,
                      half_closed_clients_get_their_replies, close_notify_ends_a_blocking_command,
                      vanishing_clients_are_forgotten, many_clients_connect_at_once):
            check(port)
            print(check.__name__, flush=True)
        assert re.search(r"connection of 127.0.0.1:\d+: it does not use TLS", log.read_text())


def client_certificates():
    make, start, cli = PAGE.commands("Client certificates")
    shell(make)
    issue("stranger", command="$NEW")
    issue("expired", before="faketime -f -400d")
    for more in ("", " --processes --dir processes"):
        port = free_port()
        with running(adapted(start, port) + more):
            expect(shell(adapted(cli, port)), "PONG")
            for version in (ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3):
                for identity in (None, ("stranger.crt", "stranger.key"),
                                 ("expired.crt", "expired.key"), SHOP):
                    context = client_context(identity)
                    context.maximum_version = version
                    expect(is_refused(port, context), identity != SHOP)
            with TlsConnection(port, client_context(SHOP)) as connection:
                expect(connection.call("SET", "k", "v"), b"+OK\r\n")
                assert b"\ntls_refuse_certificate:6\r" in connection.call("INFO", "annulus")


def configure(keys, port=None, metrics=None):
    """`keys` are appended to the table of the proxy."""
    config = Config(Path.cwd(), ("acceptor1", "replica1"), named=False,
                    process={"idle": "sleep", "metrics": f"127.0.0.1:{metrics or free_port()}"})
    config.add_node("proxy1", listen=f"127.0.0.1:{port or free_port()}")
    Path("cluster.toml").write_text(config.text(keys))


def mistakes_are_explained():
    def report(keys):
        configure(keys)
        return json.loads(shell(f"{ANNULUS} config check --json cluster.toml", check=False))

    def pair(certificate, key):
        return f'tls_cert_file = "{certificate}"\ntls_key_file = "{key}"\n'
    shell("cp proxy.key open.key; chmod 644 open.key; (cat proxy.crt; head -4 ca.crt) > cut.crt; "
          "openssl pkey -in proxy.key -aes128 -passout pass:word -out locked.key; "
          "openssl x509 -in proxy.crt -outform DER -out binary.crt; "
          "openssl genpkey -algorithm ed25519 -out other.key; "
          "umask 077; head -2 ca.key > cut.key")
    good = pair("proxy.crt", "proxy.key")
    for keys, wanted in (
            ('tls_cert_file = "proxy.crt"\n', "has no 'tls_key_file'"),
            ('tls_client_ca_file = "ca.crt"\n', "has no 'tls_cert_file'"),
            (good + 'tls_client_ca_file = ""\n', "'tls_client_ca_file' is empty"),
            (good + 'tls_client_ca_file = "ca.key"\n', "ca.key: has no certificate in PEM"),
            (pair("none.crt", "proxy.key"), "none.crt: the TLS certificate cannot be read"),
            (pair(".", "proxy.key"), "is not a regular file"),
            (pair("binary.crt", "proxy.key"), "binary.crt: has no certificate in PEM"),
            (pair("cut.crt", "proxy.key"), "certificate 2 is damaged or incomplete"),
            (pair("proxy.crt", "cut.key"), "cut.key: has no complete private key"),
            (pair("proxy.crt", "open.key"), "chmod o= open.key"),
            (pair("proxy.crt", "locked.key"), "protected by a passphrase"),
            (pair("proxy.crt", "other.key"), "other.key: the TLS key does not match"),
            (pair("proxy.crt", "shop.key"), "shop.key: the TLS key does not match")):
        told = report(keys)
        assert not told["valid"] and wanted in told["error"], (keys, told)
    assert wanted in shell(f"{ANNULUS} proxy --config cluster.toml --name proxy1", check=False)
    for name, warns in (("proxy", False), ("expired", True)):
        told = report(pair(f"{name}.crt", f"{name}.key"))
        assert told["valid"] and ("certificate expired at" in str(told["warnings"])) == warns, told


class Reloading:
    """A server with the page's keys, whose files are in the directory `live`."""

    def __init__(self, port, metrics, log):
        self.port, self.metrics, self.log = port, metrics, log

    def page(self):
        with urllib.request.urlopen(f"http://127.0.0.1:{self.metrics}/metrics", timeout=30) as page:
            return page.read().decode()

    def metric(self, name):
        return int(re.search(rf"^annulus_tls_{name}{{.*}} (\d+)", self.page(), re.M)[1])

    def presents(self, name, identity=SHOP):
        with TlsConnection(self.port, client_context(identity)) as connection:
            expect(connection.call("PING"), b"+PONG\r\n")
            expect(connection.server_name(), name)
            expect(self.metric("certificate_expiry_timestamp_seconds"),
                   ssl.cert_time_to_seconds(connection.socket.getpeercert()["notAfter"]))

    def refuses(self, command, reason):
        shell(command)
        eventually(reason, lambda: re.search(f"stays in use: .*{reason}", self.log.read_text()))
        expect(self.metric("reload_failing"), 1)

    def loads(self, command):
        before = self.metric("reloads_total")
        shell(command)
        eventually("a reload", lambda: self.metric("reloads_total") > before
                   and self.metric("reload_failing") == 0)


def certificates_are_replaced():
    issue("second", command="${SIGNED/365/30}")
    shell("$NEW -CA ca.crt -CAkey ca.key -subj /CN=middle -keyout middle.key -out middle.crt "
          "-addext keyUsage=keyCertSign")
    issue("third", command="${SIGNED//ca./middle.}")
    shell("mkdir live; cp proxy.crt proxy.key ca.crt live")
    port, metrics = free_port(), free_port()
    configure(PAGE.file("TLS on servers").replace("/etc/annulus", "live"), port, metrics)
    start = f"{ANNULUS} node --config cluster.toml --name acceptor1,replica1,proxy1 --bootstrap"
    with running(start) as log, TlsConnection(port, client_context(SHOP)) as old:
        server = Reloading(port, metrics, log)
        server.presents("proxy")
        server.refuses("cp second.crt live/proxy.crt", "does not match")
        server.presents("proxy")
        server.loads("cp second.key live/proxy.key")
        server.presents("second")
        server.refuses("rm live/proxy.key", "cannot be read")
        server.refuses("cp expired.crt live/proxy.crt; cp expired.key live/proxy.key", "expired at")
        server.presents("second")
        server.loads("cat third.crt middle.crt > chain.crt; cp middle.crt live/ca.crt; "
                     "ln -sf ../chain.crt live/proxy.crt; ln -sf ../third.key live/proxy.key")
        server.presents("third", ("third.crt", "third.key"))
        assert is_refused(port, client_context(SHOP))
        expect(old.call("SET", "k", "v"), b"+OK\r\n")
        assert "the TLS files were reloaded" in log.read_text()
        page = server.page()
        assert 'reason="certificate"} 1\n' in page, page
        metrics = Page(ROOT, "docs/internals/redis-port.md").sections["Metrics of TLS"]
        documented = re.findall(r"^\| `(\w+)` \|", metrics, re.M)
        alerted = re.findall(r"annulus_tls_\w+", (ROOT / "tools/monitoring/alerts.yml").read_text())
        assert documented and alerted
        for name in documented:
            assert f"# TYPE {name} " in page or f'reason="{name}"' in page, name
        for name in alerted:
            assert f"# TYPE {name} " in page, name
        shell(f"{ANNULUS} cluster status --config cluster.toml --check")


def dates_are_part_of_the_health_check():
    def status(*words):
        return subprocess.run([ANNULUS, "cluster", "status", "--config", "cluster.toml", *words],
                              capture_output=True, text=True, check=False)

    def becomes(code, text, logged):
        def look():
            done = status("--check")
            return done.returncode == code and text in done.stdout and logged in log.read_text()
        eventually(f"status {code} with '{text}' and '{logged}'", look)

    def use(certificates, key, authority="ca.crt"):
        shell(f"cat {certificates} > dated/proxy.crt; cp {key} dated/proxy.key; "
              f"cat {authority} > dated/ca.crt")

    invalid = "proxy1: a TLS certificate has expired or is not valid yet"
    issue("early", before="faketime -f +30d")
    shell("mkdir dated")
    use("early.crt", "early.key")
    configure(PAGE.file("TLS on servers").replace("/etc/annulus", "dated"))
    shell("rm -rf acceptor1 replica1")
    start = f"{ANNULUS} node --config cluster.toml --name acceptor1,replica1,proxy1 --bootstrap"
    with running(start) as log:
        becomes(4, invalid, "the TLS certificate is not valid before")
        use("proxy.crt expired.crt", "proxy.key")
        becomes(4, invalid, "certificate 2 of the TLS chain expired at")
        use("proxy.crt", "proxy.key", authority="expired.crt")
        becomes(4, invalid, "the clients' CA certificate expired at")
        issue("soon", command="${SIGNED/365/3}")
        use("soon.crt", "soon.key", authority="expired.crt ca.crt")
        becomes(0, "warning: proxy1: a TLS certificate expires within", "replace it before then")
        assert "expires at" in shell(f"{ANNULUS} config check cluster.toml")
        issue("brief", before=f"faketime -f -{86400 - 10}", command="${SIGNED/365/1}")
        use("brief.crt", "brief.key")
        becomes(4, invalid, "the TLS certificate expired at")
        use("proxy.crt", "proxy.key")
        eventually("the check passes", lambda: status("--check").returncode == 0)
        expect(json.loads(status("--json").stdout)["warnings"], [])


def main():
    missing = [tool for tool in ("openssl", "redis-cli", "faketime") if not shutil.which(tool)]
    if missing or shell("/usr/bin/python3 -c 'import redis'", check=False):
        print("tools are missing: apt-get install openssl redis-tools faketime python3-redis")
        return SKIPPED
    with tempfile.TemporaryDirectory(prefix="annulus-") as directory:
        os.chdir(directory)
        for scenario in (trying_it, client_certificates, mistakes_are_explained,
                         certificates_are_replaced, dates_are_part_of_the_health_check):
            scenario()
            print(scenario.__name__, flush=True)
    return 0


if __name__ == "__main__":
    sys.exit(main())
