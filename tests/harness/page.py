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
