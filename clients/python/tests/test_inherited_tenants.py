"""The tenant of work that names none, also in a handler's threads and pools."""

import asyncio
import contextvars
import json
import multiprocessing
import subprocess
import sys
import threading
from concurrent.futures import Future, ProcessPoolExecutor, ThreadPoolExecutor
from multiprocessing.pool import ThreadPool

import httpx2
import pytest
from conftest import together

from fermata_client import NO_TENANT, AsyncFermata, Fermata, FermataError, RunningJob
from fermata_client._base.options import Options
from fermata_client._context.lending import JobLender
from fermata_client._context.propagation import install
from fermata_client._quotas.inherited_tenant import resolved
from fermata_client._worker.handlers.execution import Execution

FIELDS = ("tenant", "tenant_inherited", "no_tenant")
ACME = {"tenant": "acme", "tenant_inherited": True}


@pytest.fixture
def fermata():
    install()
    with Fermata() as fermata:
        yield fermata


def in_job(fermata, tenant, handler):
    """Runs a function as a worker would, and returns its result."""
    lender, results = JobLender(fermata._cluster.config, f"job-{tenant}", 1, tenant), []
    execution = Execution(RunningJob(tenant=tenant), lender, lambda _: None)

    def call():
        with execution:
            results.append(handler())

    contextvars.copy_context().run(call)
    assert execution.result == {"code": 0, "finished": True}
    return results[0]


def sent(node):
    """The tenant's fields of each submission, take and charge."""
    actions = ("/jobs", "/take", "/charge")
    bodies = [body for request, body in node.requests if request.url.path.endswith(actions)]
    return [{name: body[name] for name in FIELDS if name in body} for body in bodies]


def spend(fermata, **options):
    """Makes three submissions, and then three takes and charges."""
    quota, vendor = fermata.quota("q"), httpx2.MockTransport(lambda _: httpx2.Response(200))
    quota.acquire(**options).release()
    quota.http_client(inner=vendor, **options).get("http://vendor.invalid")
    fermata.submit("sync", **options)
    for use in (quota.take, quota.try_take, quota.charge):
        use(**options)


def own_tenant(_=None):
    return resolved(Fermata()._cluster, Options("q")).tenant


def test_every_call_inherits_the_jobs_tenant(node, fermata):
    in_job(fermata, "acme", lambda: spend(fermata))
    assert sent(node) == [ACME] * 6


@pytest.mark.parametrize("in_context", [False, True])
def test_named_tenant_or_none_replaces_the_jobs(node, fermata, in_context):
    def handler():
        for tenant in ("globex", NO_TENANT):
            with fermata.context(tenant=tenant if in_context else "other"):
                spend(fermata, tenant=None if in_context else tenant)

    in_job(fermata, "acme", handler)
    assert sent(node) == [{"tenant": "globex"}] * 6 + [{"no_tenant": True}] * 3 + [{}] * 3


def test_block_gives_its_tenant_or_none_to_its_own_quota(node, fermata):
    def handler():
        for tenant in ("globex", NO_TENANT):
            with fermata.quota("q").permit(tenant=tenant):
                fermata.quota("q").take()
                fermata.quota("r").take()

    in_job(fermata, "acme", handler)
    assert sent(node) == [
        {"tenant": "globex"},
        ACME | {"tenant": "globex"},
        ACME,
        {"no_tenant": True},
        {},
        ACME,
    ]


def test_backoff_and_credit_inherit_nothing(node, fermata):
    in_job(fermata, "acme", lambda: (fermata.quota("q").backoff(1), fermata.quota("q").credit("5/day")))
    assert ["tenant" in body for _, body in node.requests] == [False, False]


@pytest.mark.parametrize(("job_tenant", "other"), [("acme", "acme"), (None, "globex")])
def test_levels_give_the_quotas_tenant_then_the_jobs_then_any(node, monkeypatch, job_tenant, other):
    levels = [{"quota": ""}, {"quota": "q"}, {"quota": "r", "tenant": "globex"}]
    levels.append({"quota": "", "tenant": job_tenant, "attempt": 1})
    monkeypatch.setenv("FERMATA_ENCLOSING", json.dumps(levels))
    with Fermata() as fermata:
        for quota in "qrs":
            fermata.quota(quota).charge()
        fermata.submit("sync")
    assert [body.get("tenant") for body in sent(node)] == [None, "globex", other, other]


def test_list_of_takes_has_only_inherited_or_only_named_tenants(node, monkeypatch):
    async def main():
        async with AsyncFermata() as fermata:
            quota = fermata.quota("q")
            await quota.charge()
            await asyncio.gather(*await together([quota.try_take(tenant=it) for it in [None, "own"] * 2]))

    monkeypatch.setenv("FERMATA_ENCLOSING", json.dumps([{"quota": "q", "tenant": "acme"}]))
    asyncio.run(main())
    assert [{name: body[name] for name in body.keys() - {"costs"}} for body in node.bodies("take")] == [
        {"tenants": ["acme"] * 2, "tenant_inherited": True},
        {"tenants": ["own"] * 2},
    ]


