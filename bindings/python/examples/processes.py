"""Sends to one store from several processes. Usage: processes.py DIR"""

import sys
from concurrent.futures import ProcessPoolExecutor

import klog


def submit(address: str) -> int:
    with klog.open(sys.argv[1]) as store:
        return store.topic("jobs", klog.QUEUE).send(address).offset


if __name__ == "__main__":
    with ProcessPoolExecutor(2) as pool:
        print(sorted(pool.map(submit, ["alice@example.com", "bob@example.com"])))  # [0, 1]
