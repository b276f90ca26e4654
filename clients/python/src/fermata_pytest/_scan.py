"""Predicts from source code whether a project uses the fixture.

pytest knows that only after it has imported the tests, and by then their requests have been sent.
"""

from __future__ import annotations

import ast
import fnmatch
import importlib.machinery
import os
import re
import sys
import warnings
from collections.abc import Iterator
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path

import pytest

FIXTURE = "fermata"

# Most files never mention the fixture, and parsing them only for their imports would be slow.
_IMPORT = re.compile(r"^(?:from +([.\w]+) +import +(\([^)]*\)|.*)|import +([.\w]+))", re.MULTILINE)
_PLUGINS = re.compile(r"^pytest_plugins\b[^=\n]*= *([\[(][^\])]*|.*)", re.MULTILINE)

_Function = ast.FunctionDef | ast.AsyncFunctionDef


@dataclass(frozen=True)
class Usage:
    requests: bool = False
    overrides: bool = False
    """Whether it has its own fixture of the same name, which does not build on ours."""

    def __or__(self, other: Usage) -> Usage:
        return Usage(self.requests or other.requests, self.overrides or other.overrides)


def read(file: Path) -> str:
    try:
        return file.read_text(encoding="utf-8-sig", errors="replace")
    except OSError:
        return ""


class Scan:
    def __init__(self, config: pytest.Config) -> None:
        self._config = config
        self._modules: dict[Path, tuple[Usage, list[Path]]] = {}
        self._names: dict[Path, set[str]] = {}

    def finds_request(self) -> bool:
        plugins = [it for it in self.plugin_files() if it.is_relative_to(self._config.rootpath)]
        always = Usage(requests=FIXTURE in self._config.getini("usefixtures"))
        # Each group has the files whose fixtures one test file can see.
        groups = [
            [file, *(directory / "conftest.py" for directory in self._directories_above(file)), *plugins]
            for file in self._test_files()
        ]
        # One pass over everything is much faster, and settles it for a suite without the fixture.
        if not (always | self._usage_with_imports([it for group in groups for it in group])).requests:
            return False
        usages = (always | self._usage_with_imports(group) for group in groups)
        return any(it.requests and not it.overrides for it in usages)

    def plugin_files(self) -> Iterator[Path]:
        for plugin in self._config.pluginmanager.get_plugins():
            file = getattr(plugin, "__file__", None)
            if not file or getattr(plugin, "__name__", "").startswith(("_pytest.", "fermata_pytest")):
                continue
            if Path(file).name != "conftest.py":
                yield Path(file)

    def _test_files(self) -> Iterator[Path]:
        config = self._config
        # The command line is only partly parsed while the first conftest.py is imported.
        options = config.option if getattr(config, "args", None) else config.known_args_namespace
        here = config.invocation_params.dir
        arguments = [it.partition("::")[0] for it in options.file_or_dir]
        is_pyargs = getattr(options, "pyargs", False)
        # An argument may be the value of an option that a conftest.py has yet to add.
        paths = [here / it for it in arguments if it.endswith(".py") or os.path.isdir(here / it)]
        # The project's other tests count too, so that running one file is as isolated as running all.
        testpaths = config.getini("testpaths")
        paths += [it for pattern in testpaths for it in _glob(config.rootpath, pattern)]
        if is_pyargs:
            paths += filter(None, map(_package_path, [*arguments, *testpaths]))
        elif not testpaths:
            paths.append(config.rootpath)
        ignored = {Path(os.path.abspath(here / it)) for it in getattr(options, "ignore", None) or []}
        for path in dict.fromkeys(paths or [here]):
            yield from self._walk(Path(os.path.abspath(path)), ignored)

    def _walk(self, start: Path, ignored: set[Path]) -> Iterator[Path]:
        if start.is_file():
            yield start
        for parent, directories, files in os.walk(start):
            directories[:] = [
                name
                for name in directories
                if (path := Path(parent, name)) not in ignored
                and not self._matches(path, "norecursedirs")
                and not os.path.exists(path / "pyvenv.cfg")
            ]
            paths = (Path(parent, name) for name in files if name.endswith(".py"))
            yield from (it for it in paths if it not in ignored and self._matches(it, "python_files"))

    def _matches(self, path: Path, option: str) -> bool:
        return any(
            fnmatch.fnmatch(str(path), f"*/{it}") if "/" in it else fnmatch.fnmatch(path.name, it)
            for it in self._config.getini(option)
        )

    def _directories_above(self, file: Path) -> list[Path]:
        outside = set(self._config.rootpath.parents)
        return [it for it in file.parents if it not in outside]

    def _usage_with_imports(self, files: list[Path]) -> Usage:
        """Fixtures and base classes of tests can come from any module of the project."""
        total, seen = Usage(), set(files)
        pending = list(seen)
        while pending:
            file = pending.pop()
            if file not in self._modules:
                source = read(file)
                self._modules[file] = (self.usage(source), list(self._imports(file, source)))
            usage, imports = self._modules[file]
            total |= usage
            pending += (it for it in imports if it not in seen)
            seen.update(imports)
        return total

    @cached_property
    def _import_roots(self) -> list[Path]:
        local = (it for it in map(Path, sys.path) if it.is_relative_to(self._config.rootpath))
        return [it for it in local if "site-packages" not in it.parts]

    def _imports(self, file: Path, source: str) -> Iterator[Path]:
        modules = {name for it in _PLUGINS.findall(source) for name in re.findall(r"[\w.]+", it)}
        for package, names, module in _IMPORT.findall(source):
            modules.add(package or module)
            separator = "" if package.endswith(".") else "."
            modules.update(package + separator + name for name in re.findall(r"\w+", names))
        roots = {*self._directories_above(file), *self._import_roots}
        for module in modules:
            name = module.lstrip(".")
            level = len(module) - len(name)
            for root in file.parents[level - 1 : level] if level else roots:
                if not name or name.partition(".")[0] in self._names_in(root):
                    stem = os.path.join(root, *name.split("."))
                    yield from map(Path, filter(os.path.isfile, (f"{stem}.py", f"{stem}/__init__.py")))

    def _names_in(self, directory: Path) -> set[str]:
        if directory not in self._names:
            self._names[directory] = {it.stem for it in directory.glob("*")}
        return self._names[directory]

    def usage(self, source: str) -> Usage:
        if not re.search(rf"\b{FIXTURE}\b", source):
            return Usage()
        try:
            # The import reports what is wrong with the file.
            with warnings.catch_warnings():
                warnings.simplefilter("ignore")
                return self._scope_usage(ast.parse(source))
        except (RecursionError, SyntaxError, ValueError):
            # A typo must not send the imports of the other files to a real cluster.
            return Usage(requests=True)

    def _scope_usage(self, scope: ast.AST) -> Usage:
        usage = Usage()
        for node in ast.iter_child_nodes(scope):
            if _calls_with_name(node, "parametrize"):
                usage |= Usage(overrides=True)
            elif _calls_with_name(node, "usefixtures") or _calls_with_name(node, "getfixturevalue"):
                usage |= Usage(requests=True)
            elif isinstance(node, _Function):
                usage |= self._function_usage(node)
            elif isinstance(node, ast.ClassDef):
                inner = self._scope_usage(node)
                usage |= Usage(requests=inner.requests and not inner.overrides)
            else:
                usage |= self._scope_usage(node)
        return usage

    def _function_usage(self, function: _Function) -> Usage:
        fixture = _fixture_name(function)
        patterns = self._config.getini("python_functions")
        is_test = any(function.name.startswith(it) or fnmatch.fnmatch(function.name, it) for it in patterns)
        takes_it = (is_test or fixture is not None) and FIXTURE in _required_parameters(function)
        inner = self._scope_usage(function)
        requests = (takes_it or inner.requests) and not inner.overrides
        return Usage(requests, overrides=fixture == FIXTURE and not requests)


