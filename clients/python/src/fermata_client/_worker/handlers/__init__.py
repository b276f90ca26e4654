"""Calls handlers, and turns what they do into results. The supervisor loads this file too."""
