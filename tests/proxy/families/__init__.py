"""What the modules that make up random Redis commands share. See redis_families.py."""

import random
from dataclasses import dataclass
from typing import Any, Callable


def parse_reply(data):
    """One reply as (type, content), where the content of an aggregate is a list of replies."""
    def parse(at):
        end = data.index(b"\r\n", at)
        kind, line, at = chr(data[at]), data[at + 1:end], end + 2
        if kind in "$=" and int(line) >= 0:
            return (kind, data[at:at + int(line)]), at + int(line) + 2
        if kind in "*~%>" and int(line) >= 0:
            elements = []
            for _ in range(int(line) * (2 if kind == "%" else 1)):
                element, at = parse(at)
                elements.append(element)
            return (kind, elements), at
        return (kind, line), at
    return parse(0)[0]


def exact(reply):
    return reply


def unordered(reply, group=1):
    """For an aggregate whose order Redis leaves open. `group` elements stay together."""
    kind, content = reply
    if not isinstance(content, list):
        return reply
    return kind, sorted(content[at:at + group] for at in range(0, len(content), group))


def unordered_pairs(reply):
    return unordered(reply, 2)


def shape(reply):
    """For a reply that is chosen at random: its type, its length, and the text of an error."""
    kind, content = reply
    if isinstance(content, list):
        return kind, len(content)
    return reply if kind in "-:" or content == b"-1" else kind


@dataclass
class Command:
    words: list
    comparable: Callable[[Any], Any] = exact
    # This judges what `comparable` leaves out of Annulus's reply because Redis gets it wrong.
    is_right: Callable[[Any], bool] = lambda reply: True


class Draw(random.Random):
    """Draws arguments from so few that commands meet, and now and then a wrong one. Without
    `spread` every key has one of `tags`. These must be in one partition, so that commands with
    several keys work."""

    spread = True
    tags = ["{tag}"]

    def rarely(self, one_in=25):
        return self.randrange(one_in) == 0

    def tag(self):
        if self.spread:
            return ""
        return self.choice(self.tags) if len(self.tags) > 1 else self.tags[0]

    def key(self, family):
        """Mostly one of the family's own keys, and sometimes one that all families use."""
        name = "shared" if self.rarely(12) else family
        return f"{self.tag()}{name}{self.randrange(4)}"

    def element(self):
        """There are enough of them that a collection outgrows its packed form."""
        if self.rarely(60):
            return self.choice(["", "\0\r\n", "x" * 1_500, "y" * 20_000])
        return self.choice(["", "element:"]) + str(self.randrange(self.choice([8, 8, 400])))

    def elements(self, most=4):
        return [self.element() for _ in range(self.randint(1, 120 if self.rarely() else most))]

    def integer(self, low=-5, high=12):
        if self.rarely():
            return self.choice(["x", "", "1.5", "01", 2**63 - 1, -2**63, 2**63])
        return self.randint(low, high)

    def some(self, *options):
        """Each option, a word or a list of words, with a chance of one in three."""
        chosen = [option for option in options if self.rarely(3)]
        if self.rarely(40):
            chosen.append("NOPE")
        self.shuffle(chosen)
        return [word for option in chosen
                for word in (option if isinstance(option, list) else [option])]