@pytest.mark.filterwarnings("ignore:.*multi-threaded.*fork")
@pytest.mark.parametrize(
    "create",
    [ThreadPoolExecutor, ThreadPool, ProcessPoolExecutor, multiprocessing.Pool],
    ids=lambda it: it.__name__,
)
def test_task_of_a_shared_pool_belongs_to_its_submitter(fermata, create):
    def tenants(pool):
        return list(pool.map(own_tenant, [1]))

    def first_job():
        with fermata.context(tenant="globex"):
            pool = create(1)
            assert tenants(pool) == ["globex"]
        with pool:
            # An empty context is outside any job, while this one still runs.
            other = contextvars.Context()
            return (
                tenants(pool)
                + other.run(in_job, fermata, "initech", lambda: tenants(pool))
                + other.run(tenants, pool)
            )

    assert in_job(fermata, "acme", first_job) == ["acme", "initech", None]


def test_task_outlasts_its_job_but_a_thread_leaves_one_without_a_tenant(fermata):
    has_looked, has_ended, seen = threading.Event(), threading.Event(), []

    def look_twice():
        seen.append(own_tenant())
        has_looked.set()
        has_ended.wait()
        seen.append(own_tenant())

    def handler():
        with fermata.context(tenant="globex"):
            thread = threading.Thread(target=look_twice)
            thread.start()
        has_looked.wait()
        return thread

    with ThreadPoolExecutor() as pool:
        thread = in_job(fermata, None, handler)
        task = in_job(fermata, "acme", lambda: pool.submit(lambda: has_ended.wait() and own_tenant()))
        has_ended.set()
        thread.join()
    assert (seen, task.result()) == (["globex", None], "acme")


def test_run_in_executor_belongs_to_the_job(fermata):
    async def handler():
        return await asyncio.get_running_loop().run_in_executor(None, own_tenant)

    assert in_job(fermata, "acme", lambda: asyncio.run(handler())) == "acme"


@pytest.mark.parametrize(("borrow", "lender"), [(True, "job-acme"), (False, None)])
def test_task_has_an_open_blocks_tenant_but_borrows_only_from_the_job(node, fermata, borrow, lender):
    def handler():
        quota = fermata.quota("q")
        with ThreadPoolExecutor() as pool, quota.permit(tenant="globex", borrow=borrow):
            pool.submit(lambda: quota.acquire().release()).result()

    in_job(fermata, "acme", handler)
    assert [(body["tenant"], body.get("borrows")) for body in node.bodies("jobs")] == [("globex", lender)] * 2


@pytest.mark.parametrize(
    ("tenant", "fields"), [("globex", {"tenant": "globex"}), (NO_TENANT, {"no_tenant": True}), (None, ACME)]
)
def test_task_names_a_blocks_tenant_that_differs_from_its_lenders(node, fermata, tenant, fields):
    """The cluster would prefer the lender's tenant to one that is marked as inherited."""

    def handler():
        quota = fermata.quota("q")
        with ThreadPoolExecutor() as pool, quota.permit(tenant=tenant):
            pool.submit(lambda: quota.acquire().release()).result()

    in_job(fermata, "acme", handler)
    assert sent(node) == [fields] * 2


def test_asyncio_task_leaves_its_job_when_that_ends(node, fermata):
    """A batcher that a cancelled job has started must go on to serve the other jobs."""
    lender = JobLender(fermata._cluster.config, "first", 1, "acme")
    execution = Execution(RunningJob(tenant="acme"), lender, lambda _: None)
    execution.attempt.traceparent = f"00-{'1' * 32}-{'2' * 16}-01"

    async def batcher(has_ended):
        await has_ended.wait()
        with pytest.raises(RuntimeError, match="only in a running job"):
            fermata.current_job()
        with pytest.raises(FermataError, match="tenant 'acme', which has ended"):
            fermata.quota("q").acquire()
        await asyncio.to_thread(lambda: fermata.quota("q").acquire(tenant=NO_TENANT).release())

    async def handler(has_ended):
        with execution:
            task = asyncio.create_task(batcher(has_ended))
            execution.attempt.stop("it was cancelled")
        return task

    async def main():
        has_ended = asyncio.Event()
        task = await asyncio.create_task(handler(has_ended))
        has_ended.set()
        await task

    asyncio.run(main())
    ((request, body),) = [it for it in node.requests if it[0].url.path == "/v1/jobs"]
    assert not body.keys() & {"tenant", "borrows", "traceparent"}
    assert "traceparent" not in request.headers


