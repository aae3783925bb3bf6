"""A page of the documentation, for tests that type its commands."""

import re
from pathlib import Path


class Page:
    """Commands and files of a page, by heading."""

    def __init__(self, source, name):
        text = Path(source, name).read_text()
        parts = re.split(r"^#+ (.*)\n", text, flags=re.M)
        self.sections = dict(zip(parts[1::2], parts[2::2]))

    def commands(self, heading):
        """A command is a line, or several up to the end of its here-document."""
        text = re.sub(r"^```.*?^```$", "", self.sections[heading], flags=re.M | re.S)
        lines = "\n".join(re.findall(r"^ {4}(.*)$", text, re.M))
        found = [match[0] for match in re.finditer(r".*<<END\n(?:.*\n)*?END$|.+", lines, re.M)]
        assert found, f"'{heading}' has no commands"
        return found

    def file(self, heading):
        return re.search(r"^```toml\n(.*?)^```$", self.sections[heading], re.M | re.S)[1]


class LocalPage(Page):
    """The manual assumes systemd and /etc/annulus/cluster.toml. This page gives its commands to
    tests that start the servers themselves, from cluster.toml in the current directory."""

    START = r"^systemctl (?:start|enable --now) annulus@(\w+)$"
    READS_CONFIG = r"annulus (node|doctor|cluster|config|restore|backup(?= --)) "

    def commands(self, heading):
        return [self.local(command.strip()) for command in super().commands(heading)]

    @classmethod
    def local(cls, command):
        command = re.sub(cls.START, r"annulus node --name \1 --auto", command)
        if "--config" in command or not re.match(cls.READS_CONFIG, command):
            return command
        return re.sub(r"(?= --)|$", " --config cluster.toml", command, count=1)
