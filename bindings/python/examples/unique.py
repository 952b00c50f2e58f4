"""Indexes a document once after several saves. Usage: unique.py DIR"""

import sys

import klog

with klog.open(sys.argv[1]) as store:
    documents = store.topic("documents", klog.TABLE)
    jobs = store.topic("jobs", klog.QUEUE, groups=["indexer"])

    def index(job: klog.Message) -> None:
        print("indexed", documents.get(job.key or b""))

    for text in "draft", "revised", "final":
        documents.send(text, key="doc-7")
        print(jobs.send_unique("", key="doc-7"))  # True, False, False
    jobs.work("indexer", index, stop_at_end=True)  # indexed b'final'
