"""The HTTP server of ``corosyncctl serve``: read-only routes, and the limits on connections."""

from __future__ import annotations

import asyncio
import signal
import socket
import threading
import time
from collections.abc import Awaitable, Callable, Collection, Sequence
from contextlib import suppress
from importlib.resources import files
from ipaddress import ip_address
from typing import Any, Final
from urllib.parse import urlsplit

import uvicorn
from starlette.applications import Starlette
from starlette.requests import Request
from starlette.responses import JSONResponse, PlainTextResponse, Response
from starlette.routing import Route
from starlette.types import ASGIApp, Receive, Scope, Send
from uvicorn.protocols.http.h11_impl import H11Protocol

from corosyncctl.monitor import metrics, overview
from corosyncctl.monitor.sampler import HUNG_SECONDS, Sampler

MAXIMUM_CONNECTIONS: Final = 64
"""The limit per listening address. Further connections are closed immediately."""
CONNECTION_SECONDS: Final = 10.0
"""A connection serves one request, and is closed after this time even if the client is slow."""
SCRAPE_AGE: Final = 1.0
PAGE_AGE: Final = 2.0
"""How long a reading is reused, in seconds, so that more clients add no load on the daemon."""
HEADERS: Final = [
    (
        "Content-Security-Policy",
        "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src data:; base-uri 'none'; "
        "form-action 'none'; frame-ancestors 'none'",
    ),
    ("X-Content-Type-Options", "nosniff"),
    ("Referrer-Policy", "no-referrer"),
    ("Cache-Control", "no-store"),
    ("Connection", "close"),
]
_FILES: Final = {
    "/": ("index.html", "text/html"),
    "/page.js": ("page.js", "text/javascript"),
    "/page.css": ("page.css", "text/css"),
}


class _Cache:
    """A cache of one value, so that concurrent clients share one diagnosis."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._entry: tuple[object, Any] = (None, None)

    def get(self, key: object, compute: Callable[[], Any]) -> Any:
        with self._lock:
            if self._entry[0] != key:
                self._entry = (key, compute())
            return self._entry[1]


def metrics_route(sampler: Sampler) -> Route:
    """Return the route for ``/metrics``."""

    cache = _Cache()

    def scrape(_request: Request) -> Response:
        reading, compared = sampler.current(SCRAPE_AGE), sampler.files
        found = reading and cache.get((reading.time, compared), lambda: metrics.diagnosed(overview.observe_all(sampler, reading)))
        return Response(
            metrics.render(reading, compared, found or (), sampler.stalls), headers={"Content-Type": metrics.CONTENT_TYPE}
        )

    return Route("/metrics", scrape)


def page_routes(sampler: Sampler) -> list[Route]:
    """Return the routes for the page's files and ``/state.json``.

    The latter omits a view that the client has already ``seen``.
    """
    views, outages = _Cache(), _Cache()

    def state(request: Request) -> Response:
        sampler.request(PAGE_AGE)
        reading, error = sampler.last, sampler.error
        if reading and not error and abs(time.time() - reading.time) > PAGE_AGE + HUNG_SECONDS:  # This process was paused.
            error = "the last reading is out of date"
        found = outages.get((error, time.monotonic() // PAGE_AGE), lambda: overview.outage(sampler))
        reply = {"now": time.time(), "host": socket.gethostname(), "error": error, "outage": list(map(overview.problem, found))}
        local = time.localtime()
        reply["zone"] = {"name": local.tm_zone, "offset": local.tm_gmtoff}
        if reading is None or request.query_params.get("seen") == (version := repr(reading.time)):
            return JSONResponse(reply)
        return JSONResponse(reply | {"version": version, "view": views.get(version, lambda: overview.as_json(sampler, reading))})

    def static(name: str, media_type: str) -> Callable[[Request], Awaitable[Response]]:
        content = (files("corosyncctl") / "data" / "page" / name).read_bytes()

        async def respond(_request: Request) -> Response:
            return Response(content, media_type=media_type)

        return respond

    return [Route("/state.json", state), *(Route(path, static(*file)) for path, file in _FILES.items())]


def is_allowed(header: str, names: Collection[str]) -> bool:
    """Return whether a Host header is an address or a known name. Any other may be a DNS rebinding attack."""
    with suppress(ValueError):
        host = urlsplit(f"//{header}").hostname or ""
        return "@" not in header and (host.rstrip(".") in names or bool(ip_address(host)))
    return False


def application(routes: Sequence[Route], names: Collection[str] | None) -> ASGIApp:
    """Return the routes behind a check of the Host header, unless ``names`` is None."""
    inner = Starlette(routes=routes)

    async def checked(scope: Scope, receive: Receive, send: Send) -> None:
        if names is None or is_allowed(Request(scope).headers.get("host", ""), names):
            await inner(scope, receive, send)
        else:
            await PlainTextResponse("Unknown host name; start corosyncctl serve with --allow-host.\n", 400)(scope, receive, send)

    return checked


class _Limited(H11Protocol):
    """Adds the limits that uvicorn lacks: on the number of idle connections, and on the time for a request's headers."""

    def connection_made(self, transport: asyncio.Transport) -> None:  # type: ignore[override]
        super().connection_made(transport)
        crowded = len(self.connections) > MAXIMUM_CONNECTIONS
        self._deadline = self.loop.call_later(0 if crowded else CONNECTION_SECONDS, transport.abort)

    def connection_lost(self, exc: Exception | None) -> None:
        self._deadline.cancel()
        super().connection_lost(exc)


def run(listeners: Sequence[tuple[socket.socket, ASGIApp]]) -> None:
    """Serve until SIGINT or SIGTERM."""
    stopped = threading.Event()
    signal.signal(signal.SIGPIPE, signal.SIG_IGN)
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, lambda _number, _frame: stopped.set())

    def serve(listener: socket.socket, app: ASGIApp) -> None:
        options: dict[str, Any] = {"ws": "none", "lifespan": "off", "loop": "asyncio", "proxy_headers": False}
        config = uvicorn.Config(app, http=_Limited, headers=HEADERS, server_header=False, log_level="error", **options)
        try:
            uvicorn.Server(config).run([listener])
        finally:
            stopped.set()

    for each in listeners:
        threading.Thread(target=serve, args=each, daemon=True).start()
    while not stopped.wait(1):
        pass
