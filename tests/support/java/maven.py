"""Java programs that use pinned libraries from Maven Central. Concurrent processes can share the cache."""

import fcntl
import hashlib
import os
import re
import subprocess
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from support.java import classes
from support.lacking import Service, unavailable

CACHE = classes.CACHE.parent / "maven"
BUILD_CLASS_PATH = "org.apache.maven.plugins:maven-dependency-plugin:3.6.1:build-classpath"
RESOLVE_SECONDS = 600
# These programs are short-lived, so start-up time matters more than peak speed.
JVM_OPTIONS = ("-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC")
# Maven's messages when it cannot connect. Any response, such as "not found", is a failure instead.
UNREACHABLE = re.compile(
    "Unknown host|Name or service not known|failure in name resolution|Network is unreachable|No route to host"
    "|Connection refused|Connect(ion)? timed out",
    re.IGNORECASE,
)


def project_file(artifacts: Sequence[str]) -> str:
    coordinates = "<groupId>{}</groupId><artifactId>{}</artifactId><version>{}</version>"
    dependencies = "".join(f"<dependency>{coordinates.format(*each.split(':'))}</dependency>" for each in artifacts)
    return (
        f"<project><modelVersion>4.0.0</modelVersion>{coordinates.format('replicamq', 'tests', '0')}"
        f"<dependencies>{dependencies}</dependencies></project>"
    )


@contextmanager
def locked() -> Iterator[None]:
    """Maven 3.8 does not lock its local repository."""
    CACHE.mkdir(parents=True, exist_ok=True)
    with (CACHE / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield


def run(folder: Path, *arguments: str, repository: Path = CACHE / "repository") -> None:
    # Without --update-snapshots, Maven remembers a failed download for a day.
    options = ["--batch-mode", "--quiet", "--strict-checksums", "--update-snapshots"]
    done = subprocess.run(
        ["mvn", *options, f"-Dmaven.repo.local={repository}", *arguments],
        cwd=folder,
        env={"MAVEN_OPTS": " ".join(JVM_OPTIONS), **os.environ},
        capture_output=True,
        text=True,
        timeout=RESOLVE_SECONDS,
    )
    if done.returncode != 0 and "transfer" in done.stdout and UNREACHABLE.search(done.stdout):
        unavailable(Service.MAVEN_CENTRAL)
    assert done.returncode == 0, f"mvn {arguments} failed:\n{done.stdout}{done.stderr}"


def resolve(*artifacts: str) -> str:
    """Returns the class path of `group:name:version` artifacts and their dependencies.

    Only the first call needs the network. If the repository is unreachable then, the test is reported as not run.
    """
    result = CACHE / (hashlib.sha256(" ".join(artifacts).encode()).hexdigest()[:16] + ".classpath")

    def is_cached() -> bool:
        return result.exists() and all(Path(jar).exists() for jar in result.read_text().split(":"))

    if not is_cached():
        with locked():
            if not is_cached():
                download(artifacts, result)
    return result.read_text()


def fetch(folder: Path, artifact: str, goal: str = "copy") -> None:
    """Puts `group:name:version:type[:classifier]` into the folder. The goal `unpack` extracts it."""
    (folder / "pom.xml").write_text(project_file([]))
    with locked():
        run(folder, BUILD_CLASS_PATH.replace("build-classpath", goal), f"-Dartifact={artifact}", "-DoutputDirectory=.")


def download(artifacts: Sequence[str], result: Path) -> None:
    with tempfile.TemporaryDirectory(dir=CACHE) as folder:
        Path(folder, "pom.xml").write_text(project_file(artifacts))
        run(Path(folder), "-Dmdep.outputFile=jars", BUILD_CLASS_PATH)
        Path(folder, "jars").rename(result)


@dataclass(frozen=True)
class Client:
    """A release of ActiveMQ's Java client. `namespace` is that of its JMS API: `jakarta` or `javax`."""

    version: str
    namespace: str
    slf4j_version: str

    def __str__(self) -> str:
        return self.version

    def java(self, sources: Sequence[Path], *artifacts: str) -> list[str]:
        """Compiles the sources, and returns a `java` command to which the caller appends a main class.

        Sources are written for `jakarta.jms` and `jakarta.transaction`, and are translated for a `javax` client.
        """
        client = f"org.apache.activemq:activemq-client:{self.version}"
        libraries = resolve(client, f"org.slf4j:slf4j-simple:{self.slf4j_version}", *artifacts)
        with tempfile.TemporaryDirectory() as folder:
            copies = [Path(folder, source.name) for source in sources]
            for source, copy in zip(sources, copies, strict=True):
                copy.write_text(re.sub(r"\bjakarta(?=\.(jms|transaction)\b)", self.namespace, source.read_text()))
            compiled = classes.Classes(copies, "-proc:none", "-cp", libraries).compile()
        return ["java", *JVM_OPTIONS, "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-cp", f"{compiled}:{libraries}"]


JAKARTA = Client("6.3.3", "jakarta", "2.0.17")
JAVAX = Client("5.17.2", "javax", "1.7.36")
CLIENTS = (JAKARTA, JAVAX)
