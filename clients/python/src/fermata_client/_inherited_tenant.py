"""Gives work that names no tenant that of the permit or job around it."""

from collections.abc import Sequence
from dataclasses import replace

from ._cluster import Cluster
from ._config import QuotaKey
from ._lending import Lender, open_blocks
from ._options import Options


def resolved(cluster: Cluster, options: Options) -> Options:
    """Adds the defaults of the caller's `context`, and then any inherited tenant."""
    options = options.in_context()
    if options.tenant is not None:
        return options
    blocks, levels = open_blocks(), cluster.process_lenders
    if not (blocks or levels):
        return options
    tenant = _inherited(cluster.config.quota_key(options.quota), blocks, levels)
    return options if tenant is None else replace(options, tenant=tenant, is_tenant_inherited=True)


def _inherited(key: QuotaKey, blocks: Sequence[Lender], levels: Sequence[Lender]) -> str | None:
    def has_quota(lender: Lender) -> bool:
        return bool(key.name) and lender.key.matches(key)

    for block in blocks:
        # What encloses a worker does not enclose its jobs, which belong to many tenants.
        if has_quota(block) or block.is_job:
            return block.tenant
    if level := next(filter(has_quota, levels), None):
        return level.tenant
    jobs_first = sorted(levels, key=lambda level: not level.is_job)
    return next((level.tenant for level in jobs_first if level.tenant), None)
