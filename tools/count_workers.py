"""Print how many pytest workers this machine can run. The argument is the number per fast core.

Tests of live clusters mostly wait, so fast cores need several workers each. On slow cores, that
many workers and their idle clusters leave a starting node less than 5% of a core.
"""

import os
import sys
import time

WORKERS_MAX = 12
WORKERS_PER_SLOW_CORE = 2
# The loop takes 0.23 to 0.5 s on a 2 GHz server core. Too few workers only make the run longer.
SLOW_CORE_SECONDS = 0.18

started = time.process_time()
total = 0
for number in range(2_000_000):
    total += number
is_slow = time.process_time() - started > SLOW_CORE_SECONDS

per_core = WORKERS_PER_SLOW_CORE if is_slow else int(sys.argv[1])
sys.stdout.write(f"{min(per_core * len(os.sched_getaffinity(0)), WORKERS_MAX)}\n")
