"""The one exception that contains jobs."""

from collections.abc import Sequence

from .._errors import FermataError
from .job import AsyncJob, Job


class SubmitManyError(FermataError):
    """Some items of `submit_many` failed. The others are jobs, so do not submit those again."""

    # A failure's description names the public parts of its exception's module.
    __module__ = "fermata_client"

    def __init__(self, message: str, outcomes: Sequence[Job | AsyncJob | FermataError] = ()) -> None:
        super().__init__(message)
        self.outcomes = list(outcomes)
        """The job or the error of each item, in order."""
