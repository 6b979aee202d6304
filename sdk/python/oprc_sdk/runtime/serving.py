"""Implements `wasi:http/incoming-handler` with the applications of `http.serve`."""

import sys
from collections.abc import Callable
from importlib import import_module
from typing import Any

from ..handlers import Handler
from .failures import describe
from .incoming import Phase, Request, Response


def handle(handler_of: Callable[[str], Handler], incoming: Any, outparam: Any) -> None:
    """Serves a request with the handler for the name of its class.

    An exception after a complete response is only logged, because a failure of the run would
    replace the response. It comes from a background task, or follows the application's error page.
    """
    request = Request(incoming)
    response = Response(request, outparam)
    handler = handler_of(request.class_name)

    try:
        import_module(f".{handler.protocol}", __package__).serve(handler.app, request, response)
    except Exception as error:
        if response.phase is not Phase.COMPLETE:
            if isinstance(error, BrokenPipeError) and request.has_client_left():
                return
            raise
        print(*describe(error), sep="\n", file=sys.stderr, flush=True)

    if response.phase is not Phase.COMPLETE and not request.has_client_left():
        raise RuntimeError("the application has returned without a complete response")
