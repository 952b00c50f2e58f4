"""Writes the store with a lost topic that is archived for each release. Usage: write_release_lost_store.py DIR [crashed]

The topic `lost` is declared again after the loss, so only `klog.incomplete` shows it. No repair has accepted the loss.
With "crashed" the owner ends without closing the store.
"""

import os
import shutil
import sys
from pathlib import Path

import klog


def main(directory: str, is_crashed: bool) -> None:
    with klog.open(directory) as store:
        for name in ("kept", "lost"):
            store.topic(name, klog.HISTORY).send_many(["first", "second"])
    shutil.rmtree(Path(directory, "lost-0"))

    store = klog.open(directory)
    store.topic("lost", klog.HISTORY).send("new")
    if not is_crashed:
        store.close()
    os._exit(0)


main(sys.argv[1], sys.argv[2:] == ["crashed"])
