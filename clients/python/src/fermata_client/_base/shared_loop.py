"""The event loop that the `async def` tasks of the synchronous client share, one per process.

A call of that client blocks its thread, perhaps for a slot that another task of the loop holds. So if the
call lasts, its thread *steps aside*, in the middle of a callback, and a new thread runs the loop meanwhile.
Only one thread at a time has the turn to run callbacks.
"""

import asyncio
import contextlib
import contextvars
import os
import sys
import threading
from collections import deque
from collections.abc import Callable
from typing import Any

from . import green
from .runtime import Blocked, Selector

# Most calls end sooner, so tasks rarely change threads.
STEP_ASIDE_AFTER_S = 0.1

if sys.platform == "win32":
    _DefaultLoop = asyncio.ProactorEventLoop
else:
    _DefaultLoop = asyncio.SelectorEventLoop


class SharedLoop(_DefaultLoop):
    _ready: deque[asyncio.Handle]
    _run_once: Callable[[], None]

    def __init__(self) -> None:
        if sys.platform == "win32":
            super().__init__()
        else:
            # gevent's selector would belong to one thread.
            super().__init__(Selector())
        self._waiting: deque[Blocked] = deque()
        """The threads that want their turn back. The loop's own is last, because it never ends."""
        self._own_thread: int | None = None

    def start(self) -> None:
        # The thread serves every job, so it must inherit nothing from the first.
        contextvars.Context().run(green.start_thread, self._serve, "fermata-tasks")

    def wait_for(self, caller: Blocked) -> Any:
        """Blocks the running callback, but not the loop."""
        caller.wait(STEP_ASIDE_AFTER_S)
        if not caller.is_done:
            self._step_aside(caller.wait)
        return caller.result()

    def _serve(self) -> None:
        self._own_thread = threading.get_ident()
        while True:
            # One job's callback must not end the loop for the others.
            with contextlib.suppress(SystemExit, KeyboardInterrupt):
                self.run_forever()

    def _stand_in(self, hooks: Any) -> None:
        asyncio._set_running_loop(self)
        sys.set_asyncgen_hooks(*hooks)
        self._thread_id = threading.get_ident()
        while not self._waiting:
            with contextlib.suppress(SystemExit, KeyboardInterrupt):
                self._run_once()
        self._pass_turn()

    def _pass_turn(self) -> None:
        if self._waiting:
            self._waiting.popleft().complete(None, None)
        else:
            hooks = sys.get_asyncgen_hooks()
            contextvars.Context().run(green.start_thread, lambda: self._stand_in(hooks), "fermata-tasks")

    def _step_aside(self, wait: Callable[[], object]) -> None:
        task, callbacks, turn = asyncio.current_task(), len(self._ready), Blocked()
        if task:
            asyncio._leave_task(self, task)
        try:
            self._pass_turn()
            wait()
            self.call_soon_threadsafe(self._queue, turn, threading.get_ident())
            turn.wait()
        finally:
            self._thread_id = threading.get_ident()
            if task:
                asyncio._enter_task(self, task)
        # The interrupted iteration has counted the callbacks that others have run since, and takes that many.
        for _ in range(callbacks - len(self._ready)):
            self.call_soon(_nothing)

    def _queue(self, turn: Blocked, thread: int) -> None:
        if thread == self._own_thread:
            self._waiting.append(turn)
        else:
            self._waiting.appendleft(turn)
        if threading.get_ident() == self._own_thread:
            self._step_aside(_nothing)


def _nothing() -> None:
    pass


# A forked child keeps its parent's, whose tasks would otherwise run their cleanup when they are collected.
_loops: dict[int, SharedLoop] = {}


def shared_loop() -> SharedLoop:
    """It outlasts a worker, as do the application's clients that are bound to it."""
    if (pid := os.getpid()) not in _loops:
        new = SharedLoop()
        if _loops.setdefault(pid, new) is new:
            new.start()
        else:
            new.close()
    return _loops[pid]


def result_of(caller: Blocked) -> Any:
    running = asyncio._get_running_loop()
    return running.wait_for(caller) if isinstance(running, SharedLoop) else caller.result()
