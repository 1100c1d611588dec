"""Lists the embedding API, with its signatures and Cargo features, from rustdoc's JSON.

Re-exports of the internal crates are followed and types are named without their module, so an item may move.
"""

import json
import os
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from support import ROOT

Json = Any
PUBLIC_PACKAGES = ("replicamq", "replicamq-gateways")
# Ends cycles of re-exports.
DEPTH_MAX = 8
SHAPES = {"tuple": "({})", "slice": "[{}]", "array": "[{}]", "impl_trait": "impl {}", "dyn_trait": "dyn {}"}
# JSON output is unstable. Cargo must not see the variable, because it would compile the dependencies again.
RUSTDOC = '#!/bin/sh\nRUSTC_BOOTSTRAP=1 exec rustdoc "$@"\n'
RUSTDOC_FLAGS = "-D warnings -Z unstable-options --output-format json --document-hidden-items"


def public_items() -> set[str]:
    """Fails on any warning of rustdoc, like `make docs`."""
    with tempfile.TemporaryDirectory() as folder:
        rustdoc = Path(folder, "rustdoc")
        rustdoc.write_text(RUSTDOC)
        rustdoc.chmod(0o755)
        variables = os.environ | {"RUSTDOC": str(rustdoc), "RUSTDOCFLAGS": RUSTDOC_FLAGS}
        # `--examples` selects the same features as clippy, whose check of the dependencies is then reused.
        command = ["deploy/with-rocksdb", "cargo", "doc", "--locked", "--workspace", "--no-deps", "--lib", "--examples"]
        subprocess.run(command, cwd=ROOT, env=variables, check=True)
    metadata = json.loads(subprocess.check_output(["cargo", "metadata", "--no-deps", "--format-version=1"], cwd=ROOT))
    libraries = [
        target["name"].replace("-", "_")
        for package in metadata["packages"]
        for target in package["targets"]
        if "lib" in target["kind"] and not Path(package["manifest_path"]).is_relative_to(ROOT / "tests")
    ]
    output = Path(metadata["target_directory"], "doc")
    crates = Crates({name: json.loads((output / f"{name}.json").read_text()) for name in libraries})
    features = {
        f"{package['name']} has the feature {feature}"
        for package in metadata["packages"]
        if package["name"] in PUBLIC_PACKAGES
        for feature in package["features"]
    }
    return features.union(*(crates.lines(name.replace("-", "_")) for name in PUBLIC_PACKAGES))


def text(value: Json, owner: str = "Self") -> str:
    """A type without ids, module paths or lifetimes."""
    if isinstance(value, list):
        return ", ".join(filter(None, (text(part, owner) for part in value)))
    if not isinstance(value, dict):
        return value if isinstance(value, str) else ""
    if "path" in value:
        name, arguments = value["path"].rpartition("::")[2], text(value["args"], owner)
        return "Self" if name == owner else f"{name}<{arguments}>" if arguments else name
    if reference := value.get("borrowed_ref"):
        return ("&mut " if reference["is_mutable"] else "&") + text(reference["type"], owner)
    for kind, shape in SHAPES.items():
        if kind in value:
            return shape.format(text(value[kind], owner))
    return text([part for key, part in value.items() if key not in ("lifetime", "outlives", "modifier", "use")], owner)


class Crates:
    def __init__(self, crates: dict[str, Json]) -> None:
        self.crates = crates
        self.homes = {
            (tuple(place["path"]), place["kind"]): (crate, crate["index"][number])
            for crate in crates.values()
            for number, place in crate["paths"].items()
            if place["crate_id"] == 0 and number in crate["index"]
        }

    def lines(self, name: str) -> Iterator[str]:
        crate = self.crates[name]
        return self.walk(crate, crate["index"][str(crate["root"])], name)

    def find(self, crate: Json, number: int | None) -> tuple[Json, Json] | None:
        if str(number) in crate["index"]:
            return crate, crate["index"][str(number)]
        place = crate["paths"].get(str(number))
        return self.homes.get((tuple(place["path"]), place["kind"])) if place else None

    def members(self, crate: Json, numbers: list[int | None], path: str, owner: str = "Self") -> Iterator[str]:
        for home, item in filter(None, (self.find(crate, number) for number in numbers)):
            if is_hidden(item):
                continue
            if not (use := item["inner"].get("use")):
                yield from self.walk(home, item, f"{path}::{item['name']}", owner)
            elif not (found := self.find(home, use["id"])):
                yield f"{path}::{use['name']} from another library"
            elif use["is_glob"]:
                (inner,) = found[1]["inner"].values()
                yield from self.members(found[0], inner.get("items") or inner.get("variants") or [], path)
            elif path.count("::") < DEPTH_MAX:
                yield from self.walk(*found, f"{path}::{use['name']}")

    def walk(self, crate: Json, item: Json, path: str, owner: str = "Self") -> Iterator[str]:
        ((kind, inner),) = item["inner"].items()
        if kind == "function":
            signature = inner["sig"]
            inputs = text([argument for _, argument in signature["inputs"]], owner)
            output = text(signature["output"], owner) or "()"
            yield f"{path} {'async ' * inner['header']['is_async']}fn({inputs}) -> {output}"
        elif kind in ("struct_field", "constant", "static", "assoc_const"):
            yield f"{path} is {text(inner.get('type', inner), owner)}"
        else:
            yield path
        if kind in ("module", "trait"):
            yield from self.members(crate, inner["items"], path)
        if kind in ("struct", "variant") and isinstance(inner["kind"], dict):
            (fields,) = inner["kind"].values()
            yield from self.members(crate, fields if isinstance(fields, list) else fields["fields"], path)
        if kind in ("struct", "enum"):
            yield from self.members(crate, inner.get("variants", []), path)
            for implementation in (crate["index"][str(number)] for number in inner["impls"]):
                if is_hidden(implementation):
                    continue
                block = implementation["inner"]["impl"]
                if not block["trait"]:
                    yield from self.members(crate, block["items"], path, item["name"])
                elif is_promised(block):
                    yield f"{path} implements {text(block['trait'], item['name'])}"


def is_hidden(item: Json) -> bool:
    """Rustdoc includes hidden items, because a visible re-export may lead into a hidden module."""
    return "doc(hidden)" in json.dumps(item["attrs"])


def is_promised(block: Json) -> bool:
    """Of the implementations that the compiler adds, only Send and Sync count."""
    name = block["trait"]["path"]
    if block["blanket_impl"] or block["is_negative"] or "Structural" in name or name == "TrivialClone":
        return False
    return not block["is_synthetic"] or name in ("Send", "Sync")
