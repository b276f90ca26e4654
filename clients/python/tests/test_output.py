"""What `log` and `progress` record, and the buffers that keep it."""

import contextvars
import logging
import os
import threading
from concurrent.futures import ThreadPoolExecutor
from decimal import Decimal
from fractions import Fraction
from unittest.mock import Mock

import httpx2
import pytest

from fermata_client import Fermata, JobLogHandler, JobProgress, RunningJob
from fermata_client._base.runtime import loop
from fermata_client._context import output as _output
from fermata_client._context.output import KEPT_BYTES_MAX, KEPT_OVER_BUDGET_BYTES_MAX, Budget, OutputBuffer
from fermata_client._context.propagation import install
from fermata_client._worker.handlers.descriptions import finish_output
from fermata_client._worker.handlers.execution import Execution
from fermata_client._worker.processes import shared_output
from fermata_client._worker.processes.shared_output import SharedOutput

CUT = "[earlier output was cut]\n"


def new_shared_output(kind=SharedOutput):
    output = kind(shared_output.map_file(shared_output.create_file(shared_output.OUTPUT_BYTES)))
    output.reset()
    return output


@pytest.fixture(params=[OutputBuffer, new_shared_output])
def output(request):
    return request.param()


def test_made_up_job_records_lines_and_progress():
    job = RunningJob()
    assert (job.logged, job.reported_progress) == ([], None)
    for text in ("é", 7, None, "", "a\nb", "\ud800"):
        job.log(text)
    job.progress(1, 3)
    job.progress(4.0, Fraction(0))
    assert job.logged == ["é", "7", "None", "", "a", "b", "?"]
    assert repr(job.reported_progress) == "JobProgress(done=4, total=0)"


@pytest.mark.parametrize(
    ("value", "count"),
    [(100 / 3, 33), (Decimal("1.6"), 2), (-1, 0), (10**30, 2**53 - 1), (float("inf"), 2**53 - 1)],
)
def test_progress_is_rounded_and_clamped(value, count, caplog):
    job = RunningJob()
    job.progress(value, value)
    assert job.reported_progress == JobProgress(done=count, total=count) and not caplog.records


class Unprintable:
    def __repr__(self):
        raise LookupError


@pytest.mark.parametrize("value", ["1", None, float("nan"), Unprintable()], ids=type)
def test_unusable_progress_is_ignored_with_one_warning(value, caplog):
    job = RunningJob()
    job.progress(1, 2)
    job.progress(value, 1)
    job.progress(1, value)
    assert job.reported_progress == JobProgress(done=1, total=2)
    assert ["ignoring a call of progress()" in message for message in caplog.messages] == [True]


def test_unprintable_line_is_ignored_with_one_warning(caplog):
    job = RunningJob()
    job.log(Unprintable())
    job.log(Unprintable())
    assert job.logged == [] and len(caplog.records) == 1


def test_submitted_job_has_its_progress(node):
    fields = {"id": "a", "state": "active"}
    node.intercept = lambda *_: httpx2.Response(200, json=fields)
    assert Fermata().job("a").progress is None
    fields["progress"] = {"done": 0, "total": 3}
    assert Fermata().job("a").progress == JobProgress(done=0, total=3)


def test_read_returns_whole_characters_from_the_offset(output):
    assert output.read(0) == (0, "")
    output.write("a€b".encode())
    assert [output.read(offset) for offset in (0, 1, 2, 5, 9)] == [
        (0, "a€b"),
        (1, "€b"),
        (4, "b"),
        (5, ""),
        (5, ""),
    ]
    assert [output.read(0, size) for size in (0, 3, 4)] == [(5, ""), (4, "b"), (1, "€b")]


