"""Gives work that names no tenant that of the permit or job around it."""

from collections.abc import Sequence
from dataclasses import replace

from ._cluster import Cluster
from ._config import QuotaKey
from ._lending import Inherited, Lender, open_blocks
from ._options import NO_TENANT, Options


def resolved(cluster: Cluster, options: Options) -> Options:
    """Adds the defaults of the caller's `context`, and then any inherited tenant."""
    options = options.in_context()
    if options.tenant is not None:
        return options
    blocks, levels = open_blocks(), cluster.process_lenders
    if not (blocks or levels):
        return options
    source = _source(cluster.config.quota_key(options.quota), blocks, levels)
    if source is None:
        return options
    job = next((block for block in blocks if block.is_job), source)
    if isinstance(source, Inherited) and source.tenant != job.tenant:
        # A thread borrows from the job, whose tenant the cluster would prefer to an inherited one.
        return replace(options, tenant=source.tenant or NO_TENANT)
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
