"""What it takes to run the Java programs of tests/jms."""

import hashlib
import os
import subprocess
import sys
from pathlib import Path

HERE = Path(__file__).resolve().parents[2] / "jms"
CACHE = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "replicamq/jms"
JAR_FOLDER = Path("/usr/share/java")
JARS = (
    "activemq-client",
    "activemq-console",
    "activemq-openwire-legacy",
    "geronimo-jms_1.1_spec",
    "geronimo-j2ee-management-1.1-spec",
    "hawtbuf",
    "slf4j-api",
    "slf4j-nop",
    "junit-platform-console-standalone",
)
CLASS_PATH = ":".join(map(str, (CACHE, HERE / "src", *(JAR_FOLDER / f"{jar}.jar" for jar in JARS))))


def compile_sources() -> None:
    """Into the cache; what is there already is good as long as the sources are the same."""
    sources = sorted((HERE / "src").rglob("*.java"))
    digest = hashlib.sha256(b"".join(source.read_bytes() for source in sources)).hexdigest()
    mark = CACHE / "sources"
    if mark.exists() and mark.read_text() == digest:
        return
    print(f"Compiling {len(sources)} files into {CACHE}", file=sys.stderr, flush=True)
    CACHE.mkdir(parents=True, exist_ok=True)
    command = ["javac", "-Xlint:all,-serial", "-Werror", "-encoding", "UTF-8", "-cp", CLASS_PATH, "-d", CACHE, *sources]
    if subprocess.run(command).returncode != 0:
        sys.exit("The programs do not compile")
    mark.write_text(digest)
