"""TCP proxies in front of the nodes' peer ports, which can cut, delay and reset connections."""

import os
import socket
import struct
import time
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from functools import cache
from threading import Event, Thread

HOST = "127.0.0.1"
NETLINK_SOCK_DIAG, SOCK_DIAG_BY_FAMILY, NLM_F_REQUEST = 4, 20, 1
INODE_OFFSET = 84


@dataclass(frozen=True)
class Flow:
    """One direction of a connection, by node. None stands for a dialer that has closed it."""

    sender: int | None
    receiver: int | None
    listener: int


class Network:
    def __init__(self, pids: Callable[[], dict[int, int]]) -> None:
        self._is_cut: Callable[[Flow], bool] | None = None
        self._healed = Event()
        self.delay_s = 0.0
        self._pids = pids
        self._connections: set[socket.socket] = set()

    def proxy(self, node: int, port: int) -> str:
        """Returns a new address that leads to the port."""
        listener = socket.create_server((HOST, 0))

        def accept() -> None:
            while True:
                Thread(target=self._serve, args=(listener.accept()[0], node, port)).start()

        Thread(target=accept, daemon=True).start()
        return f"{HOST}:{listener.getsockname()[1]}"

    def cut(self, is_cut: Callable[[Flow], bool]) -> None:
        self._healed.clear()
        self._is_cut = is_cut

    def heal(self) -> None:
        self._is_cut = None
        self._healed.set()

    def reset_connections(self) -> None:
        shut_down(*self._connections)

    def _serve(self, near: socket.socket, node: int, port: int) -> None:
        self._connections.add(near)
        dialer = cache(lambda: self._dialer(near))
        with suppress(OSError), near, socket.create_connection((HOST, port)) as far:
            responses = Thread(
                target=self._copy, args=(far, near, lambda: Flow(node, dialer(), node))
            )
            responses.start()
            self._copy(near, far, lambda: Flow(dialer(), node, node))
            responses.join()
        self._connections.discard(near)

    def _copy(self, source: socket.socket, to: socket.socket, identify: Callable[[], Flow]) -> None:
        with suppress(OSError):
            to.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while data := source.recv(1 << 18):
                # The data arrives after the partition, as it does when TCP retransmits it.
                if (is_cut := self._is_cut) and is_cut(identify()):
                    self._healed.wait()
                if self.delay_s:
                    time.sleep(self.delay_s)
                to.sendall(data)
        shut_down(source, to)

    def _dialer(self, connection: socket.socket) -> int | None:
        """All nodes have one IP address, so only the socket's owner tells them apart."""
        name = f"socket:[{inode_of_peer(connection)}]"
        for node, pid in self._pids().items():
            for descriptor in os.listdir(f"/proc/{pid}/fd"):
                with suppress(FileNotFoundError):
                    if os.readlink(f"/proc/{pid}/fd/{descriptor}") == name:
                        return node
        return None


def inode_of_peer(connection: socket.socket) -> int:
    """See sock_diag(7). Reading /proc/net/tcp instead is so slow that it causes elections."""
    ports = struct.pack("!HH", connection.getpeername()[1], connection.getsockname()[1])
    host, wildcard = socket.inet_aton(HOST), -1
    request = struct.pack("=BBxxi", socket.AF_INET, socket.IPPROTO_TCP, wildcard)
    request += struct.pack("=4s16s16s4xq", ports, host, host, wildcard)
    header = struct.pack("=IHH8x", 16 + len(request), SOCK_DIAG_BY_FAMILY, NLM_F_REQUEST)
    with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, NETLINK_SOCK_DIAG) as kernel:
        kernel.send(header + request)
        response = kernel.recv(4096)
    is_found = struct.unpack_from("=4xH", response)[0] == SOCK_DIAG_BY_FAMILY
    return int(struct.unpack_from("=I", response, INODE_OFFSET)[0]) if is_found else 0


def shut_down(*connections: socket.socket) -> None:
    for connection in connections:
        with suppress(OSError):
            connection.shutdown(socket.SHUT_RDWR)


def reserve_port() -> socket.socket:
    """A node can listen on this socket's port, and the system gives it to no other process."""
    reservation = socket.socket()
    reservation.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    reservation.bind((HOST, 0))
    return reservation
