import sys
import tempfile
import unittest
from pathlib import Path
from unittest import mock

from oprc_sdk.packages import Project
from oprc_sdk.runtime import native


class PackagesTest(unittest.TestCase):
    def folder_with(self, files: dict[str, str]) -> Path:
        folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        for name, text in files.items():
            (folder / name).parent.mkdir(exist_ok=True)
            (folder / name).write_text(text)
        return folder

    def import_ahead(self, app: str, package: str) -> None:
        """Does what the build does for a project that uses the package `fast`, which has the
        extension `_core`.
        """
        finder = native.Finder({"fast-lib": {"native": {"fast._core": False}}})
        site = self.folder_with({"fast/__init__.py": package})
        with (
            mock.patch.multiple(sys, path=[str(site)], meta_path=[finder, *sys.meta_path]),
            mock.patch.dict(sys.modules),
        ):
            native.import_ahead(Project(self.folder_with({"app.py": app})).imports)

    def test_project_has_only_what_app_can_import(self) -> None:
        files = {
            "app.py": (
                "def f():\n  from shop import cart\n  import_module(f'plugins.{x}')\n"
                "if TYPE_CHECKING:\n  import pandas"
            ),
            "shop/cart.py": "from .tax import rate",
            "shop/tax.py": "from decimal import Decimal",
            "plugins/mail.py": "",
            "script.py": "import numpy",
        }
        project = Project(self.folder_with(files))
        self.assertEqual(project.roots, {"app.py", "shop", "plugins"})
        self.assertEqual(project.imports, {("decimal", "Decimal", False)})

    def test_native_extension_fails_the_build_although_a_function_imports_it(self) -> None:
        package = (
            "try:\n  from . import _core\nexcept ImportError:\n  raise "
            "ImportError('install again') from None"
        )
        with self.assertRaisesRegex(
            ImportError,
            "fast-lib needs the native extension fast._core.*; use a package in pure Python",
        ):
            self.import_ahead("def f():\n  import fast", package)

    def test_optional_native_extension_does_not_fail_the_build(self) -> None:
        self.import_ahead("import fast", "try:\n  from . import _core\nexcept ImportError:\n  pass")
        self.import_ahead("try:\n  import fast\nexcept ImportError:\n  pass", "from . import _core")
