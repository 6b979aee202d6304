"""Functions and tasks that workers run."""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, TypeVar, cast

from .calls import Call, result_of
from .host import imports

T = TypeVar("T")


# mypy rejects a protocol as the argument for `type[T]`.
def external(declared: Callable[..., T], class_name: str | None = None) -> T:
    """Returns the functions and tasks in `[class.external]` of the manifest, which workers run.

    ```python
    class Workers(Protocol):
        def analyse(self, readings: list[float]) -> Summary: ...

    workers = external(Workers)
    ```

    Call a function, and pass a task to `start_task` or `Flow.task`. Each result is checked against
    its annotation. `class_name` is by default the class of the running method or task.

    A unit test replaces a function with `mock.patch.object(workers, "analyse")`.
    """
    if not isinstance(declared, type):
        raise TypeError("external(...) takes a Protocol whose methods declare the functions")
    return cast(T, _Externals(declared, class_name))


@dataclass
class External:
    """A function or task that `declared` has as a method."""

    declared: type
    class_name: str | None
    name: str

    def __call__(self, /, *args: Any, **kwargs: Any) -> Any:
        class_name = self.class_name or _running_class()
        return result_of(
            class_name,
            Call(self.declared, self.name, args, kwargs, is_external=True),
            lambda *call: imports().objects.call(class_name, *call),
        )

    def as_task(self, args: tuple[Any, ...], kwargs: dict[str, Any]) -> Call:
        if self.class_name and self.class_name != _running_class():
            raise TypeError(f"only a method of {self.class_name} can start its task {self.name}")
        return Call(self.declared, self.name, args, kwargs, is_external=True)


class _Externals:
    def __init__(self, declared: type, class_name: str | None) -> None:
        for name in dir(declared):
            if not name.startswith("_"):
                setattr(self, name, External(declared, class_name, name))


def _running_class() -> str:
    host = imports()
    this = host.context.self() or getattr(host.tasks.current(), "owner", None)
    if this is None:
        raise RuntimeError(
            'a function does not know its class: name it, as in external(Workers, "Sensor")'
        )
    return str(this.class_)
