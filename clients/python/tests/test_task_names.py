"""A name belongs to one function, however often the code that declares it runs."""

import functools
import importlib
import os
import subprocess
import sys
from pathlib import Path

import pytest

from fermata_client import Fermata

SOURCE = str(Path(__file__).parent.parent / "src")


def closure(number):
    def sync():
        return number

    return sync


def late_closure(client, number):
    @client.task
    def sync():
        return later

    later = number


def without_wraps(function):
    return lambda *args, **kwargs: function(*args, **kwargs)


def adding(number):
    return functools.wraps(echo)(lambda *args, **kwargs: number + echo(*args, **kwargs))


def echo(number=0):
    return number


class Account:
    def __init__(self, number):
        self.number = number

    def __repr__(self):
        return "Account"

    def __call__(self):
        return self.number


MAKERS = {
    "factory": closure,
    "decorator without wraps": lambda number: without_wraps(closure(number)),
    "decorator with arguments": adding,
    "lambda": lambda number: lambda result=number: result,
    "lambdas on one line": lambda number: [lambda: 1, lambda: 2][number - 1],
    "partial": lambda number: functools.partial(echo, number=number),
    "method": lambda number: Account(number).__call__,
    "object": Account,
}


@pytest.mark.parametrize("make", MAKERS.values(), ids=MAKERS)
def test_second_function_of_a_name_is_refused(make):
    client, first = Fermata(), make(1)
    task = client.task(first, name="sync")
    with pytest.raises(ValueError, match="'sync' is already declared"):
        client.task(make(2), name="sync")
    assert client._cluster.tasks.by_name["sync"] is task._declaration
    client.task(first, name="sync")
    # As an application factory does for each test.
    Fermata().task(make(2), name="sync")


def test_closure_of_a_variable_that_is_assigned_later_is_refused():
    late_closure(client := Fermata(), 1)
    with pytest.raises(ValueError, match="already declared"):
        late_closure(client, 2)


def test_function_that_does_the_same_may_be_declared_again():
    client, account = Fermata(), Account(1)
    for _ in range(2):
        client.task(closure(1))
        client.task(account.__call__, name="method")
        client.task(functools.partial(echo, 1), name="partial")


def test_reloaded_module_may_use_another_modules_factory(tmp_path, monkeypatch):
    client = Fermata()
    monkeypatch.setattr(sys, "declare", lambda number: client.task(closure(number)), raising=False)
    monkeypatch.syspath_prepend(tmp_path)
    (tmp_path / "reloaded_factory.py").write_text("import sys\nsys.declare(object())\n")
    (tmp_path / "other_factory.py").write_text("import sys\nsys.declare(object())\n")
    importlib.reload(importlib.import_module("reloaded_factory"))
    with pytest.raises(ValueError, match="already declared"):
        importlib.import_module("other_factory")


def test_notebook_cell_may_run_again():
    notebook = {"__name__": "__main__", "client": Fermata()}
    for file, result in [("<cell-1>", 1), ("<cell-1>", 1), ("/tmp/ipykernel_1/2.py", 2)]:
        exec(compile(f"@client.task\ndef sync(): return {result}", file, "exec"), notebook)
    assert notebook["client"]._cluster.tasks.by_name["sync"].function() == 2
    assert notebook["sync"]._declaration.module is None


def run(directory, *arguments):
    environment = os.environ | {"PYTHONPATH": SOURCE}
    command = [sys.executable, *arguments]
    return subprocess.check_output(command, cwd=directory, env=environment, text=True).strip()


PRINT_MODULE = """
from fermata_client import Fermata
@Fermata().task
def sync(): ...
print(sync._declaration.module)
"""


@pytest.mark.parametrize(
    ("arguments", "module"),
    [
        (["app.py"], "app"),
        (["pkg/app.py"], "pkg.app"),
        (["-m", "pkg.app"], "pkg.app"),
        (["-c", PRINT_MODULE], "None"),
    ],
)
def test_script_has_the_module_name_that_others_import(tmp_path, arguments, module):
    (tmp_path / "pkg").mkdir()
    (tmp_path / "pkg/__init__.py").touch()
    for file in ("app.py", "pkg/app.py"):
        (tmp_path / file).write_text(PRINT_MODULE)
    assert run(tmp_path, *arguments) == module


def test_explicit_name_has_no_module():
    assert Fermata().task(echo)._declaration.module == __name__
    assert Fermata().task(echo, name="echo")._declaration.module is None


APP = """
%s
from fermata_client import Fermata
fermata, unrelated = [Fermata() for _ in range(2)]
@fermata.task
def own(): return __name__
if __name__ == "__main__":
    import mail
    print(sorted(task.function() for task in fermata.worker()._settings.tasks))
"""


@pytest.mark.parametrize("first_line", ["", "import mail"])
def test_script_runs_the_tasks_of_a_module_that_imports_it(tmp_path, first_line):
    (tmp_path / "app.py").write_text(APP % first_line)
    (tmp_path / "mail.py").write_text(
        "from app import fermata, unrelated\n"
        "fermata.task(lambda: 'mail', name='send')\n"
        "unrelated.task(lambda: 'unrelated', name='other')\n"
    )
    assert run(tmp_path, "./app.py") == "['__main__', 'mail']"
