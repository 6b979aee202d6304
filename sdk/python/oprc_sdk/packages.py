"""The part of the build that finds the installed packages which a project needs."""

from pathlib import Path


def prepare(folder: Path) -> None:
    """Writes into `folder` what `runtime` must know about the project in the current directory and its packages.

    `folder` and the project must be the first two entries of the component's Python path. The result depends only on
    the project's imports and on what is installed. Exits with a message if a package cannot run in a component.
    """
