"""The options of permits and takes."""

import dataclasses
import enum
import math
from collections.abc import Mapping
from dataclasses import dataclass
from datetime import timedelta
from typing import Final, TypedDict

from . import costs
from .json import Json
from .runtime import now

DURATION_MAX_S = 366 * 86400


class NoTenant(enum.Enum):
    NO_TENANT = "NO_TENANT"


NO_TENANT: Final = NoTenant.NO_TENANT
"""As `tenant`, says that the work has none, although its context, event or job may have one."""

Tenant = str | NoTenant | None
Duration = float | timedelta
"""A number is in seconds."""


def integer(field: str, value: float) -> int:
    if not (costs.is_number(value) and value % 1 == 0):
        raise TypeError(f"{field}: expected an integer, got {value!r}")
    return int(value)


def boolean(field: str, value: bool) -> bool:
    if not isinstance(value, bool):
        raise TypeError(f"{field}: expected True or False, got {value!r}")
    return value


def seconds(field: str, value: float) -> float:
    if not costs.is_number(value):
        raise TypeError(f"{field}: expected a number of seconds, got {value!r}")
    return value


def whole_seconds(field: str, value: Duration) -> int:
    """Rounds up, so that nothing happens early."""
    if not -1 < (length := _length(field, value)) < math.inf:
        raise ValueError(f"{field}: expected at least 0 seconds, got {value!r}")
    return math.ceil(length)


def delay_seconds(value: Duration) -> int:
    """A delay until a time that has passed is negative, and means at once."""
    return 0 if _length("delay", value) < 0 else whole_seconds("delay", value)


def _length(field: str, value: Duration) -> float:
    return value.total_seconds() if isinstance(value, timedelta) else seconds(field, value)


class TryTakeOptions(TypedDict, total=False):
    cost: Mapping[str, float] | None
    """The amount of each unit. The default is 1, and fractions are rounded up."""
    tenant: Tenant
    priority: int
    """From -100 to 100, highest first."""


class TakeOptions(TryTakeOptions, total=False):
    timeout: float | None
    """Seconds to wait in the queue. 0 means now or never, and None for ever."""


class PermitOptions(TakeOptions, total=False):
    lease: int
    """Seconds for which the permit outlives a process that stops renewing it."""
    borrow: bool
    """Whether it may use the slots of the enclosing permits."""


@dataclass(slots=True)
class Options:
    """Checked options with their defaults."""

    quota: str
    cost: Mapping[str, float] | None = None
    tenant: Tenant = None
    priority: int | None = None
    timeout: float | None = None
    lease: int = 30
    borrow: bool = True
    is_tenant_inherited: bool = False
    """Whether the tenant is only that of the enclosing permit or job."""

    def __post_init__(self) -> None:
        self.cost = costs.checked(self.cost)
        if self.priority is not None:
            self.priority = integer("priority", self.priority)
        if not (self.tenant is None or isinstance(self.tenant, str | NoTenant)):
            raise TypeError(f"tenant: expected a string, got {self.tenant!r}")
        if self.timeout is not None and not seconds("timeout", self.timeout) >= 0:
            raise ValueError(f"timeout: expected None or at least 0 seconds, got {self.timeout!r}")
        if not 1 <= seconds("lease", self.lease) <= DURATION_MAX_S:
            raise ValueError(f"lease: expected 1 second to 366 days, got {self.lease!r}")
        self.lease = math.ceil(self.lease)
        boolean("borrow", self.borrow)

    def or_defaults(self, defaults: "Options | None") -> "Options":
        if defaults is None:
            return self
        tenant = defaults.tenant if self.tenant is None else self.tenant
        priority = defaults.priority if self.priority is None else self.priority
        return dataclasses.replace(self, tenant=tenant, priority=priority)

    @property
    def tenant_name(self) -> str | None:
        return None if self.tenant is NO_TENANT else self.tenant

    def tenant_fields(self, is_submission: bool) -> Json:
        """Only a submission can get a tenant from elsewhere, so only it has to decline one."""
        if self.tenant is NO_TENANT:
            return {"no_tenant": True} if is_submission else {}
        if self.is_tenant_inherited:
            return {"tenant": self.tenant, "tenant_inherited": True}
        return {} if self.tenant is None else {"tenant": self.tenant}

    def deadline(self) -> float:
        return math.inf if self.timeout is None or self.timeout > DURATION_MAX_S else now() + self.timeout
