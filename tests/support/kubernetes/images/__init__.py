"""The test images, built from Debian's packages and the project's Dockerfiles."""

import tempfile
from pathlib import Path

from cluster_handle import binary
from support.kubernetes.images.dockerfile import Image, build, debian
from support.kubernetes.programs import DEPLOY, run

HERE = Path(__file__).resolve().parent
DOCKER = DEPLOY / "docker"


def from_folder(folder: Path, base: Image) -> Image:
    return build(f"localhost/{folder.name}:test", base, folder / "Dockerfile", folder)


def service_images() -> list[Image]:
    zookeeper = build("replicamq-zookeeper:local", debian(), DOCKER / "Dockerfile.zookeeper", DOCKER)
    bases = {"pause": debian(), "zookeeper": zookeeper, "haproxy": debian()}
    return [from_folder(HERE / name, base) for name, base in bases.items()]


def postgres_image() -> Image:
    return from_folder(DOCKER / "postgres", debian())


def broker_image() -> Image:
    """The project's image with the binary under test, in the same steps as deploy/docker/prebuilt-image."""
    runtime = build("replicamq-runtime:local", debian(), DOCKER / "Dockerfile", DEPLOY.parent)
    with tempfile.TemporaryDirectory() as context:
        run(DEPLOY / "package/licenses", Path(context, "THIRD-PARTY-LICENSES"))
        run("strip", "--strip-debug", "-o", Path(context, "replicamq"), binary())
        return build("localhost/replicamq:test", runtime, DOCKER / "Dockerfile.prebuilt", Path(context))


def broker_version() -> str:
    """Identifies the inputs of `broker_image` without the cost of a build."""
    sources = (binary(), DOCKER / "Dockerfile", DOCKER / "Dockerfile.prebuilt", DOCKER / "entrypoint")
    return "".join(f"{path} {path.stat().st_mtime_ns}\n" for path in sources)
