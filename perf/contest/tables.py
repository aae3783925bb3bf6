"""Keeps the results of all rounds, and prints their medians, ranges and ratios."""

import json
from collections.abc import Iterable, Iterator
from dataclasses import asdict, dataclass
from pathlib import Path
from statistics import median

from contest.processes import RaceError

OURS = "annulus"
CONTROL = "control"
PATHS = {"udp": "The native client over kernel UDP", "dpdk": "The native client over DPDK (memif)",
         "redis": "The Redis port"}
LATENCIES = {"per_second": "answered/s", "p50_ms": "median, ms", "p99_ms": "p99, ms",
             "p999_ms": "p99.9, ms", "max_ms": "max, ms"}
COUNTS = {"checkpoints": "checkpoints", "failed": "failed"}
RATIOS = ("per_second", "server_cpu_us", "disk_bytes", "p50_ms", "p99_ms", "p999_ms", "pause_ms",
          "first_answer_ms")
# Each row has a title and columns.
ROWS = {
    "peak": ("peak, and the costs of a command there",
             {"per_second": "commands/s", "server_cpu_us": "servers' CPU, us",
              "client_cpu_us": "client's CPU, us", "disk_bytes": "disk bytes"}),
    "lone": ("one command at a time", LATENCIES),
    "rates": ("{rate:,.0f} commands a second", LATENCIES),
    "half": ("half of the lower peak", {"rate": "offered/s"} | LATENCIES),
    "fresh": ("half of its own peak, from a fresh start", {"rate": "offered/s"} | LATENCIES),
    "failover": ("the leader's server is killed", {"pause_ms": "pause, ms"}),
    "restart": ("all servers are killed and restarted with {state_mb:,.0f} MB",
                {"first_answer_ms": "first answer, ms", "loaded_ms": "all loaded, ms"}),
}
# A run that answers less than this share of its rate has fallen behind.
KEPT_UP = 0.95


@dataclass(frozen=True)
class Result:
    round: int
    path: str
    row: str
    contender: str
    version: str
    figures: dict[str, float]

    @property
    def title(self) -> str:
        return ROWS[self.row][0].format(**self.figures)


class Results:
    """The file has one JSON object a line: first the conditions, and then the results."""

    def __init__(self, file: Path | None, conditions: dict[str, object]) -> None:
        self.file = file
        self.all: list[Result] = []
        lines = file.read_text().splitlines() if file and file.exists() else []
        if not lines:
            self.append_line(conditions)
        elif json.loads(lines[0]) != conditions:
            raise RaceError(f"{file} has results of other conditions, namely {lines[0]}; "
                            "repeat those options, or name another file")
        self.all = [Result(**json.loads(line)) for line in lines[1:]]

    def append_line(self, fields: dict[str, object]) -> None:
        if self.file:
            with open(self.file, "a") as file:
                print(json.dumps(fields), file=file)

    def add(self, result: Result) -> None:
        self.all.append(result)
        self.append_line(asdict(result))

    def peak(self, path: str, contender: str) -> float | None:
        peaks = [each.figures["per_second"] for each in self.all
                 if (each.path, each.row, each.contender) == (path, "peak", contender)]
        return median(peaks) if peaks else None


def number(value: float) -> str:
    """Rounds to three digits, because no figure repeats better than that."""
    value = float(f"{value:.3g}")
    return f"{value:,.0f}" if value >= 100 else f"{value:.3g}"


def spread(values: Iterable[float]) -> str:
    ordered = sorted(values)
    if not ordered:
        return ""
    middle, least, most = map(number, (median(ordered), ordered[0], ordered[-1]))
    return middle if least == most else f"{middle} ({least} to {most})"


def figures_of(results: Iterable[Result], name: str) -> list[float]:
    return [each.figures[name] for each in results if name in each.figures]


def aligned(lines: list[list[str]]) -> str:
    widths = [max(map(len, column)) for column in zip(*lines)]
    return "\n".join("  ".join(map(str.ljust, line, widths)).rstrip() for line in lines)


def ratio_line(ours: list[Result], theirs: list[Result], columns: Iterable[str]) -> list[str]:
    """A ratio is taken within each round, so that a slow spell of the machine cancels out."""
    pairs = [(a.figures, b.figures) for a in ours for b in theirs if a.round == b.round]
    cells = [spread(a[name] / b[name] for a, b in pairs if name in a and b.get(name))
             if name in RATIOS else "" for name in columns]
    return [f"{OURS} / {theirs[0].contender}", str(len(pairs)), *cells]


def table(results: list[Result]) -> str:
    columns = {name: head for name, head in (ROWS[results[0].row][1] | COUNTS).items()
               if any(figures_of(results, name))}
    columns |= {"stolen_percent": "stolen, %", "stalled_percent": "stalled, %",
                "longest_stall_ms": "longest stall, ms"}
    by_contender: dict[str, list[Result]] = {}
    for each in sorted(results, key=lambda each: (each.contender != OURS, each.contender)):
        by_contender.setdefault(each.contender, []).append(each)
    lines = [["", "rounds", *columns.values()]]
    lines += [[contender, str(len(own)), *(spread(figures_of(own, name)) for name in columns)]
              for contender, own in by_contender.items()]
    if ours := by_contender.pop(OURS, None):
        lines += [ratio_line(ours, theirs, columns) for theirs in by_contender.values()]
    return aligned(lines)


def warnings(results: list[Result], checkpoints_min: int) -> Iterator[str]:
    for each in results:
        figures, who = each.figures, f"In round {each.round}, {each.contender}"
        if figures.get("per_second", 0) < KEPT_UP * figures.get("rate", 0):
            yield f"{who} fell behind, so its latency depends on the length of the run."
        checkpoints = figures.get("checkpoints", checkpoints_min)
        if each.contender == CONTROL and checkpoints:
            yield f"{who} wrote checkpoints, so it is no control."
        elif each.contender != CONTROL and checkpoints < checkpoints_min:
            yield f"{who} wrote fewer than {checkpoints_min} checkpoints."


def tables(results: list[Result], checkpoints_min: int) -> Iterator[str]:
    for path, heading in PATHS.items():
        for row in ROWS:
            of_row = [each for each in results if (each.path, each.row) == (path, row)]
            for title in dict.fromkeys(each.title for each in of_row):
                chosen = [each for each in of_row if each.title == title]
                yield "\n".join([f"{heading}: {title}", table(chosen),
                                 *warnings(chosen, checkpoints_min)])
