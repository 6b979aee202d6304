import json
from types import SimpleNamespace
from typing import Any


class MemoryFields:
    """The interface `fields` in memory. `written` has the key of each write."""

    def __init__(self) -> None:
        self._stored: dict[str, bytes] = {}
        self.written: list[str] = []
        self.get = self._stored.get

    def texts(self) -> dict[str, str]:
        return {key: value.decode() for key, value in sorted(self._stored.items())}

    def missing(self, keys: list[str]) -> list[str]:
        return [key for key in keys if key not in self._stored]

    def initialize(self, key: str, value: bytes) -> None:
        if self._stored:
            self._stored[key] = value

    def set(self, key: str, value: bytes) -> None:
        self.written.append(key)
        self._stored[key] = value

    def delete(self, key: str) -> bool:
        return self._stored.pop(key, None) is not None

    def collection_size(self, name: str) -> int:
        return len(self._entries(name))

    def clear_collection(self, name: str) -> bool:
        return bool([self._stored.pop(key) for key in self._entries(name)])

    def _entries(self, name: str) -> list[str]:
        return [key for key in self._stored if key.startswith(f"{name}/")]

    def get_json(self, prefix: str, keys: list[str]) -> str | None:
        texts = [self._stored.get(prefix + key, b"") for key in keys]
        try:
            for text in texts:
                json.loads(text)
        except ValueError:
            return None
        return f"[{b','.join(texts).decode()}]"

    def scan_json(self, prefix: str, start: str, end: str | None, reverse: bool, limit: int) -> Any:
        keys = [key for key in self._stored if key.startswith(prefix) and key >= start]
        keys = sorted((key for key in keys if end is None or key < end), reverse=reverse)
        page = [key.removeprefix(prefix) for key in keys[:limit]]
        values = self.get_json(prefix, page)
        return SimpleNamespace(keys=json.dumps(page), values=values, more=len(keys) > limit)
