"""A TCP proxy on loopback that delays the traffic between nodes. It runs in a process of its own."""

import asyncio
import multiprocessing
import socket
import time
from contextlib import ExitStack, suppress
from ctypes import c_double
from functools import partial

READ_BYTES = 256 * 1_024


async def relay(reader: asyncio.StreamReader, writer: asyncio.StreamWriter, round_trip_ms: c_double) -> None:
    """Copies one direction of a connection. Reading continues while data waits, so the delay limits no bandwidth."""
    queue: asyncio.Queue[tuple[float, bytes]] = asyncio.Queue()

    async def receive() -> None:
        with suppress(OSError):
            while data := await reader.read(READ_BYTES):
                queue.put_nowait((time.monotonic() + round_trip_ms.value / 2_000, data))
        queue.put_nowait((0, b""))

    async def deliver() -> None:
        while True:
            due, data = await queue.get()
            await asyncio.sleep(due - time.monotonic())
            if not data or writer.is_closing():
                return writer.close()
            writer.write(data)

    await asyncio.gather(receive(), deliver())


async def serve(listeners: dict[int, socket.socket], round_trip_ms: c_double) -> None:
    async def connect(port: int, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            node_reader, node_writer = await asyncio.open_connection("127.0.0.1", port)
        except OSError:
            return writer.close()
        # asyncio disables Nagle's algorithm only on sockets that it has created.
        writer.get_extra_info("socket").setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        await asyncio.gather(relay(reader, node_writer, round_trip_ms), relay(node_reader, writer, round_trip_ms))

    servers = [await asyncio.start_server(partial(connect, port), sock=sock) for port, sock in listeners.items()]
    await asyncio.gather(*(server.serve_forever() for server in servers))


class DelayProxy:
    """Listens on one new port for each given port. Setting `round_trip_ms.value` also affects open connections."""

    def __init__(self, stack: ExitStack, ports: list[int]) -> None:
        context = multiprocessing.get_context("fork")
        listeners = {port: stack.enter_context(socket.create_server(("127.0.0.1", 0))) for port in ports}
        self.proxy_ports: dict[int, int] = {port: sock.getsockname()[1] for port, sock in listeners.items()}
        self.round_trip_ms = context.RawValue(c_double, 0)
        process = context.Process(target=lambda: asyncio.run(serve(listeners, self.round_trip_ms)), daemon=True)
        process.start()
        stack.callback(process.join)
        stack.callback(process.kill)
