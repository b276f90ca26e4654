"""Runs handlers. Only `options` loads before a worker is created."""
