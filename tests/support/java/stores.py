"""Java trust stores."""

import subprocess
from pathlib import Path


def trust_store(certificate: Path, password: str) -> Path:
    """Writes a store with this PEM certificate beside it, with the suffix `.p12`."""
    store = certificate.with_suffix(".p12")
    command = ["keytool", "-J-XX:TieredStopAtLevel=1", "-importcert", "-noprompt", "-file", str(certificate)]
    subprocess.run([*command, "-keystore", str(store), "-storepass", password], check=True, capture_output=True)
    return store
