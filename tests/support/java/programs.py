"""What it takes to run the Java programs of tests/jms."""

import subprocess
import sys
from pathlib import Path

from support.java.classes import Classes

HERE = Path(__file__).resolve().parents[2] / "jms"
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
LIBRARIES = ":".join(str(JAR_FOLDER / f"{jar}.jar") for jar in JARS)
CLASSES = Classes(sorted((HERE / "src").rglob("*.java")), "-Xlint:all,-serial", "-cp", LIBRARIES)
CLASS_PATH = f"{CLASSES.folder}:{HERE}/src:{LIBRARIES}"


def compile_sources() -> None:
    """Into the cache; what is there already is good as long as the sources are the same."""
    try:
        CLASSES.compile()
    except subprocess.CalledProcessError:
        sys.exit("The programs do not compile")
