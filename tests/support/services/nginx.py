"""Runs nginx on loopback."""

import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from cluster_handle import wait_for_port
from support.lacking import not_tested


@contextmanager
def run_nginx(folder: Path, port: int, servers: str) -> Iterator[None]:
    """`servers` goes into the `http` block, and listens on `port`."""
    program = shutil.which("nginx") or shutil.which("/usr/sbin/nginx")
    if not program:
        not_tested("no nginx: run `make deps DEPS=tests`")
    kinds = ("client_body", "proxy", "fastcgi", "uwsgi", "scgi")
    paths = "".join(f"{kind}_temp_path {folder}/{kind};" for kind in kinds)
    main = f"daemon off; master_process off; pid {folder}/pid; events {{}}"
    (folder / "nginx.conf").write_text(f"{main} http {{ access_log off; {paths} {servers} }}")
    with subprocess.Popen([str(program), "-e", folder / "error.log", "-c", folder / "nginx.conf"]) as process:
        try:
            wait_for_port(port, process)
            yield
        finally:
            process.terminate()
