"""Components with several classes."""

from collections.abc import Sequence


def class_for_call(classes: Sequence[type], method: str, deployed: str | None) -> type:
    """Returns the class whose method is called.

    `deployed` is the name of the class that the component runs as; None in a function. A component with one class can
    run under any name.
    """
    if len(classes) == 1:
        return classes[0]
    if deployed is None:
        # A function does not learn its class. A caller of one class could run the code of another one.
        raise AttributeError(f"{method} needs an object: a component with several classes has no functions")
    for cls in classes:
        if deployed == cls.__name__ and callable(getattr(cls, method, None)):
            return cls
    raise AttributeError(f"{deployed} has no method {method}")
