"""How the work under a permit ended. The cluster groups a quota's failures by their description."""

import concurrent.futures
from dataclasses import dataclass

from .._base.json import Json, present

# The description of a non-zero code that the cluster does not count as a failure.
WITHDRAWN = "withdrawn"
DESCRIPTION_LENGTH_MAX = 200


def describe(kind: type[BaseException]) -> str:
    """Names an exception's type. Its message is never sent, because it may hold secrets."""
    # Cancellations and exits, including those of Trio and gevent, do not derive from `Exception`.
    if not issubclass(kind, Exception) or issubclass(kind, concurrent.futures.CancelledError):
        return WITHDRAWN
    public = [part for part in str(kind.__module__).split(".") if part != "builtins" and part[:1] != "_"]
    return ".".join([*public, kind.__name__])[:DESCRIPTION_LENGTH_MAX]


@dataclass(slots=True)
class Outcome:
    """The result of one attempt, which succeeds unless it has a failure or a failed status."""

    failed_status: int | None = None
    """The vendor's HTTP status. It takes precedence over whatever then happens to the body."""
    failure: str | None = None
    readings: list[Json] | None = None
    """The limits that the vendor's headers state."""
    refused: Json | None = None
    """A refusal that counts toward slowing the quota."""
    retry_after: float | None = None
    """The delay after a refusal."""
    shares_backoff: bool = True
    """Whether that delay becomes a backoff in the cluster, or pauses only this caller."""
    is_tenant_account: bool = False
    """Whether the vendor's refusal and limits concern only the permit's tenant."""

    def fail(self, description: str | None) -> None:
        """Keeps the first cause."""
        self.failure = self.failure or description

    def report(self) -> Json:
        """The fields of the completion."""
        description, backoff = self.failure, self.retry_after if self.shares_backoff else None
        if self.failed_status:
            description = f"HTTP {self.failed_status}"
        elif description and backoff is not None:
            # The work reported the vendor's refusal and then raised it.
            description = WITHDRAWN
        throttled = None if backoff is None else {"retry_after_s": backoff}
        if throttled and self.is_tenant_account:
            throttled["tenant"] = True
        code = int(description is not None)
        # The limits of a tenant's own account do not concern the whole quota.
        vendor = None if self.is_tenant_account else self.readings or None
        return present(
            code=code, description=description, throttled=throttled, refused=self.refused, vendor=vendor
        )
