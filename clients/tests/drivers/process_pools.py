"""Passes a declared quota, whose name is the argument, to other processes. Each way takes once."""

import multiprocessing
import subprocess
import sys
from concurrent.futures import ProcessPoolExecutor

import cloudpickle
from fermata_client import Fermata, Quota


def use_client(client, name):
    client.quota(name).take()


if __name__ == "__main__":
    client = Fermata()
    quota = client.quota(sys.argv[1], max=1, rate="100/1h")
    for method in ("spawn", "forkserver", "fork"):
        with multiprocessing.get_context(method).Pool(1) as pool:
            pool.apply(Quota.take, [quota])
    with ProcessPoolExecutor(1, multiprocessing.get_context("spawn")) as executor:
        executor.submit(use_client, client, quota.name).result()
        executor.submit(quota.take).result()

    @quota.permit(timeout=30)
    def running():
        return quota.get()["usage"]["running"]

    program = "import pickle, sys; assert pickle.load(sys.stdin.buffer)() == 1"
    subprocess.run([sys.executable, "-c", program], input=cloudpickle.dumps(running), check=True)
