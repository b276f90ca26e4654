"""Runs the synchronous driver with monkey-patching: `green_driver.py gevent|eventlet OPTIONS`."""

import os
import runpy
import select
import sys
import time

library, sys.argv[1] = sys.argv[1], "sync"
blocking_sleep, blocking_read = time.sleep, os.read

if library == "gevent":
    from gevent import monkey

    monkey.patch_all()
else:
    import eventlet

    eventlet.monkey_patch()


def read_input(descriptor, size):
    select.select([sys.stdin], [], [])
    return blocking_read(descriptor, size)


# Spawned calls run while the driver waits for a command, and `block` stops the whole hub.
os.read, time.sleep = read_input, blocking_sleep
runpy.run_path(os.path.join(os.path.dirname(__file__), "driver.py"))
