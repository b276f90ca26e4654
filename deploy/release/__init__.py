"""Builds the release packages. The wheel's build hook in deploy/pypi shares this code."""
