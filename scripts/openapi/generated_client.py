"""Launches, waits for and completes jobs with a client generated from the schema."""

import os

from generated import AuthenticatedClient, models
from generated.api.jobs import (
    complete_job,
    confirm_job,
    explain_job,
    get_job,
    launch_job,
)

client = AuthenticatedClient(os.environ["FERMATA_URL"], os.environ["FERMATA_API_KEY"])
limits = [
    models.JobLimit(type_=models.JobLimitType.JOB, amount=1, cap_key="generated"),
    models.QueueLimit(type_=models.QueueLimitType.QUEUE, amount=1),
]


def launch(job: str) -> models.JobView | models.Problem:
    body = models.LaunchRequest(id=job, executor=models.Executor.CALLER, limits=limits)
    return launch_job.sync(client=client, body=body)


assert launch("first").state == models.JobState.STARTING
assert launch("second").state == models.JobState.QUEUED
assert not explain_job.sync("second", client=client).gates[0].open_
assert launch("third").code == models.ErrorCode.QUEUE_FULL
for job in ("first", "second"):
    attempt = get_job.sync(job, client=client, wait=models.Wait.START).attempt
    confirm_job.sync(job, client=client, body=models.StartedRequest(attempt=attempt))
    result = models.CompletedRequest(attempt=attempt, code=0)
    complete_job.sync(job, client=client, body=result)
    ended = get_job.sync(job, client=client, wait=models.Wait.END)
    assert (ended.state, ended.code) == (models.JobState.COMPLETE, 0), ended
