"""Names the JUnit XML files in the directory that TEST_REPORTS names."""

import os
import uuid
from pathlib import Path


def new_report_path(runner: str) -> Path | None:
    """A path that no other run uses, or None without TEST_REPORTS."""
    if not (name := os.environ.get("TEST_REPORTS")):
        return None
    folder = Path(name).resolve()
    folder.mkdir(parents=True, exist_ok=True)
    return folder / f"{runner}-{uuid.uuid4().hex}.xml"
