"""Clusters, drivers and stand-in servers for the shared client tests."""
