"""Two classes with HTTP handlers: one of Starlette, and one of plain WSGI."""

import zlib
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from pathlib import Path
from wsgiref.util import request_uri
from wsgiref.validate import validator

import anyio.from_thread
from starlette.applications import Starlette
from starlette.background import BackgroundTask
from starlette.middleware import Middleware
from starlette.middleware.base import BaseHTTPMiddleware
from starlette.responses import JSONResponse, Response, StreamingResponse
from starlette.routing import Mount, Route
from starlette.staticfiles import StaticFiles

from oprc_sdk import http, remote


@dataclass
class Web:
    notes: list[str] = field(default_factory=list)

    def note(self, text: str) -> list[str]:
        self.notes.append(text)
        return self.notes


@dataclass
class Plain:
    """Has only a handler."""


@asynccontextmanager
async def lifespan(_):
    on_shutdown = []
    yield {"on_shutdown": on_shutdown}
    for function in on_shutdown:
        function()


async def stamp(request, call_next):
    response = await call_next(request)
    response.headers["X-Stamp"] = "seen"
    return response


async def describe(request):
    return JSONResponse(
        {
            "name": request.path_params["name"],
            "query": dict(request.query_params),
            "headers": dict(request.headers),
            "link": str(request.url_for("echo")),
        }
    )


def echo(request):
    return Response(anyio.from_thread.run(request.body), 201)


def phases(request):
    note = remote(Web, "phases").note
    note("endpoint")
    request.state.on_shutdown.append(lambda: note("shutdown"))
    return Response(background=BackgroundTask(note, "background"))


async def upload(request):
    async with request.form() as form:
        return JSONResponse([form["title"], zlib.crc32(await form["file"].read())])


async def duplex(request):
    parts = (part.upper() async for part in request.stream())
    return StreamingResponse(parts, headers={"Connection": "keep-alive"})


async def farewell(_):
    async def ticks():
        try:
            while True:
                yield b"tick"
                await anyio.sleep(0.05)
        finally:
            remote(Web, "farewell").note("left")

    return StreamingResponse(ticks())


def fail(_):
    return {}["ann"]


routes = [
    Route("/describe/{name}", describe),
    Route("/echo", echo, methods=["POST"], middleware=[Middleware(BaseHTTPMiddleware, stamp)]),
    Route("/phases", phases),
    Route("/upload", upload, methods=["POST"]),
    Route("/duplex", duplex, methods=["POST"]),
    Route("/farewell", farewell),
    Route("/fail", fail),
    Mount("/static", StaticFiles(directory=Path(__file__).parent / "data")),
]
http.serve(Web, Starlette(routes=routes, lifespan=lifespan))


def plain(environ, start_response):
    start_response("200 OK", [("Content-Type", "text/plain"), ("X-Url", request_uri(environ))])
    yield environ["HTTP_X_USER"].encode()
    yield environ["wsgi.input"].read(int(environ["CONTENT_LENGTH"]))


http.serve(Plain, validator(plain))
