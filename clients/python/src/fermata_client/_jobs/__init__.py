"""Submitting a job, reading it, and the job as its handler sees it."""
