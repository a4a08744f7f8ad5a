"""Reads the manual's Markdown: its prose, and the commands in its `bash` and `console` blocks."""

import re
from dataclasses import dataclass, field
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]

_BLOCK = re.compile(r"^ *```(\w*)\n(.*?)^ *```$", re.MULTILINE | re.DOTALL)
_SETUP = re.compile(r"^<!-- run first: (\S+) -->$", re.MULTILINE)
_PROMPT = "$ "


class Failure(Exception):
    """The manual and the product disagree."""


@dataclass
class Step:
    """A shell command, and the lines that the page shows as its output."""

    page: Path
    line: int
    command: str
    expected: list[str] = field(default_factory=list)

    @property
    def place(self) -> str:
        return f"{self.page.relative_to(ROOT)}:{self.line}"


def all_pages() -> list[Path]:
    return [ROOT / "README.md", *sorted((ROOT / "docs").rglob("*.md"))]


def prose_of(page: Path) -> str:
    """The page without its code blocks. Line numbers stay."""
    return _BLOCK.sub(lambda block: "\n" * block[0].count("\n"), page.read_text(encoding="utf-8"))


def steps_of(page: Path) -> list[Step]:
    """The page's commands in order, after those of the page that it asks to have run first."""
    text = page.read_text(encoding="utf-8")
    steps = [step for name in _SETUP.findall(prose_of(page)) for step in steps_of(page.parent / name)]
    for block in _BLOCK.finditer(text):
        first_line = text.count("\n", 0, block.start(2)) + 1
        if block[1] == "bash":
            steps.append(Step(page, first_line, block[2]))
        elif block[1] == "console":
            steps.extend(_console_steps(page, first_line, block[2]))
    return steps


def _console_steps(page: Path, first_line: int, block: str) -> list[Step]:
    steps: list[Step] = []
    for number, line in enumerate(block.splitlines(), first_line):
        if steps and steps[-1].command.endswith("\\"):
            steps[-1].command += f"\n{line}"
        elif line.startswith(_PROMPT):
            steps.append(Step(page, number, line.removeprefix(_PROMPT)))
        elif steps:
            steps[-1].expected.append(line)
        else:
            raise Failure(f"{page}:{number}: a console block must begin with a prompt")
    return steps
