"""Debian hosts inside the guest: containers with their own systemd, sshd and files.

The guest itself is the workstation.
"""

import shlex
from pathlib import Path

from cluster_handle import until
from support.guest import WAIT_SECONDS
from support.services.systemd_machine import Machine

# The hosts' lower layer is the guest's image, without what the workstation installs.
NETWORK = """
mkdir /hosts && mount -t tmpfs -o size=6g hosts /hosts
mkdir /hosts/lower && mount -o ro,noload /dev/vdc /hosts/lower
ip link add hosts type bridge && ip address add 192.0.2.254/24 dev hosts && ip link set hosts up
ssh-keygen -q -t ed25519 -N '' -f /root/.ssh/id_ed25519
printf 'StrictHostKeyChecking no\\nUserKnownHostsFile /dev/null\\nLogLevel error\\n' >/root/.ssh/config
"""

# Emulation is some twenty times as slow, so the default heartbeats of three brokers would use up both processors.
TIMERS = """[Service]
Environment=REPLICAMQ_HEARTBEAT=500ms REPLICAMQ_LEASE=10s REPLICAMQ_SUSPICION=16s REPLICAMQ_ZK_SESSION_TIMEOUT=30s
"""

# As Debian's installer does, a host maps its own name to 127.0.1.1.
BOOT = """
root=/hosts/{number}/root
mkdir -p /hosts/{number}/{{root,upper,work}}
mount -t overlay -o lowerdir=/hosts/lower,upperdir=/hosts/{number}/upper,workdir=/hosts/{number}/work overlay $root
install -D /root/.ssh/id_ed25519.pub $root/root/.ssh/authorized_keys
sed 's/^192.0.2.{number} /127.0.1.1 /' /etc/hosts >$root/etc/hosts.own && mv $root/etc/hosts.own $root/etc/hosts
echo mq{number} >$root/etc/hostname && : >$root/etc/machine-id
printf '[Match]\\nName=host0\\n[Network]\\nAddress=192.0.2.{number}/24\\n' >$root/etc/systemd/network/00-host.network
install -D -m 0644 /hosts/timers.conf $root/etc/systemd/system/replicamq@.service.d/timers.conf
systemctl --quiet --root=$root enable ssh
systemd-run --quiet --unit=host-{number} --property=Delegate=yes \
    systemd-nspawn --keep-unit --register=no --boot --directory=$root --machine=mq{number} --network-bridge=hosts
"""


class GuestHosts:
    def __init__(self, workstation: Machine, count: int) -> None:
        self.workstation = workstation
        self.names = [f"mq{number}.example.com" for number in range(1, count + 1)]
        table = "".join(f"192.0.2.{number} {name}\n" for number, name in enumerate(self.names, start=1))
        workstation.shell(f"mkdir -p /root/.ssh{NETWORK}printf {shlex.quote(table)} >>/etc/hosts")
        workstation.write("/hosts/timers.conf", TIMERS)
        for number in range(1, count + 1):
            workstation.shell(BOOT.format(number=number))
        logins = "; ".join(f"ssh -o ConnectTimeout=20 {name} true" for name in self.names)
        until("every sshd answers", lambda: workstation.guest.attempt(logins)[0] == 0, WAIT_SECONDS, pause=2)

    def on(self, name: str, script: str) -> str:
        return self.workstation.run("ssh", name, f"set -e\n{script}").strip()

    def power_off(self, name: str) -> None:
        self.workstation.shell(f"systemctl kill --signal=KILL host-{self.names.index(name) + 1}")

    def save_journals(self, folder: Path) -> None:
        """Reads the journals' files, so that a host that is down or overloaded is included."""
        for number, name in enumerate(self.names, start=1):
            command = f"journalctl --no-pager --output=short-precise --root=/hosts/{number}/root --merge"
            (folder / f"{name}.journal").write_text(self.workstation.guest.attempt(command)[1])
