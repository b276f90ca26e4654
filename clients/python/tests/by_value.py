"""Lets a worker's child process call a handler that a test has defined inside a function."""

import functools

import cloudpickle

_loaded = functools.cache(cloudpickle.loads)


def _call(pickled, job):
    return _loaded(pickled)(job)


def by_value(handler):
    return functools.partial(_call, cloudpickle.dumps(handler))
