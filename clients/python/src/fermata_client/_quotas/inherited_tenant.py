"""Gives work that names no tenant that of the permit or job around it."""

import itertools
from collections.abc import Sequence
from dataclasses import replace

from .._base.options import NO_TENANT, Options
from .._base.runtime import now
from .._cluster import Cluster
from .._config import QuotaKey
from .._context import origin
from .._context.defaults import in_context
from .._context.lender import Lender
from .._context.lending import Inherited, open_blocks
from .._errors import ApiError, FermataError, Unavailable
from .._http.call import Call, path

# A quota's ancestors are read again after this long.
LINEAGE_KEEP_S = 60


def resolved(cluster: Cluster, options: Options) -> Options:
    """Adds the defaults of the caller's `context`, and then any inherited tenant."""
    options = in_context(options)
    if options.tenant is not None:
        return options
    blocks, ended_job = open_blocks(), origin.current().ended_job
    levels = () if ended_job else cluster.process_lenders
    if (blocks or levels) and (source := _source(cluster.config.quota_key(options.quota), blocks, levels)):
        return _with_tenant_of(source, blocks, options)
    if ended_job:
        raise FermataError(
            f"this thread or task was started by job {ended_job.id} of tenant {ended_job.tenant!r}, which "
            "has ended, and it may be serving other jobs by now; pass tenant=... or tenant=NO_TENANT, or "
            "make the call inside context(tenant=...)"
        )
    return options


def _with_tenant_of(source: Lender, blocks: Sequence[Lender], options: Options) -> Options:
    job = next((block for block in blocks if block.is_job), source)
    if isinstance(source, Inherited) and source.tenant != job.tenant:
        # A thread borrows from the job, whose tenant the cluster would prefer to an inherited one.
        return replace(options, tenant=source.tenant or NO_TENANT, is_tenant_inherited=False)
    return replace(options, tenant=source.tenant, is_tenant_inherited=source.tenant is not None)


def _source(key: QuotaKey, blocks: Sequence[Lender], levels: Sequence[Lender]) -> Lender | None:
    """The permit or job whose tenant applies."""

    def has_quota(lender: Lender) -> bool:
        return bool(key.name) and lender.key.matches(key)

    for block in blocks:
        # What encloses a worker does not enclose its jobs, which belong to many tenants.
        if has_quota(block) or block.is_job:
            return block
    if level := next(filter(has_quota, levels), None):
        return level
    jobs_first = sorted(levels, key=lambda level: not level.is_job)
    return next((level for level in jobs_first if level.tenant), None)


class Relatives:
    """Gives a thread's permit the tenant of a block whose quota has a common ancestor with its own.

    The cluster does that for a permit that borrows from the block, but a thread must not borrow.
    """

    def __init__(self, cluster: Cluster, options: Options, blocks: Sequence[Lender]) -> None:
        self._cluster, self._options, self._blocks = cluster, options, blocks
        key = cluster.config.quota_key(options.quota)
        nearer = itertools.takewhile(lambda block: not (block.is_job or block.key.matches(key)), blocks)
        self._candidates = [block for block in nearer if block.tenant and block.key.urls & key.urls]

    @classmethod
    def around(cls, cluster: Cluster, options: Options) -> "Relatives | None":
        """Takes resolved options. Returns None if no such block could change their tenant."""
        is_named = options.tenant is not None and not options.is_tenant_inherited
        if is_named or not origin.current().lenders:
            return None
        found = cls(cluster, options, open_blocks())
        matters = any(isinstance(it, Inherited) and it.tenant != options.tenant for it in found._candidates)
        return found if matters else None

    async def resolved(self) -> Options:
        lineage = await self._lineage(self._options.quota)
        for block in self._candidates:
            if lineage & await self._lineage(block.key.name):
                return _with_tenant_of(block, self._blocks, self._options)
        return self._options

    async def _lineage(self, quota: str) -> set[str]:
        lineages = self._cluster.lineages
        read_at, known = lineages.get(quota, (0, None))
        if known and now() < read_at + LINEAGE_KEEP_S:
            return known
        try:
            body = await self._cluster.sender.send(Call("GET", path("quotas", quota), fail_open_quota=quota))
        except Unavailable:
            if known:
                return known
            raise
        except ApiError as error:
            is_gone = error.status == 404 and quota != self._options.quota
            if error.status != 403 and not is_gone:
                raise
            return {quota}
        for name in [name for name, (read_at, _) in lineages.items() if now() > read_at + LINEAGE_KEEP_S]:
            del lineages[name]
        lineage = {quota, *(body.get("usage") or {}).get("ancestors", [])}
        lineages[quota] = (now(), lineage)
        return lineage
