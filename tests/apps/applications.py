#!/usr/bin/env python3
"""A web application that keeps its sessions and its cache behind the Redis port, with the settings
of docs/redis/applications.md as they stand there: its cache does all that it offers, and whoever is
logged in stays so when the cluster is killed and started again from its directory.

usage: applications.py ANNULUS django|node|php
"""

import http.cookiejar
import os
import re
import shutil
import subprocess
import sys
import time
import urllib.error
import urllib.parse
import urllib.request
from pathlib import Path

from harness.dev import Dev
from harness.ports import free_port
from harness.process import Process, workspace
from harness.servers import SKIPPED, Connection

HERE = Path(__file__).resolve().parent

PASSWORD = 'ä b@c:d/e?f#g&h=i%20+"'
USER = "Zoë van der Meer; \"Q\""
PACKAGES = HERE / "packages.json"
# What packages.json does not name is as old as what it names.
PACKAGES_BEFORE = "2027-01-08"


def skip(reason):
    print(reason)
    sys.exit(SKIPPED)


def settings(containing, port, name="applications.md"):
    """The one code block of the page that has these words, for this port and password."""
    page = (HERE.parent.parent / "docs/redis" / name).read_text()
    blocks = re.findall(r"(?:^(?: {4}.*)?\n)+", page, re.M)
    found = [block for block in blocks if containing in block]
    assert len(found) == 1, f"{name} has {len(found)} code blocks with {containing!r}"
    block = re.sub(r"^ {4}", "", found[0], flags=re.M)
    quoted = urllib.parse.quote(PASSWORD, safe="")
    for typed, meant in ((":secret@", f":{quoted}@"), ("auth=secret", f"auth={quoted}"),
                         ("'secret'", f"'{PASSWORD}'"), ("6379", str(port))):
        block = block.replace(typed, meant)
    return block


class Cluster:
    """`annulus dev`, which can be killed and started again."""

    def __init__(self, annulus, directory):
        self.port = free_port()
        self.password_file = Path(directory, "pass word")
        self.password_file.write_text(PASSWORD + "\n")
        self.password_file.chmod(0o600)
        self.annulus, self.directory = annulus, Path(directory, "cluster")
        self.options = ["--durability", "disk", "--log-mb", "32", "--runtime", directory,
                        "--password-file", self.password_file]

    def start(self):
        self.dev = Dev(self.annulus, *self.options, directory=self.directory, port=self.port)
        assert PASSWORD not in self.dev.wait_until_ready().output(), "the password is printed"

    def kill(self):
        self.dev.kill_all()

    def refuses_strangers(self):
        with Connection(self.port) as connection:
            for words in (("GET", "k"), ("AUTH", "wrong"), ("FLUSHALL",), ("INFO",)):
                reply = connection.call(*words)
                assert reply.startswith((b"-NOAUTH ", b"-WRONGPASS ")), f"{words}: {reply}"


def django(directory, port, served):
    """Debian's packages are those of Debian's own interpreter."""
    for python in (sys.executable, "/usr/bin/python3"):
        told = subprocess.run([python, "-c", "import django, redis; print(django.VERSION[0])"],
                              capture_output=True, text=True)
        if told.returncode == 0:
            break
    else:
        skip("Django is missing: apt-get install python3-django python3-django-redis")
    text = settings("CACHES = ", port)
    if int(told.stdout) < 4:
        text = text.replace("django.core.cache.backends.redis.", "django_redis.cache.")
    Path(directory, "redis_settings.py").write_text(text)
    environment = {**os.environ, "PYTHONPATH": str(directory)}
    return [python, str(HERE / "django_application.py"), str(served)], environment


