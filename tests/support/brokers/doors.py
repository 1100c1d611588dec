"""The other ways in: TLS and WebSocket beside plain STOMP, with certificates of an authority of our own, and as a user."""

import re
import shutil
import subprocess
from pathlib import Path

from cluster_handle import binary, clean_environment, free_ports
from support.lacking import not_tested

SCHEMES = ("ssl", "ws", "wss")
# A page from elsewhere that may connect.
FRIEND = "https://shop.example"
# Who may connect, beside those who name no user.
USER, PASSWORD = "shop", "secret"


def add(folder: Path, client_auth: str = "want") -> None:
    """Gives every node of a cluster that was configured and not started a port for each, if certificates can be made."""
    if not shutil.which("openssl"):
        return
    certificates(folder)
    nodes = sorted(folder.glob("node-*.toml"))
    ports = iter(free_ports(len(SCHEMES) * len(nodes)))
    for path in nodes:
        more = "".join(f",{scheme}://127.0.0.1:{next(ports)}" for scheme in SCHEMES)
        keys = (
            f'tls_certificate = "{folder}/broker.pem"\n'
            f'tls_key = "{folder}/broker.key"\n'
            f'tls_client_ca = "{folder}/ca.pem"\n'
            f'tls_client_auth = "{client_auth}"\n'
            f'web_origins = "{FRIEND}"'
        )
        path.write_text(re.sub(r'(?m)^(stomp = "[^"]*)"$', rf'\1{more}"\n{keys}', path.read_text()))


def of(cluster, scheme: str) -> dict[str, str]:
    """Where each node takes clients that speak this, by its name: HOST:PORT."""
    found = {}
    for path in cluster.folder.glob("node-*.toml"):
        stomp = re.search(r'(?m)^stomp = "(.*)"$', path.read_text())[1]
        port = re.search(rf"\b{scheme}://([^,]+)", stomp)
        if not port:
            not_tested("no openssl, which makes certificates: run `make deps DEPS=tests`")
        found[f"broker-{path.stem.rsplit('-', 1)[1]}"] = port[1]
    return found


def of_master(cluster, scheme: str) -> str:
    return of(cluster, scheme)[cluster.master()["master"]]


def add_user(folder: Path) -> None:
    """Lets every node of a cluster that was configured and not started know one."""
    command = [str(binary()), "hash-password", USER]
    made = subprocess.run(command, env=clean_environment(), input=PASSWORD, capture_output=True, text=True, check=True)
    (folder / "users").write_text(made.stdout)
    keys = f'users_file = "{folder}/users"\nanonymous_access = true'
    for path in folder.glob("node-*.toml"):
        path.write_text(re.sub(r"(?m)^(stomp = .*)$", rf"\1\n{keys}", path.read_text()))


def openssl(folder: Path, *arguments) -> None:
    subprocess.run(["openssl", *map(str, arguments)], cwd=folder, check=True, capture_output=True)


def certificates(folder: Path) -> None:
    """One for the broker, and one for a client."""
    authority(folder)
    issue(folder, "broker", "subjectAltName=IP:127.0.0.1")
    issue(folder, "orders", "extendedKeyUsage=clientAuth")


def authority(folder: Path) -> None:
    new_key = ("-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes")
    openssl(folder, "req", "-x509", *new_key, "-days", 2, "-subj", "/CN=an authority", "-keyout", "ca.key", "-out", "ca.pem")


def issue(folder: Path, name: str, extension: str) -> None:
    """Writes NAME.pem and NAME.key."""
    new_key = ("-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes")
    openssl(folder, "req", *new_key, "-subj", f"/O=Shop/CN={name}", "-keyout", f"{name}.key", "-out", f"{name}.csr")
    (folder / f"{name}.ext").write_text(f"basicConstraints=critical,CA:FALSE\n{extension}\n")
    signed_by = ("-CA", "ca.pem", "-CAkey", "ca.key", "-CAcreateserial")
    openssl(
        folder, "x509", "-req", *signed_by, "-days", 2, "-in", f"{name}.csr", "-extfile", f"{name}.ext", "-out", f"{name}.pem"
    )
