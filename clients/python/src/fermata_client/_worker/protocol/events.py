"""What a driver gives the worker's state machine. Times are in seconds."""

import math
from collections.abc import Collection
from dataclasses import dataclass

from ..._base.json import Json


@dataclass(frozen=True)
class MachineSettings:
    events: Collection[str]
    """Those that have a handler. If there is none, the worker takes any."""
    grace: float
    drain_timeout: float
    requeue: bool
    linger: float
    """For how long after their start the results of jobs that began together wait to share a commit."""
    can_kill: bool
    """Whether a handler can be ended without ending the process."""


@dataclass(slots=True)
class Room:
    """What the handlers can take now. A width counts the jobs that are on their way to a handler."""

    offers: float = math.inf
    """The width up to which offers are confirmed."""
    next_jobs: float = math.inf
    """The width up to which completions ask for the next job."""
    is_busy: bool = False
    is_probing: bool = False
    """Whether it is about to be known, so that results should wait for it."""
    blocked: float = 0
    """For how long no handler has been able to run, if the worker is busy for that reason."""


@dataclass(slots=True)
class Ending:
    """How a handler has returned."""

    completion: Json
    result_bytes: int = 0
    """Of the JSON of its value and description."""
    is_interrupted: bool = False
    """Whether the handler has noticed a stop."""
    is_permanent: bool = False
    """Whether its error is one that a retry would not fix."""
    suspects_child: bool = False
    """Whether the end of a child process may have caused its failure."""
    is_uncalled: bool = False
    """Whether it was stopped before it was called."""
