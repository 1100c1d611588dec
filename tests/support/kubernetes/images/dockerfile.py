"""Builds image archives from the project's Dockerfiles with debootstrap and chroot, without a container engine.

It needs root. An instruction or option that it does not implement is an error, so no image differs silently.
"""

import copy
import fcntl
import hashlib
import io
import json
import os
import re
import shlex
import shutil
import tarfile
import tempfile
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from string import Template
from typing import Any, NamedTuple

from support.kubernetes.programs import CACHE, run

LAYERS = CACHE / "image-layers"
MIRROR = os.environ.get("DEBIAN_MIRROR", "http://deb.debian.org/debian")
PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"


class Instruction(NamedTuple):
    name: str
    argument: str


@dataclass(frozen=True)
class Image:
    tag: str
    # Uncompressed tar files, lowest first.
    layers: list[Path]
    variables: dict[str, str]
    # The other fields of the OCI image configuration, such as `User`.
    settings: dict[str, Any]

    def save(self, path: Path) -> None:
        """Writes the format of `docker save`."""
        configuration = {
            "architecture": run("dpkg", "--print-architecture").strip(),
            "os": "linux",
            "config": self.settings | {"Env": assignments(self.variables)},
            "rootfs": {"type": "layers", "diff_ids": [f"sha256:{digest(layer)}" for layer in self.layers]},
        }
        manifest = [{"Config": "config.json", "RepoTags": [self.tag], "Layers": [each.name for each in self.layers]}]
        with tarfile.open(path, "w") as archive:
            for layer in self.layers:
                archive.add(layer, layer.name)
            for name, value in (("config.json", configuration), ("manifest.json", manifest)):
                data, entry = json.dumps(value).encode(), tarfile.TarInfo(name)
                entry.size = len(data)
                archive.addfile(entry, io.BytesIO(data))

    def user_id(self) -> int:
        """The number of a user that USER gives by name."""
        users = run("tar", "--extract", "--to-stdout", "--file", self.layers[0], "./etc/passwd")
        return int(re.findall(rf"^{self.settings['User']}:x:(\d+)", users, re.MULTILINE)[0])


def assignments(variables: dict[str, str]) -> list[str]:
    return [f"{name}={value}" for name, value in variables.items()]


def digest(path: Path) -> str:
    with path.open("rb") as file:
        return hashlib.file_digest(file, "sha256").hexdigest()


def cached_layer(tag: str, inputs: object, fill: Callable[[Path], None]) -> Path:
    """Archives the directory that `fill` writes. The cache keeps the latest layer of each tag."""
    folder = LAYERS / re.sub(r"\W", "-", tag)
    layer = folder / f"{hashlib.sha256(repr(inputs).encode()).hexdigest()}.tar"
    folder.mkdir(parents=True, exist_ok=True)
    with (folder / "lock").open("w") as lock, tempfile.TemporaryDirectory(dir=folder) as scratch:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not layer.exists():
            root, partial = Path(scratch, "root"), Path(scratch, "layer")
            run("install", "--directory", root)
            fill(root)
            run("tar", "--create", "--numeric-owner", "--exclude=./dev/*", "--file", partial, "--directory", root, ".")
            for outdated in folder.glob("*.tar"):
                outdated.unlink()
            partial.rename(layer)
    return layer


def debian() -> Image:
    def fill(root: Path) -> None:
        run("unshare", "--mount", "debootstrap", "--variant=minbase", "bookworm", root, MIRROR)
        for unused in ("var/cache/apt/archives", "var/lib/apt/lists", "usr/share/doc", "usr/share/locale"):
            run("find", root / unused, "-type", "f", "-delete")
        # As in the official image, installing a package starts no service and syncs no file.
        (root / "usr/sbin/policy-rc.d").write_text("#!/bin/sh\nexit 101\n")
        (root / "usr/sbin/policy-rc.d").chmod(0o755)
        (root / "etc/dpkg/dpkg.cfg.d/image").write_text("force-unsafe-io\n")

    tag = "debian:bookworm-slim"
    return Image(tag, [cached_layer(tag, MIRROR, fill)], {"PATH": PATH}, {"Cmd": ["bash"]})


def first_stage(dockerfile: Path) -> list[Instruction]:
    text = re.sub(r"(?m)^\s*#.*\n", "", dockerfile.read_text()).replace("\\\n", "")
    stage = "FROM " + re.split(r"(?m)^FROM ", text)[1]
    return [Instruction(*line.split(maxsplit=1)) for line in stage.splitlines() if line.strip()]