def on_thread(function):
    """Starts a plain thread. The result is a function that joins it, and returns or raises as it did."""
    future = Future()

    def run():
        try:
            future.set_result(function())
        except Exception as error:
            future.set_exception(error)

    threading.Thread(target=run).start()
    return lambda: future.result(20)


def on_pool(function):
    with ThreadPoolExecutor() as pool:
        return pool.submit(function).result


def after_job(fermata, function):
    """Calls a function on a thread that acme's job has left behind."""
    has_ended = threading.Event()
    join = in_job(fermata, "acme", lambda: on_thread(lambda: has_ended.wait() and function()))
    has_ended.set()
    return join()


CALLS = {
    "permit": lambda fermata: fermata.quota("q").acquire(),
    "take": lambda fermata: fermata.quota("q").take(),
    "try_take": lambda fermata: fermata.quota("q").try_take(),
    "charge": lambda fermata: fermata.quota("q").charge(),
    "http": lambda fermata: (
        fermata.quota("q").http_client(inner=httpx2.MockTransport(None)).get("http://a.invalid")
    ),
    "submit": lambda fermata: fermata.submit("sync"),
    "submit_many": lambda fermata: fermata.submit_many([{"event": "sync"}]),
    "thread": lambda _: on_thread(own_tenant)(),
    "pool": lambda _: on_pool(own_tenant)(),
}


@pytest.mark.parametrize("call", CALLS)
def test_call_after_its_job_has_ended_is_refused(node, fermata, call):
    with pytest.raises(FermataError, match=r"tenant 'acme', which has ended.*NO_TENANT"):
        after_job(fermata, lambda: CALLS[call](fermata))
    assert not sent(node)


def test_call_after_its_job_has_ended_can_name_a_tenant_or_none(node, fermata):
    def work():
        spend(fermata, tenant="globex")
        with fermata.context(tenant=NO_TENANT):
            spend(fermata)
        with fermata.quota("q").permit(tenant="acme"):
            fermata.quota("q").take()

    after_job(fermata, work)
    assert [it.get("tenant") for it in sent(node)] == ["globex"] * 6 + [None] * 6 + ["acme"] * 2


@pytest.mark.parametrize("block", ["fermata.context(tenant='acme')", "quota.permit(tenant='acme')"])
def test_pool_inherits_in_a_process_without_a_worker(block):
    program = f"""
import conftest
from concurrent.futures import ThreadPoolExecutor
node = conftest.Node()
conftest.Connections.exchange, conftest.Direct._connect = node.exchange, lambda *_: None
fermata = conftest.Fermata("http://127.0.0.1:0")
quota = fermata.quota("q")
with ThreadPoolExecutor(1) as pool:
    with {block}:
        pool.submit(quota.charge).result()
    pool.submit(quota.charge).result()
assert [body.get("tenant") for body in node.bodies("charge")] == ["acme", None]
"""
    subprocess.run([sys.executable, "-c", f"import sys; sys.path[:] = {sys.path!r}{program}"], check=True)


@pytest.mark.parametrize("create", [ThreadPoolExecutor, ThreadPool], ids=lambda it: it.__name__)
def test_pool_outside_a_job_has_each_callers_tenant(fermata, create):
    def tenants():
        return list(pool.map(lambda _: (own_tenant(), on_thread(own_tenant)()), [1]))

    with fermata.context(tenant="acme"):
        pool = create(1)
        assert tenants() == [("acme", "acme")]
        with pool:
            with fermata.context(tenant="globex"):
                assert tenants() == [("globex", "globex")]
            assert contextvars.Context().run(tenants) == [(None, None)]


def test_thread_outside_a_job_has_a_blocks_tenant_until_its_end(fermata):
    has_ended = threading.Event()
    with fermata.context(priority=1):
        with fermata.context(tenant="acme"):
            assert on_thread(own_tenant)() == "acme"
            join = on_thread(lambda: has_ended.wait() and own_tenant())
        has_ended.set()
        assert join() is None


@pytest.mark.parametrize("start", [on_thread, on_pool])
@pytest.mark.parametrize("job", ["outside", None, "initech"])
def test_threads_permit_has_the_tenant_of_a_block_with_a_common_ancestor(node, fermata, start, job):
    def define(request, _):
        if request.method == "GET":
            ancestors = [] if request.url.path.endswith("/unrelated") else ["vendor"]
            return httpx2.Response(200, json={"usage": {"ancestors": ancestors}})

    def work():
        with fermata.quota("q").permit(tenant="acme"):
            for name in ("sibling", "unrelated"):
                start(lambda name=name: fermata.quota(name).acquire().release())()

    node.intercept = define
    work() if job == "outside" else in_job(fermata, job, work)
    block, sibling, unrelated = node.bodies("jobs")
    assert (sibling["tenant"], unrelated.get("tenant")) == ("acme", job if job == "initech" else None)
    assert sibling.get("borrows") != block["id"]
