"""Sends the records of `logging` to the output of jobs."""

import logging

from .._base.runtime import is_on_loop, log
from .._context import origin as _origin


class JobLogHandler(logging.Handler):
    """Writes each record to the job whose handler has logged it, and drops any other.

    It must run on the thread that logs, so add it to a logger, and not to a `QueueListener`.
    """

    def emit(self, record: logging.LogRecord) -> None:
        origin = _origin.current()
        # A thread that one job has started may serve others, whose records that job's readers must not see.
        attempt = None if origin.may_be_shared else origin.attempt
        # The client logs in a job's context too, as when its handler fails. That is for the operator.
        if attempt is None or record.name == log.name or is_on_loop():
            return
        try:
            attempt.log(self.format(record))
        except Exception:
            self.handleError(record)
