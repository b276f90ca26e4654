"""A task that gains an argument if `OPTIONS` has `is_new`. `PREFIX` ends its function's name."""

import json
import os
import sys

from fermata_client import Fermata

fermata = Fermata()


def old(to: str) -> str:
    return to


def new(to: str, cc: str = "") -> str:
    return f"{to},{cc}"


function = new if json.loads(os.environ["OPTIONS"]).get("is_new") else old
function.__name__ = f"send_{os.environ['PREFIX']}"
send = fermata.task(retries=0)(function)

if sys.argv[1] == "work":
    fermata.worker(max_jobs=2).run()
else:
    print(send.submit(**json.loads(sys.argv[2])).id)
