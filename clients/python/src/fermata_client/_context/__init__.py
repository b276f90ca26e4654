"""What the running code works for: a job, a tenant and enclosing permits."""
