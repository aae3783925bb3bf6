"""A file system whose flushes take as long as a test says, including those of its journal."""

import subprocess

from harness.faulty_file import FaultyFile, skip
from harness.process import run


class SlowDisk(FaultyFile):
    """Mounts an ext4 at the new `directory`, on a loop device. Each flush is a sync of the file,
    and holds up the transfers behind it. Call use_private_mounts() first."""

    def __init__(self, server, directory, megabytes=256):
        self.directory, image = directory, directory.with_suffix(".image")
        directory.mkdir()
        run("mkfs.ext4", "-q", "-b", 4096, "-E", "assume_storage_prezeroed=1", image,
            f"{megabytes}M")
        super().__init__(server, image)
        if subprocess.call(["mount", "-o", "loop", image, directory]) != 0:
            super().__exit__()
            skip("this machine cannot mount a loop device")

    def __exit__(self, *_):
        self.delay_syncs(0)
        run("umount", "--lazy", self.directory)
        super().__exit__()
