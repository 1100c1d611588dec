"""Debian's OpenLDAP server on loopback, with a small directory."""

import subprocess
from collections.abc import Sequence
from pathlib import Path

from cluster_handle import free_ports, wait_for_port
from support.brokers import doors
from support.lacking import not_tested

PROGRAM = Path("/usr/sbin/slapd")
BASE = "dc=example,dc=com"
MANAGER, MANAGER_PASSWORD = f"cn=manager,{BASE}", "manager-password"

# By default, users cannot read anything, so a search has to be made with the manager's account.
CONFIGURATION = """
include /etc/ldap/schema/core.schema
include /etc/ldap/schema/cosine.schema
include /etc/ldap/schema/inetorgperson.schema
modulepath /usr/lib/ldap
moduleload back_mdb
moduleload memberof
moduleload ppolicy
allow bind_anon_dn
attributeoptions range=
sizelimit {size_limit}
TLSCertificateFile {folder}/{certificate}.pem
TLSCertificateKeyFile {folder}/{certificate}.key
database mdb
directory {folder}
dbnosync
suffix {base}
rootdn {manager}
rootpw {password}
access to * {access}
overlay memberof
overlay ppolicy
"""


def dn(user: str) -> str:
    return "uid={},ou=people,{}".format(user.replace(",", "\\,"), BASE)


def person(user: str, password: str) -> str:
    return f"dn: {dn(user)}\nobjectClass: inetOrgPerson\nuid: {user}\ncn: Same\nsn: Same\nuserPassword: {password}\n"


def group(name: str, member: str, unit: str = "groups") -> str:
    return f"dn: cn={name},ou={unit},{BASE}\nobjectClass: groupOfNames\ncn: {name}\nmember: {member}\n"


class Slapd:
    def __init__(
        self,
        folder: Path,
        access: str = "by anonymous auth",
        certificate: str = "broker",
        size_limit: str = "500",
        entries: Sequence[str] = (),
    ) -> None:
        """`certificate` names a .pem and a .key file in `folder`. The manager is exempt from `size_limit`.

        `entries` are loaded before the start, which accepts attributes in ranges, unlike `change`.
        """
        if not PROGRAM.exists():
            not_tested("no slapd: run `make deps DEPS=tests`")
        self.folder = folder
        doors.certificates(folder)
        port, secure_port = free_ports(2)
        self.url, self.secure_url = f"ldap://127.0.0.1:{port}", f"ldaps://127.0.0.1:{secure_port}"
        text = CONFIGURATION.format(
            folder=folder,
            base=BASE,
            manager=MANAGER,
            password=MANAGER_PASSWORD,
            access=access,
            certificate=certificate,
            size_limit=size_limit,
        )
        (folder / "slapd.conf").write_text(text)
        (folder / "password").write_text(MANAGER_PASSWORD + "\n")
        if entries:
            load = [str(PROGRAM.with_name("slapadd")), "-q", "-f", f"{folder}/slapd.conf"]
            subprocess.run(load, input="\n".join(entries), text=True, check=True)
        command = [str(PROGRAM), "-d", "stats", "-f", f"{folder}/slapd.conf", "-h", f"{self.url} {self.secure_url}"]
        with (folder / "slapd.log").open("wb") as log:
            self.process = subprocess.Popen(command, stderr=log)
        wait_for_port(port, self.process)

    def change(self, *records: str) -> None:
        """Applies LDIF records. One without a `changetype` adds an entry."""
        command = ["ldapmodify", "-a", "-x", "-H", self.url, "-D", MANAGER, "-w", MANAGER_PASSWORD]
        subprocess.run(command, input="\n".join(records), text=True, stdout=subprocess.DEVNULL, check=True)

    def binds(self, user: str) -> int:
        return (self.folder / "slapd.log").read_text().count(f'BIND dn="{dn(user)}" method')

    def close(self) -> None:
        self.process.kill()
        self.process.wait()
