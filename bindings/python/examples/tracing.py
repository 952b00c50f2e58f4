"""Continues the sender's OpenTelemetry trace in the handler. Needs opentelemetry-sdk. Usage: tracing.py DIR"""

import sys

from opentelemetry import propagate
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.trace import SpanKind

import klog

tracer = TracerProvider().get_tracer("mail")


def send(jobs: klog.Topic, address: str) -> None:
    with tracer.start_as_current_span("send jobs", kind=SpanKind.PRODUCER) as span:
        headers: dict[str, str] = {}
        propagate.inject(headers)
        jobs.send(address, headers=headers)
        print(f"sent in trace {span.get_span_context().trace_id:032x}")


def deliver(job: klog.Message) -> None:
    sender = propagate.extract({name: value.decode(errors="replace") for name, value in job.headers if value})
    with tracer.start_as_current_span("process jobs", sender, SpanKind.CONSUMER) as span:
        print(f"delivered in trace {span.get_span_context().trace_id:032x}")


with klog.open(sys.argv[1]) as store:
    jobs = store.topic("jobs", klog.QUEUE)
    send(jobs, "alice@example.com")
    jobs.work("mail", deliver, stop_at_end=True)
