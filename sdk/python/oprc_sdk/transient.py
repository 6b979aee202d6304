"""The annotation for a variable that only has to last for one call."""

from typing import Annotated, TypeAlias, TypeVar

T = TypeVar("T")

Transient: TypeAlias = Annotated[T, "transient"]
"""Confirms that the changes of a variable of a module or class are lost at the end of each call.

```python
_rates: Transient[dict[str, float]] = {}
```

Without it, the build rejects a project that changes such a variable in a call.
"""
