"""The executor of asyncio's calls."""

from concurrent.futures import ThreadPoolExecutor


class Pool(ThreadPoolExecutor):
    """If no further thread can start, a call waits for one of the present threads."""

    # `submit` has queued the call by now, so it cannot be repeated after an exception.
    def _adjust_thread_count(self) -> None:
        try:
            super()._adjust_thread_count()
        except RuntimeError:
            if not self._threads:
                raise
