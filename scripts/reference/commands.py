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
# These are left to --help, because the guides have examples too.
EXAMPLES = re.compile(r"^Examples?:\n(?: .*\n?)+\n?", re.MULTILINE)
# The description of an argument that says no more than the usage line.
OBVIOUS = re.compile(r"\w+ (id|name)s?")
# A command with this many options of an earlier one links to it instead of repeating them.
LINKED_OPTIONS_MIN = 3
# These sections cover the subject of a command's notes, so the page links to them instead.
DESCRIBED_IN = {
    "fermata apply": "[Definition files](definitions.md)",
    "fermata audit": "[Audit log](monitoring.md#audit-log)",
    "fermata backoff": "[Backoff](quotas.md#backoff)",
    "fermata backup": "[Backups](recovery.md#backups)",
    "fermata certs": "[Certificates](security.md#certificates)",
    "fermata event apply": "[Definition files](definitions.md)",
    "fermata event import": "[Importing from xyOps](inline-limits.md#importing-from-xyops)",
    "fermata job failures": "[Errors and groups](jobs.md#errors-and-groups)",
    "fermata job logs": "[Output](jobs.md#output)",
    "fermata job why": "[When a job starts](usage.md#when-a-job-starts)",
    "fermata key": "[Keys and teams](../keys.md)",
    "fermata override": "[Overrides](quotas.md#overrides)",
    "fermata pause": "[Pauses](jobs.md#pauses)",
    "fermata pool": "[Pools](inline-limits.md#pools)",
    "fermata quota": "[Quotas](../quotas.md)",
    "fermata quota credit": "[Credits](quotas.md#credits)",
    "fermata recover": "[Recover from a lost majority](recovery.md#recover-from-a-lost-majority)",
    "fermata restore": "[Recovery](recovery.md#backups)",
    "fermata settings": "[Settings](settings.md)",
}

Entry = tuple[str, str]


@dataclass
class Command:
    name: str
    about: str
    usage: str
    options: dict[str, list[Entry]] = field(default_factory=dict)
    subcommands: dict[str, list[Entry]] = field(default_factory=dict)
    notes: str = ""

    def all_options(self) -> list[Entry]:
        return [option for group in self.options.values() for option in group]


def entries(section: str) -> Iterator[Entry]:
    for entry in ENTRY.split(section)[1:]:
        name, text = re.split(r"  |\n", entry, maxsplit=1)
        text = re.sub(r"\n +- (\S+): +", r"; `\1`: ", text)
        text = " ".join(text.split()).replace(" Possible values:;", ". Values:")
        text = re.sub(r"\[env: (\w+)=?\]", r"[env: `\1`]", text)
        # cli.md says once that a flag's `-s` is optional.
        flag = re.escape(name.split()[0].removesuffix("-s"))
        text = re.sub(rf" \[alias: {flag}(-s)?\]", "", text)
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
    command.notes = EXAMPLES.sub("", rest).strip()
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


def command_link(name: str) -> str:
    return link(f"`{name.removeprefix('fermata ')}`", name)


def render_options(
    name: str, options: list[Entry], printed: dict[str, list[Entry]]
) -> Iterator[str]:
    """`printed` has the table of each earlier command, and gains this one's."""
    rows = [(flag, text) for flag, text in options if flag[0] == "-" or not OBVIOUS.fullmatch(text)]
    flags = [row for row in rows if row[0].startswith("-")]
    in_common = {other: [row for row in flags if row in its] for other, its in printed.items()}
    source, linked = max(in_common.items(), key=lambda it: len(it[1]), default=("", []))
    if len(linked) < LINKED_OPTIONS_MIN:
        linked = []
    printed[name] = [row for row in rows if row not in linked]
    if printed[name]:
        yield option_table(printed[name])
    if linked:
        names = ", ".join(f"`{flag.split()[0]}`" for flag, _ in linked)
        yield f"Options shared with {command_link(source)}: {names}."


def render(
    command: Command, shared: dict[str, list[Entry]], printed: dict[str, list[Entry]]
) -> Iterator[str]:
    yield f"{'#' * len(command.name.split())} {command.name}"
    for paragraph in command.about.split("\n\n"):
        yield escape(paragraph).removesuffix(".") + "."
    own = command.all_options()
    links = []
    for heading, options in shared.items():
        if set(options) <= set(own):
            own = [option for option in own if option not in options]
            if heading not in ("Global", "Cluster"):
                links.append(link(heading.lower(), f"{heading} options"))
    for group in command.subcommands.values():
        yield f"Subcommands: {subcommand_links(command, group)}."
    if not command.subcommands:
        forms = [line.strip().replace(" [OPTIONS]", "") for line in command.usage.splitlines()]
        if forms != [command.name]:
            yield " or ".join(f"`{form}`" for form in forms)
    yield from render_options(command.name, own, printed)
    if links:
        yield f"It takes the {' and '.join(links)} options."
    if command.name in DESCRIBED_IN:
        yield f"See {DESCRIBED_IN[command.name]}."
    elif command.notes:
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
    local = (
        command_link(command.name)
        for command in commands
        if not command.subcommands and not set(shared["Cluster"]) <= set(command.all_options())
    )
    blocks = ["\n".join(index)]
    for heading, options in shared.items():
        blocks.append(f"## {heading} options")
        if heading == "Cluster":
            blocks.append(f"Every command takes these, except {', '.join(local)}.")
        blocks.append(option_table(options))
    blocks += ["## Exit codes", f"```text\n{root.notes}\n```"]
    printed: dict[str, list[Entry]] = {}
    for command in commands:
        blocks += render(command, shared, printed)
    return {"commands": "\n\n".join(blocks)}