def _glob(directory: Path, pattern: str) -> list[Path]:
    is_pattern = set(pattern) & set("*?[") and not os.path.isabs(pattern)
    return [it for it in (directory.glob(pattern) if is_pattern else [directory / pattern]) if it.exists()]


def _package_path(name: str) -> Path | None:
    """Locates an argument of `--pyargs` without importing its parents."""
    top, *rest = name.split(".")
    spec = importlib.machinery.PathFinder.find_spec(top)
    if spec is None or not spec.submodule_search_locations:
        return Path(spec.origin) if spec and spec.origin else None
    path = Path(next(iter(spec.submodule_search_locations)), *rest)
    return path if path.is_dir() else path.with_suffix(".py")


def _callee(node: ast.AST) -> str:
    target = node.func if isinstance(node, ast.Call) else node
    return str(getattr(target, "attr", None) or getattr(target, "id", ""))


def _calls_with_name(node: ast.AST, function: str) -> bool:
    if not isinstance(node, ast.Call) or _callee(node) != function:
        return False
    arguments = node.args
    if function == "parametrize":
        if any(it.arg == "indirect" for it in node.keywords):
            return False
        arguments = arguments[:1]
    constants = [it.value for argument in arguments for it in ast.walk(argument) if type(it) is ast.Constant]
    return any(FIXTURE in re.split(r"[ ,]+", it) for it in constants if isinstance(it, str))


def _fixture_name(function: _Function) -> str | None:
    for decorator in function.decorator_list:
        if _callee(decorator) == "fixture":
            names = [it.value for it in getattr(decorator, "keywords", []) if it.arg == "name"]
            return str(getattr(names[0], "value", "")) if names else function.name
    return None


def _required_parameters(function: _Function) -> list[str]:
    """pytest does not fill a parameter that has a default."""
    parameters = function.args
    positional = parameters.args[: len(parameters.args) - len(parameters.defaults)]
    named = zip(parameters.kwonlyargs, parameters.kw_defaults, strict=True)
    return [it.arg for it in positional] + [it.arg for it, default in named if default is None]
