"""Tasks: functions that declare their event, and whose arguments are a job's params."""
