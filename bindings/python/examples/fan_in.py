"""Resizes the photos of an album in parallel, and publishes it once all are done. Usage: fan_in.py DIR"""

import sys
from collections.abc import Sequence
from functools import partial

import klog


class Albums:
    def __init__(self, store: klog.Store) -> None:
        self.resize = store.topic("resize", klog.QUEUE)
        self.publish = store.topic("publish", klog.QUEUE)
        self.pending = store.topic("pending", klog.TABLE)  # The album of each unfinished job, by the job's key.
        self.remaining = store.topic("remaining", klog.TABLE)  # The number of those jobs, by album.

    def start(self, album: bytes, photos: Sequence[str], tx: klog.Transaction) -> None:
        if tx.get(self.remaining, album) is not None:
            return  # A repeated request.
        for number, photo in enumerate(photos):
            key = b"%s/%d" % (album, number)
            tx.send(self.resize, photo, key=key)
            tx.send(self.pending, album, key=key)
        self.set_remaining(album, len(photos), tx)

    def finish(self, key: bytes, tx: klog.Transaction) -> None:
        album = tx.get(self.pending, key)
        if album is not None:  # Otherwise this job has run before.
            tx.send(self.pending, None, key=key)
            self.set_remaining(album, int(tx.get(self.remaining, album) or 0) - 1, tx)

    def set_remaining(self, album: bytes, count: int, tx: klog.Transaction) -> None:
        tx.send(self.remaining, str(count), key=album)
        if count == 0:
            tx.send(self.publish, album)


if __name__ == "__main__":
    with klog.open(sys.argv[1]) as store:
        albums = Albums(store)

        def resize(job: klog.Message) -> None:
            sys.stdout.write(f"resized {job.value!r}\n")
            store.update(partial(albums.finish, job.key or b""))

        store.update(partial(albums.start, b"holiday", ["a.jpg", "b.jpg", "c.jpg"]))
        albums.resize.work("resizer", resize, workers=4, stop_at_end=True)
        albums.publish.work("publisher", lambda job: print("published", job.value), stop_at_end=True)
