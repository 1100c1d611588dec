"""Builds the test images from Debian's packages. Docker caches their layers."""

from pathlib import Path

from cluster_handle import binary
from support.kubernetes.programs import DEPLOY, run

HERE = Path(__file__).resolve().parent
DOCKER = DEPLOY / "docker"


def build(tag: str, context: Path, *options: object) -> str:
    run("docker", "build", "--quiet", "--tag", tag, *options, context)
    return tag


def service_images() -> list[str]:
    run(DOCKER / "base-image")
    build("replicamq-zookeeper:local", DOCKER, "--file", DOCKER / "Dockerfile.zookeeper")
    return [build(f"localhost/{name}:test", HERE / name) for name in ("pause", "zookeeper", "haproxy")]


def postgres_image() -> str:
    return build("localhost/postgres:test", DOCKER / "postgres")


def broker_image() -> str:
    """The project's image with the binary under test."""
    tag = "localhost/replicamq:test"
    run(DOCKER / "prebuilt-image", binary(), tag)
    return tag


def broker_version() -> str:
    """Identifies the inputs of `broker_image` without the cost of a build."""
    sources = (binary(), DOCKER / "Dockerfile", DOCKER / "Dockerfile.prebuilt", DOCKER / "entrypoint")
    return "".join(f"{path} {path.stat().st_mtime_ns}\n" for path in sources)