def health_check(argument: str) -> dict[str, Any]:
    options, command = argument.split("CMD ", 1)
    is_list = command.startswith('["')
    check: dict[str, Any] = {"Test": ["CMD", *json.loads(command)] if is_list else ["CMD-SHELL", command]}
    for name, value in (option.split("=") for option in options.split()):
        check[name.title().replace("-", "")] = int(value[:-1]) * 10**9 if value.endswith("s") else int(value)
    return check


def configure(image: Image, instruction: Instruction) -> None:
    """Applies an instruction that changes no file."""
    name, argument = instruction
    if name == "ENV":
        pairs = (pair.split("=", 1) for pair in shlex.split(argument))
        image.variables.update({key: Template(value).substitute(image.variables) for key, value in pairs})
    elif name in ("ENTRYPOINT", "CMD"):
        image.settings[name.capitalize()] = json.loads(argument)
    elif name == "VOLUME":
        image.settings.setdefault("Volumes", {}).update({path: {} for path in argument.split()})
    elif field := {"USER": "User", "WORKDIR": "WorkingDir", "STOPSIGNAL": "StopSignal"}.get(name):
        image.settings[field] = argument
    elif name == "EXPOSE":
        image.settings.setdefault("ExposedPorts", {}).update({f"{port}/tcp": {} for port in argument.split()})
    elif name == "HEALTHCHECK":
        image.settings["Healthcheck"] = health_check(argument)
    else:
        raise ValueError(f"the instruction {name} is not implemented")


def copy_paths(argument: str, context: Path) -> tuple[Path, Path]:
    """The source file of a COPY, and its target relative to the image's root."""
    source, target = argument.removeprefix("--chown=root:root").split()
    return context / source, Path(target, Path(source).name if target.endswith("/") else "").relative_to("/")


def run_inside(root: Path, image: Image, command: str) -> None:
    """The command's mounts and processes end with it."""
    if image.settings.get("User", "root") != "root" or "WorkingDir" in image.settings:
        raise ValueError("RUN is not implemented after USER or WORKDIR")
    for name in ("hosts", "resolv.conf"):
        shutil.copyfile(f"/etc/{name}", root / "etc" / name)
    proxies = {name: value for name, value in os.environ.items() if name in ("http_proxy", "no_proxy")}
    enter = 'umask 022 && mount --rbind /dev "$0/dev" && mount -t proc proc "$0/proc" && exec chroot "$0" "$@"'
    shell = ["/usr/bin/env", "-i", *assignments(proxies | image.variables), "sh", "-c", command]
    run("unshare", "--mount", "--pid", "--fork", "--kill-child", "sh", "-c", enter, root, *shell)
    # These describe the build machine, and a container runtime supplies its own.
    for name in ("hostname", "hosts", "resolv.conf"):
        (root / "etc" / name).write_text("")


def build(tag: str, base: Image, dockerfile: Path, context: Path) -> Image:
    """Builds the file's first stage. A stage with RUN is flattened into one layer, which needs no whiteouts."""
    origin, *instructions = first_stage(dockerfile)
    if origin.argument.split()[0] != base.tag:
        raise ValueError(f"{dockerfile} does not start from {base.tag}")
    names = {each.name for each in instructions}
    image = Image(tag, [] if "RUN" in names else list(base.layers), dict(base.variables), copy.deepcopy(base.settings))
    if "ENTRYPOINT" in names:
        image.settings.pop("Cmd", None)
    # Each RUN or COPY, with the settings that apply to it.
    steps = []
    for instruction in instructions:
        if instruction.name in ("RUN", "COPY"):
            steps.append((instruction, copy.deepcopy(image)))
        else:
            configure(image, instruction)

    def fill(root: Path) -> None:
        for layer in base.layers if "RUN" in names else ():
            run("tar", "--extract", "--numeric-owner", "--file", layer, "--directory", root)
        for (name, argument), state in steps:
            if name == "RUN":
                run_inside(root, state, argument)
            else:
                source, target = copy_paths(argument, context)
                run("install", "-D", "--mode", "755" if os.access(source, os.X_OK) else "644", source, root / target)

    sources = [digest(copy_paths(argument, context)[0]) for name, argument in instructions if name == "COPY"]
    image.layers.append(cached_layer(tag, (base, instructions, sources), fill))
    return image
