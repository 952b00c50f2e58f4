"""Tests a handler and a delayed job without waiting. Usage: pytest test_reminder.py"""

from collections.abc import Iterator
from datetime import datetime, timedelta, timezone
from pathlib import Path

import pytest

import klog


class Mailer:
    """The application. It welcomes a user, and reminds them a day later."""

    def __init__(self, mails: klog.Topic) -> None:
        self.mails = mails
        self.sent: list[bytes | None] = []

    def handle(self, job: klog.Message) -> None:
        if job.key is None:
            raise ValueError("no address")
        self.sent.append(job.value)
        if job.value == b"welcome":
            self.mails.send_later("reminder", key=job.key, delay=timedelta(days=1), id=job.key.decode())


@pytest.fixture
def mails(tmp_path: Path) -> Iterator[klog.Topic]:
    with klog.open(tmp_path) as store:
        yield store.topic("mails", klog.QUEUE)


def test_a_reminder_follows_a_day_later(mails: klog.Topic) -> None:
    mailer = Mailer(mails)
    mails.send("welcome", key="alice")
    assert mails.drain("mailer", mailer.handle) == 1

    [reminder] = mails.list_jobs(id="alice").jobs
    assert reminder.due and reminder.due > datetime.now(timezone.utc) + timedelta(hours=23)
    mails.retry_jobs(id="alice")
    assert mails.drain("mailer", mailer.handle) == 1
    assert mailer.sent == [b"welcome", b"reminder"]


def test_a_mail_without_an_address_fails(mails: klog.Topic) -> None:
    mails.send("welcome")
    with pytest.raises(ValueError, match="no address"):
        mails.drain("mailer", Mailer(mails).handle)
