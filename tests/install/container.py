#!/usr/bin/env python3
"""Builds the image of tools/container with buildah, and runs the services of the Compose file under
a checked load. Container runtimes do not start on every test machine, so each service runs on the
image's file system in namespaces that this test makes, with io_uring refused.

usage: netns.sh 4 1500 python3 container.py BUILD_DIRECTORY | PACKAGE.deb
"""

import json
import os
import shlex
import shutil
import signal
import sys
from pathlib import Path

import yaml

from compat.checked_load import CheckedLoad
from harness.faulty_file import use_private_mounts
from harness.fresh_machine import mirror, skip
from harness.named_hosts import NamedHosts
from harness.namespaces import in_namespace
from harness.package import SOURCE, make_package
from harness.process import Process, kill, run, workspace
from harness.redis_clients import expect

SERVICES = yaml.safe_load((SOURCE / "tools/container/compose.yaml").read_text())["services"]
NAMES = {k: f"server{k}" for k in (1, 2, 3)}
# This runs in the root of the image, before the volumes are mounted.
MOUNTS = """
mount --bind -o ro . .
cd "$PWD"
mount -t proc proc proc
mount -t sysfs -o ro sysfs sys
mount -t tmpfs -o mode=755 tmpfs dev
for device in null zero random urandom; do
  touch dev/$device
  mount --bind /dev/$device dev/$device
done
"""


def build_image(built, directory):
    """Returns the root of the image's file system, and its settings."""
    def buildah(*words):
        return run("buildah", "--root", directory / "images", "--runroot", directory / "buildah",
                   "--storage-driver", "vfs", *words, timeout=600).strip()

    base = directory / "base.tar"
    run("mmdebstrap", "--variant=apt", "bookworm", base, mirror("bookworm", directory), timeout=600)
    buildah("from", "--name", "base", "scratch")
    buildah("add", "base", base, "/")
    buildah("commit", "--rm", "base", "localhost/base")
    image = SERVICES["init"]["image"]
    buildah("build", "--isolation", "chroot", "--pull-never", "--build-arg", "BASE=localhost/base",
            "-f", SOURCE / "tools/container/Containerfile", "-t", image,
            make_package(built, directory / "packages").parent)
    buildah("from", "--pull-never", "--name", "annulus", image)
    root = Path(buildah("mount", "annulus"))
    (root / "etc/hosts").touch()
    return root, json.loads(buildah("inspect", "--type", "image", image))["OCIv1"]["config"]


class Compose:
    """Starts the services as an engine would."""

    def __init__(self, directory, root, image):
        self.directory, self.root, self.image = directory, root, image
        self.hosts = NamedHosts(directory / "hosts", NAMES)
        self.servers = {}

    def mounts(self, service):
        yield ["--bind", self.hosts.file, "etc/hosts"]
        for path in service["tmpfs"]:
            yield ["-t", "tmpfs", "tmpfs", f".{path}"]
        for volume in service["volumes"]:
            name, path, access, *_ = *volume.split(":"), "rw"
            if not (self.directory / name).exists():
                run("cp", "--archive", f"{self.root}{path}", self.directory / name)
            yield ["--bind", "-o", access, self.directory / name, f".{path}"]

    def as_user_of_image(self):
        user, group = self.image["User"].split(":")
        assert int(user) != 0
        return ["setpriv", "--reuid", user, "--regid", group, "--clear-groups", "--bounding-set",
                "-all", "--pdeathsig", "keep", "env", "-i", "-C", self.image["WorkingDir"],
                *self.image["Env"]]

    def launch(self, name, k, service=None):
        service = service or SERVICES[name]
        commands = [*(["mount", *words] for words in self.mounts(service)),
                    ["exec", "chroot", ".", *self.as_user_of_image(),
                     *service.get("entrypoint", self.image["Entrypoint"]), *service["command"]]]
        script = MOUNTS + "\n".join(shlex.join(map(str, words)) for words in commands)
        return Process([sys.executable, SOURCE / "tests/without_io_uring.py", *in_namespace(k),
                        "unshare", "--mount", "--ipc", "--pid", "--kill-child", "sh", "-ec",
                        script], self.directory / f"{name}.log", cwd=self.root)

    def pid(self, k):
        """Returns the id under which this machine knows the container's process 1."""
        parent = self.servers[k].pid
        return int(Path(f"/proc/{parent}/task/{parent}/children").read_text())

    def execute(self, k, *command):
        return run("nsenter", "--target", self.pid(k), "--all", "--root", *self.as_user_of_image(),
                   *command)

    def up(self):
        expect(self.launch("init", 1).wait(60), 0)
        for k in NAMES.keys() - self.servers.keys():
            expect(self.launch(f"prepare{k}", k).wait(60), 0)
            self.servers[k] = self.launch(NAMES[k], k)
        for server in self.servers.values():
            server.wait_until_ready().said("disk I/O uses threads")
        self.execute(1, "annulus", "cluster", "wait", "--config", "cluster.toml")

    def stop(self, k, by=signal.SIGTERM):
        os.kill(self.pid(k), by)
        return self.servers.pop(k).wait(60)


def exercise(compose):
    demo = compose.launch("demo", 1, {**SERVICES["init"], "entrypoint": compose.image["Entrypoint"],
                                      "command": ["demo", "--seconds", "0.1"]})
    expect(demo.wait(200), 0)
    compose.up()
    for k, name in NAMES.items():
        for published in SERVICES[name]["ports"]:
            compose.hosts.connect(k, port=int(published.split(":")[-1])).socket.close()
    assert "replica1" in compose.execute(1, "annulus", "top", "--json")
    password = compose.execute(1, "cat", "redis-password").strip()
    servers = list(NAMES)
    with CheckedLoad(servers, lambda k, timeout: compose.hosts.connect(k, password)) as load:
        load.wait_for_progress(servers, 1)
        load.restarting_ports = [2]
        expect(compose.stop(2), 0)
        load.wait_for_progress([1, 3], 1)
        shutil.rmtree(compose.directory / "data2")
        compose.hosts.change_address(2)
        compose.up()
        load.wait_for_progress(servers, 1)
        load.restarting_ports = servers
        for k in servers:
            compose.stop(k, signal.SIGKILL)
        compose.up()
        load.wait_for_progress(servers, 1)
    for k in servers:
        expect(load.violations(k), {})
    print(f"three containers have all {len(load.positions)} acknowledged writes")


def main():
    if not shutil.which("buildah") or not shutil.which("mmdebstrap"):
        skip("this needs buildah and mmdebstrap")
    use_private_mounts()
    with workspace() as directory:
        compose = Compose(directory, *build_image(sys.argv[1], directory))
        try:
            exercise(compose)
        finally:
            kill(*compose.servers.values())  # unshare ignores SIGTERM.


if __name__ == "__main__":
    main()
