"""Starts single-file Java programs from the cache of compiled classes."""

from pathlib import Path

from support.java.classes import Classes

# Short programs end before the optimizing compiler and a parallel collector pay off.
QUICK_START = ("-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC")


def java_command(source: Path, class_path: str, *options: str) -> list[str]:
    """Replaces `java OPTIONS -cp CLASS_PATH SOURCE`, which would compile the program at each launch."""
    classes = Classes([source], "-proc:none", "-nowarn", "-cp", class_path).compile()
    return ["java", *QUICK_START, *options, "-cp", f"{classes}:{class_path}", source.stem]
