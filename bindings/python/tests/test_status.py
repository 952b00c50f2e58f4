import pickle
from dataclasses import astuple

import pytest

import klog
from klog._status import parse


def status_with(store_fields: str, group_fields: str) -> klog.Status:
    return parse(
        f"store\t10\t-1\t7{store_fields}\n"
        "topic\tjobs\tqueue\t2\t3\t4\t5\t-1\t\n"
        f"group\tjobs\tg\t1\t2\t3\t4\t5\t6\t-1\t{group_fields}\n"
    )


def group_metrics(status: klog.Status) -> tuple[int, ...]:
    group = status.topics["jobs"].groups["g"]
    return group.oldest_due_ms, group.finished_jobs, group.failed_attempts, group.dead_letters


@pytest.mark.parametrize(("fields", "ratio"), [("\t-1", None), ("\t0", 0), ("\t725\tlater", 0.725)])
def test_the_full_ratio_is_parsed(fields: str, ratio: float | None) -> None:
    assert status_with(fields, "\t0\t0\t0\t0").full_ratio == ratio


def test_the_metrics_of_a_group_are_parsed_and_pickled() -> None:
    status = status_with("\t-1", "\t8\t9\t10\t11\tlater")
    assert group_metrics(status) == group_metrics(pickle.loads(pickle.dumps(status))) == (8, 9, 10, 11)


def test_the_metrics_change_no_comparison_and_no_tuple() -> None:
    status = status_with("\t725", "\t8\t9\t10\t11")
    group = status.topics["jobs"].groups["g"]
    assert group == klog.GroupStatus(1, 2, 3, 4, 5, 6, None, None)
    assert status == klog.Status(10, None, 7, status.topics)
    assert (len(astuple(status)), len(astuple(group))) == (4, 8)


def test_the_status_counts_jobs(store: klog.Store, jobs: klog.Topic) -> None:
    jobs.send("good")
    jobs.send("bad")
    with jobs.subscribe("g", work=True) as worker:
        worker.receive(60).ack()
        worker.receive(60).reject("bad input")
        status = store.status()
    assert group_metrics(status) == (0, 1, 1, 1)
    assert 0 <= status.full_ratio <= 1
