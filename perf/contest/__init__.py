"""The parts of perf/race.py: the systems, their clients, the rows and the tables."""
