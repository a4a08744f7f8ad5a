"""Checks that every relative link of the manual leads to a file, and to a heading if it names one."""

import re
from pathlib import Path

from pages import ROOT, Failure, all_pages, prose_of

_LINK = re.compile(r"\]\(([^)\s]+)\)")
_CODE = re.compile(r"`[^`\n]*`")
_HEADING = re.compile(r"^#+ +(.*)$", re.MULTILINE)
_SCHEME = re.compile(r"[a-z]+:")


def check() -> None:
    problems = []
    linked = {ROOT / "README.md"}
    for page in all_pages():
        for number, line in enumerate(prose_of(page).splitlines(), 1):
            for link in _LINK.findall(_CODE.sub("", line)):
                if _SCHEME.match(link):
                    continue
                name, _, anchor = link.partition("#")
                target = (page.parent / name).resolve() if name else page
                if target != page:
                    linked.add(target)
                if not target.exists() or (anchor and anchor not in _anchors(target)):
                    problems.append(f"{page.relative_to(ROOT)}:{number}: broken link {link}")
    problems += [f"{page.relative_to(ROOT)}: no page links to it" for page in all_pages() if page not in linked]
    if problems:
        raise Failure("\n".join(problems))


def _anchors(page: Path) -> set[str]:
    """The anchors that GitHub gives to the page's headings."""
    headings = _HEADING.findall(prose_of(page))
    return {re.sub(r"[^\w\- ]", "", heading.lower()).replace(" ", "-") for heading in headings}