@pytest.mark.parametrize("repeats", [100, 7000, 100_000])
def test_only_the_newest_bytes_are_kept(output, repeats):
    stream = b""
    for number in range(400_000 // repeats):
        line = f"{number}{'€' * repeats}\n".encode()
        output.write(line)
        stream += line
    offset, text = output.read(0)
    assert text.encode() == stream[offset:] and 0 <= KEPT_BYTES_MAX - (len(stream) - offset) < 3


def test_closed_output_ignores_writes(output):
    output.set_progress(1, 2)
    output.close()
    output.write(b"late")
    output.set_progress(2, 2)
    assert (output.read(0), output.progress()) == ((0, ""), (1, 2))


@pytest.mark.filterwarnings("ignore::DeprecationWarning")
def test_process_that_a_handler_forks_cannot_write():
    output = new_shared_output()
    if not (pid := os.fork()):
        output.write(b"forked")
        output.set_progress(1, 2)
        os._exit(0)
    os.waitpid(pid, 0)
    assert (output.read(0), output.progress()) == ((0, ""), None)


def test_lines_of_threads_stay_whole(output):
    def write(letter):
        for _ in range(1000):
            output.write(letter * 50 + b"\n")

    threads = [threading.Thread(target=write, args=[letter]) for letter in (b"a", b"b", b"c")]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert sorted(output.read(0)[1].split()) == [letter * 50 for letter in "abc" for _ in range(1000)]


def test_shared_bytes_that_change_during_a_read_are_omitted():
    class Overtaken(SharedOutput):
        def end(self):
            end = super().end()
            if end == KEPT_BYTES_MAX:
                self.write(b"b" * 100_000)
            return end

    output = new_shared_output(Overtaken)
    output.write(b"a" * KEPT_BYTES_MAX)
    assert output.read(0) == (100_000, "a" * (KEPT_BYTES_MAX - 100_000))


def test_copy_has_the_same_offsets_and_no_partial_character():
    shared, buffer = new_shared_output(), OutputBuffer()
    # As if the child was killed in the middle of a write.
    shared.write(("€" * 100_000).encode()[:-1])
    buffer.copy_from(shared)
    buffer.add_cause("killed")
    assert buffer.read(299_994) == (299_994, "€\nkilled\n")


def test_buffers_over_their_budget_keep_less(monkeypatch):
    monkeypatch.setattr(_output, "BUDGET_BYTES", KEPT_BYTES_MAX - 1)
    budget, first, second = Budget(), OutputBuffer(), OutputBuffer()
    for buffer in (first, second):
        buffer.budget = budget
        buffer.write(b"a" * 300_000)
    assert budget.used_bytes == KEPT_BYTES_MAX + KEPT_OVER_BUDGET_BYTES_MAX
    assert second.read(0)[0] == 300_000 - KEPT_OVER_BUDGET_BYTES_MAX
    first.release()
    second.write(b"a" * 300_000)
    assert budget.used_bytes == len(second.read(0)[1]) == KEPT_BYTES_MAX


def description_of(log, **completion):
    buffer = OutputBuffer()
    buffer.write(log.encode())
    finish_output(completion, buffer)
    return completion.get("description")


def test_description_has_the_log_and_then_the_cause():
    assert description_of("\n", code=0) is None
    assert description_of("a\nb\n", code=0) == "a\nb"
    assert description_of("", code=1, description="why") == "why"
    assert description_of("a\n", code=1, description="why") == "a\nwhy"


@pytest.mark.parametrize(("code", "size"), [(0, 4096), (1, 16384)])
def test_description_is_cut_within_its_limit(code, size):
    assert description_of("a" * size + "\n", code=code) == "a" * size
    assert description_of("a" * size + "b\n", code=code) == CUT + "a" * (size - 26) + "b"
    for suffix in ("", "a", "aa"):
        cut = description_of(f"{'€' * size}{suffix}\n", code=code)
        assert cut == CUT + "€" * ((size - len(CUT + suffix)) // 3) + suffix


@pytest.fixture
def logger():
    handler = JobLogHandler()
    handler.setFormatter(logging.Formatter("%(levelname)s %(message)s"))
    logging.getLogger().addHandler(handler)
    yield logging.getLogger("application")
    logging.getLogger().removeHandler(handler)


def lines_of(handler):
    execution = Execution(RunningJob(), Mock(), lambda _: None)

    def call():
        with execution:
            handler()

    contextvars.copy_context().run(call)
    return execution.job.logged


def test_log_handler_writes_only_to_the_current_job(logger):
    logger.warning("outside")
    assert lines_of(lambda: logger.warning("row %d", 1)) == ["WARNING row 1"]
    assert lines_of(lambda: logger.error("other")) == ["ERROR other"]


def test_log_handler_omits_a_thread_that_may_serve_other_jobs(logger):
    def serve():
        logger.warning("of any job")
        pool.submit(logger.warning, "of any job, in a pool").result()

    def handler():
        thread = threading.Thread(target=serve)
        thread.start()
        thread.join()
        pool.submit(logger.warning, "of this job").result()

    install()
    with ThreadPoolExecutor() as pool:
        assert lines_of(handler) == ["WARNING of this job"]


def test_log_handler_omits_what_the_client_logs(logger):
    def handler():
        logged = threading.Event()
        loop().post(lambda: (logger.warning("on the client's thread"), logged.set()))
        assert logged.wait(20)
        raise KeyError

    assert lines_of(handler) == []
