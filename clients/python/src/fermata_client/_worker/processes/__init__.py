"""Runs each job in a child process. The supervisor loads this file too, so it imports nothing."""
