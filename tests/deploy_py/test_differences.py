"""The differences page lists exactly the behaviours that the `compatibility` key changes."""

import re

from support import ROOT

LIST = ROOT / "broker/core/src/compatibility.rs"
# It converts between the key's text and its value.
PARSER = ROOT / "broker/config/src/compatibility.rs"


def differences():
    """The description of each variant of `Difference`, by name."""
    variants = LIST.read_text().partition("pub enum Difference {")[2]
    return {name: text for text, name in re.findall(r"/// (.*)\n\s*(\w+),", variants)}


def sources():
    for path in sorted((ROOT / "broker").glob("*/src/**/*.rs")):
        if path not in (LIST, PARSER) and not re.search(r"tests?(/|\.rs$)|/fuzz", str(path.relative_to(ROOT))):
            yield path, path.read_text().partition("#[cfg(test)]\nmod tests {")[0]


def test_the_page_has_one_row_for_each_difference():
    page = (ROOT / "docs/activemq-differences.md").read_text()
    section = page.partition("## The compatibility key")[2].partition("\n## ")[0]
    cases = re.findall(r"^\| (.*?) \|", section, re.MULTILINE)[1:]
    assert len(cases) > 40
    assert [re.sub(r"\[(.*?)\]\(.*?\)", r"\1", case) for case in cases] == list(differences().values())


def test_each_difference_is_used():
    used = {name for _, text in sources() for name in re.findall(r"\bDifference::(\w+)", text)}
    assert used == set(differences())


def test_no_behaviour_depends_on_the_key_without_a_name():
    unnamed = re.compile(r"(compatibility|dialect)\s*(\.is_activemq\(\)|[=!]= Compatibility::)")
    assert [str(path.relative_to(ROOT)) for path, text in sources() if unnamed.search(text)] == []
