"""What a permit costs. This is the cost that the caller states, and `_vendors` has a metered one."""

from collections.abc import Awaitable, Callable, Hashable, Mapping

from .._base import costs
from .._base.json import Json, present

# Sends a charge to the permit's quota, for its tenant.
SendCharge = Callable[[Json], Awaitable[object]]


class CostSource:
    is_estimate = False
    """Whether the leader fits it to the quota, and ends a wait for it that cannot succeed."""

    def __init__(self, cost: Mapping[str, float] | None) -> None:
        self.settled: dict[str, int] = {}
        self._cost = cost

    def group(self) -> Hashable:
        """A permit does not wait in this process behind those of another group."""
        return ()

    def submission_fields(self) -> Json:
        return present(cost=costs.checked(self._cost) or None)

    def note_accepted(self, job: Json) -> None:
        """Gets the response to a submission."""

    def explain_rejection(self, error: Exception) -> Exception:
        """Returns the error for the caller."""
        return error

    def explain_wait(self, wait: Json) -> str | None:
        """Words an entry of a watch's `waits`."""
        return wait.get("message")

    def completion_fields(self) -> Json:
        return {"cost": dict(self.settled)} if self.settled else {}

    async def charge(self, send: SendCharge) -> None:
        """Follows the completion."""

    def reset(self) -> None:
        """Forgets what the last attempt has cost."""
        self.settled = {}
