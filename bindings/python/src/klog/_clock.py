"""The clock of all timeouts. Like the library's, it keeps running while freezegun replaces `time.monotonic`."""

import time

# The one that `time.monotonic` reads. The first exists only on macOS.
_CLOCK: int = getattr(time, "CLOCK_UPTIME_RAW", time.CLOCK_MONOTONIC)


def monotonic() -> float:
    return time.clock_gettime(_CLOCK)
