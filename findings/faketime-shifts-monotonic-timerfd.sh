#!/usr/bin/env bash
# `faketime --exclude-monotonic` shifts the absolute deadline of a timerfd on CLOCK_MONOTONIC.
#
# Version: libfaketime 0.9.10.
# The script sets a timer for a minute from now, and asks the kernel how much time is left. With the
# wall clock set back by a day, the answer is a day and a minute. Swift's `Task.sleep` uses such
# timers. Workaround: datefudge, which changes only the wall clock. The script exits with 0 while
# this behaviour is present.
set -euo pipefail

program='
import ctypes, re, time
libc = ctypes.CDLL(None)
timer = libc.timerfd_create(time.CLOCK_MONOTONIC, 0)
absolute, deadline = 1, (ctypes.c_long * 4)(0, 0, int(time.monotonic()) + 60, 0)
assert libc.timerfd_settime(timer, absolute, deadline, None) == 0
print(re.search(r"it_value: \((\d+)", open(f"/proc/self/fdinfo/{timer}").read())[1])'

plain=$(python3 -c "$program")
faked=$(faketime --exclude-monotonic -f -1d python3 -c "$program")
echo "seconds left: $plain without faketime, $faked with it"
((plain <= 60 && faked > 86400))
