"""The module `app` of a second component, because the popular packages nearly fill the first."""

from probes.connections import Client
from probes.web import Plain, Web

__all__ = ["Client", "Plain", "Web"]
