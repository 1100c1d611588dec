"""The files that a Dockerfile copies or runs are in its build context. These tests need no container engine."""

import os
import re
import tomllib
from pathlib import Path

import pytest

from conftest import tracked
from support import ROOT

BROKER = "deploy/docker/Dockerfile"
PREBUILT = "deploy/docker/Dockerfile.prebuilt"
OWN_CONTEXT = sorted(set(tracked("*/Dockerfile", "*/Dockerfile.*")) - {BROKER, PREBUILT})


def arguments(dockerfile: str, instruction: str) -> list[str]:
    text = re.sub(r"(?m)^\s*#.*\n", "", (ROOT / dockerfile).read_text()).replace("\\\n", "")
    return re.findall(rf"^{instruction} (.+)", text, re.MULTILINE)


def copied(dockerfile: str) -> list[str]:
    """The sources in the build context, without those in another stage."""
    copies = [argument.split() for argument in arguments(dockerfile, "(?:COPY|ADD)") if "--from=" not in argument]
    return [source for words in copies for source in words[:-1] if not source.startswith("--")]


def in_root_context(path: str) -> bool:
    """.dockerignore must exclude everything and then name plain paths, because no other pattern is implemented."""
    first, *exceptions = (ROOT / ".dockerignore").read_text().splitlines()
    assert first == "*" and all(re.fullmatch(r"![\w./-]+", line) for line in exceptions)
    return (ROOT / path).exists() and any(Path(path).is_relative_to(line[1:]) for line in exceptions)


@pytest.mark.parametrize("dockerfile", OWN_CONTEXT)
def test_copied_files_are_beside_the_dockerfile(dockerfile: str) -> None:
    context = (ROOT / dockerfile).parent
    assert not (context / ".dockerignore").exists()
    assert [source for source in copied(dockerfile) if not (context / source).exists()] == []


def test_the_brokers_context_has_what_is_copied_and_run() -> None:
    scripts = re.findall(r"(?<![\w/])(?:deploy|tests)/[\w./-]+", " ".join(arguments(BROKER, "RUN")))
    sources = [source for source in copied(BROKER) if source != "."]
    assert scripts and sources
    assert [path for path in sources + scripts if not in_root_context(path)] == []
    assert [path for path in scripts if not os.access(ROOT / path, os.X_OK)] == []


def test_the_brokers_context_has_the_whole_workspace() -> None:
    members = tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]["members"]
    needed = ["Cargo.toml", "Cargo.lock", "rust-toolchain.toml", *members]
    assert [path for path in needed if not in_root_context(path)] == []


def test_the_prebuilt_images_script_names_what_is_copied() -> None:
    """The script assembles a context of its own for Dockerfile.prebuilt and the broker's first stage."""
    named = re.findall(r'/([\w-]+)"', (ROOT / "deploy/docker/prebuilt-image").read_text())
    assert {Path(source).name for source in copied(BROKER) + copied(PREBUILT) if source != "."} - set(named) == set()
