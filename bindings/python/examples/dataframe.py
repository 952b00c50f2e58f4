"""Loads a topic of a store, or of a broker's log directory, into pandas. Usage: dataframe.py DIR TOPIC"""

import sys

import pandas

import klog

with klog.open(sys.argv[1], read_only=True) as store:
    records = store.topic(sys.argv[2]).subscribe(stop_at_end=True)
    frame = pandas.DataFrame(((r.timestamp_ms, r.key, r.value) for r in records), columns=["time", "key", "value"])
frame["time"] = pandas.to_datetime(frame["time"], unit="ms", utc=True)
print(len(frame), "records,", frame["key"].nunique(), "keys")
