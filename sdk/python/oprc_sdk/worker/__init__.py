"""Workers: ordinary Python processes that run the external functions and tasks of classes.

A worker can use any package, such as numpy. It needs `pip install 'oprc-sdk[worker]'`, and is a
trusted member of the mesh. Workers are experimental: a later release may change them.

```python
worker = Worker()

@worker.serve("Sensor")
def median(readings: list[float]) -> float:
    return float(numpy.median(readings))

worker.run()
```

A function can use `remote`, `functions`, `context` and `MethodError` of `oprc_sdk`, and a task also
`emit` and `current_task`. What it prints is in `oprc logs`. `Field` reads and writes state.
"""

from .fields import Field
from .runs import RunEnded, check_cancelled
from .service import Worker

__all__ = ["Field", "RunEnded", "Worker", "check_cancelled"]
