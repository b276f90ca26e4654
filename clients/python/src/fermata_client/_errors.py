"""The package's exceptions. They can be pickled, which Celery and multiprocessing need."""

from typing import Any

# A node does not know a field, a path or a method of the request.
_UNKNOWN_TO_NODE = ("unknown_field", "not_found", "method_not_allowed")
_UPGRADE_HINT = "; the node may be older than this client: upgrade nodes before clients"


class FermataError(Exception):
    """The base of this package's errors."""


class QuotaTimeout(FermataError):
    """The quota was not granted in time. `retry_after` is a lower bound in seconds, if one is known."""

    def __init__(self, message: str, retry_after: float | None = None) -> None:
        super().__init__(message)
        self.retry_after = retry_after


class QueueFull(QuotaTimeout):
    """The quota's queue had no room to wait."""

    is_tenant_limit: bool = False
    """Whether the tenant has reached `per_tenant.queue`, so that others may still find room."""


class Unavailable(FermataError):
    """No leader responded in time. The request may have taken effect."""

    job_id: str | None = None
    """After `submit`, the ID with which it is safe to submit again."""


class ApiError(FermataError):
    """The cluster rejected a request. Match on `code`; `problem` is the whole response."""

    def __init__(self, status: int, problem: dict[str, Any]) -> None:
        super().__init__(status, problem)
        self.status = status
        self.problem = problem
        self.code: str = problem.get("code", "unexpected_response")
        if status in (401, 403) and self.code == "invalid_request":
            self.code = problem.get("reason") or self.code
        self.detail: str = problem.get("detail", "")
        self.field: str | None = problem.get("field")

    def __str__(self) -> str:
        hint = _UPGRADE_HINT if self.code in _UNKNOWN_TO_NODE else ""
        return f"{self.detail} ({self.status} {self.code}){hint}"


class LeaseLost(FermataError):
    """The permit is not held any more, so its work must stop."""


class JobStopped(FermataError):
    """The handler's job was cancelled, or must stop for another reason."""
