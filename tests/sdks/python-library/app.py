import inspect
from dataclasses import dataclass

from probes import clients, library, popular, tasks


@dataclass
class Probe:
    def run(self, name: str, api: str) -> str:
        return str(PROBES[name](api))

    async def run_async(self, name: str, api: str) -> str:
        return str(await PROBES[name](api))


PROBES = {
    name: probe
    for module in (clients, library, popular, tasks)
    for name, probe in inspect.getmembers(module, inspect.isfunction)
}