def install_node_packages(directory, packages):
    for tool in ("node", "npm"):
        if shutil.which(tool) is None:
            skip(f"{tool} is missing: install Node.js 26")
    quiet = ["--no-audit", "--no-fund", "--no-update-notifier", "--fetch-retries=1"]
    if subprocess.run(["npm", "ping", "--fetch-timeout=10000", *quiet], cwd=directory,
                      capture_output=True).returncode != 0:
        skip("npm cannot reach its registry, from which this test installs packages")
    shutil.copy(packages, f"{directory}/package.json")
    installed = subprocess.run(
        ["npm", "install", "--engine-strict", "--ignore-scripts", "--prefer-offline",
         f"--before={PACKAGES_BEFORE}", *quiet],
        cwd=directory, text=True, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
    assert "EBADENGINE" not in installed.stdout, f"install Node.js 26:\n{installed.stdout}"
    assert installed.returncode == 0, installed.stdout


def node_command(directory, name, its_settings):
    """Copies a program next to the installed packages, with the settings in their place."""
    text = (HERE / name).read_text()
    place, = re.findall(r"// Here stand the settings of docs/redis/\w+\.md\.\n", text)
    Path(directory, name).write_text(text.replace(place, its_settings))
    return ["node", f"{directory}/{name}"]


def node(directory, port, served):
    install_node_packages(directory, PACKAGES)
    command = node_command(directory, "node_application.mjs", settings("createClient(", port))
    return [*command, str(served)], os.environ


def php(directory, port, served):
    if "redis" not in subprocess.run("php -m || true", shell=True, capture_output=True,
                                     text=True).stdout.split():
        skip("PHP or its Redis extension is missing: apt-get install php-cli php-redis")
    Path(directory, "php.ini").write_text(settings("session.save_handler", port))
    Path(directory, "redis_settings.php").write_text("<?php\n" + settings("new Redis()", port))
    environment = {**os.environ, "SETTINGS": f"{directory}/redis_settings.php"}
    return ["php", "-c", f"{directory}/php.ini", "-S", f"127.0.0.1:{served}",
            str(HERE / "php_application.php")], environment


class Browser:
    """Somebody with cookies."""

    def __init__(self, port):
        self.site = f"http://127.0.0.1:{port}"
        cookies = urllib.request.HTTPCookieProcessor(http.cookiejar.CookieJar())
        self.opener = urllib.request.build_opener(cookies)

    def get(self, path, **query):
        """What the page says; of one that fails, too."""
        try:
            with self.opener.open(f"{self.site}{path}?{urllib.parse.urlencode(query)}",
                                  timeout=30) as page:
                return page.read().decode()
        except urllib.error.HTTPError as error:
            return f"{error}: {error.read(500).decode()}"

    def expect(self, wanted, path, **query):
        found = self.get(path, **query)
        assert found == wanted, f"{path}: found {found!r}, wanted {wanted!r}"

    def wait_for(self, wanted, path):
        """Until an application that was started, or that lost its connection, is there."""
        deadline = time.monotonic() + 20
        while True:
            try:
                found = self.get(path)
            except OSError as error:
                found = error
            if found == wanted:
                return
            assert time.monotonic() < deadline, f"{path}: {found!r} after 20 s, wanted {wanted!r}"
            time.sleep(0.1)


def use(cluster, served):
    """What people do with the application."""
    browser, other = Browser(served), Browser(served)
    browser.wait_for("nobody", "/user")
    browser.expect("works", "/cache")
    browser.expect(USER, "/login", user=USER)
    other.expect("another", "/login", user="another")
    browser.expect(USER, "/user")
    cluster.kill()
    cluster.start()
    browser.wait_for(USER, "/user")
    other.expect("another", "/user")
    browser.expect("nobody", "/logout")
    browser.expect("nobody", "/user")
    other.expect("another", "/user")


def main():
    annulus, which = sys.argv[1:]
    with workspace() as directory:
        cluster, served = Cluster(annulus, directory), free_port()
        command, environment = {"django": django, "node": node, "php": php}[which](
            directory, cluster.port, served)
        cluster.start()
        cluster.refuses_strangers()
        Process(command, env=environment, cwd=directory)
        use(cluster, served)


if __name__ == "__main__":
    main()
