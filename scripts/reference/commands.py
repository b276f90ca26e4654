"""Lists every command, from its --help."""

import re
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass, field

from .cluster import TIMEOUT_S
from .markdown import escape, table

# A heading and the indented or blank lines below it.
SECTION = re.compile(r"([A-Z][\w, ]*):\n((?: .*\n|\n)+)")
# Continuation lines are indented further than the start of an entry.
ENTRY = re.compile(r"^(?:  (?=\S)| {6}(?=--))", re.MULTILINE)

Entry = tuple[str, str]


@dataclass
class Command:
    name: str
    about: str
    usage: str
    options: dict[str, list[Entry]] = field(default_factory=dict)
    subcommands: dict[str, list[Entry]] = field(default_factory=dict)
    notes: str = ""


def entries(section: str) -> Iterator[Entry]:
    for entry in ENTRY.split(section)[1:]:
        name, text = re.split(r"  |\n", entry, maxsplit=1)
        text = re.sub(r"\n +- (\S+): +", r"; `\1`: ", text)
        text = " ".join(text.split()).replace(" Possible values:;", ". Values:")
        text = re.sub(r"\[env: (\w+)=?\]", r"[env: `\1`]", text)
        if name not in ("help", "-h, --help"):
            yield name, text


def parse(name: str, text: str) -> Command:
    about, rest = text.split("\n\nUsage: ", 1)
    usage, rest = rest.split("\n\n", 1)
    command = Command(name, about, usage)
    while section := SECTION.match(rest):
        heading, body = section.groups()
        if body.lstrip().startswith(("-", "<", "[")):
            command.options[heading] = list(entries(body))
        elif not command.options:
            command.subcommands[heading] = list(entries(body))
        else:
            break
        rest = rest[section.end() :]
    command.notes = rest.strip()
    return command


def walk(binary: str, name: str) -> Iterator[Command]:
    # The help shows the values of variables, so the environment is empty.
    text = subprocess.check_output(
        [*name.split(), "--help"],
        executable=binary,
        env={},
        # Its width follows the terminal, if any stream is one.
        stdin=subprocess.DEVNULL,
        stderr=subprocess.STDOUT,
        encoding="utf-8",
        timeout=TIMEOUT_S,
    )
    command = parse(name, text)
    yield command
    for group in command.subcommands.values():
        for subcommand, _ in group:
            yield from walk(binary, f"{name} {subcommand}")


def link(label: str, heading: str) -> str:
    return f"[{label}](#{heading.lower().replace(' ', '-')})"


def option_table(options: list[Entry]) -> str:
    return table(["Option", "Meaning"], ([f"`{name}`", text] for name, text in options))


def subcommand_links(parent: Command, group: list[Entry]) -> str:
    return ", ".join(link(f"`{name}`", f"{parent.name} {name}") for name, _ in group)


def render(command: Command, shared: dict[str, list[Entry]]) -> Iterator[str]:
    yield f"{'#' * len(command.name.split())} {command.name}"
    for paragraph in command.about.split("\n\n"):
        yield escape(paragraph).removesuffix(".") + "."
    own = [option for group in command.options.values() for option in group]
    links = []
    for heading, options in shared.items():
        if set(options) <= set(own):
            own = [option for option in own if option not in options]
            if heading != "Global":
                links.append(link(heading.lower(), f"{heading} options"))
    for group in command.subcommands.values():
        yield f"Subcommands: {subcommand_links(command, group)}."
    if not command.subcommands:
        usage = " or ".join(f"`{line.strip()}`" for line in command.usage.splitlines())
        yield f"{usage}, with {' and '.join(links)} options" if links else usage
    if own:
        yield option_table(own)
    if command.notes:
        yield f"```text\n{command.notes}\n```"


def parts(binary: str) -> dict[str, str]:
    root, *commands = walk(binary, "fermata")
    options_of = {command.name: command.options for command in commands}
    everywhere = [o for o in root.options["Options"] if "--version" not in o[0]]
    paging = options_of["fermata quota list"]["Options"]
    # These are listed once. A command whose text differs keeps its own rows.
    shared = {
        "Global": everywhere,
        "Cluster": options_of["fermata worker"]["Cluster"],
        "Log": options_of["fermata worker"]["Log"],
        "Paging": [option for option in paging if option not in everywhere],
    }
    index = (
        f"- {heading}: {subcommand_links(root, group)}"
        for heading, group in root.subcommands.items()
    )
    blocks = ["\n".join(index)]
    for heading, options in shared.items():
        blocks += [f"## {heading} options", option_table(options)]
    blocks += ["## Exit codes", f"```text\n{root.notes}\n```"]
    for command in commands:
        blocks += render(command, shared)
    return {"commands": "\n\n".join(blocks)}
