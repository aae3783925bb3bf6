"""What the Python tests share. They import it with `tests` in PYTHONPATH, which meson sets.

To run a test by hand, give it the arguments that its `usage` line names:

    PYTHONPATH=tests python3 tests/cluster/faults/failover.py build/annulus udp
"""

from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
