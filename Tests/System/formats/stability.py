"""Which names a release promises to keep.

The declaration of a flag or a metric says whether it is stable. The reference pages show that
mark, and Tests/ReferenceTests keeps them equal to the declarations.
"""

import re

from harness import ROOT


def spelling(name: str) -> str:
    """Returns the same text for a flag, its values, its setting and its environment variable."""
    name = name.partition("=")[0].removeprefix("GREPVINE_")
    return re.sub("[._]", "-", name.lower()).strip("-")


def marked_unstable(page: str) -> set[str]:
    text = (ROOT / "docs/reference" / page).read_text()
    return {spelling(name) for name in re.findall(r"`([\w-]+)[^`\n]*` \(unstable\)", text)}


def stable(names: set[str]) -> set[str]:
    """Returns the stable ones of names such as `flag serve --port` or `metric gauge up`."""
    flags, metrics = marked_unstable("flags.md"), marked_unstable("metrics.md")
    unstable = {"flag": flags, "setting": flags, "variable": flags, "metric": metrics}
    return {name for name in names
            if spelling(name.split()[-1]) not in unstable.get(name.split()[0], ())}
