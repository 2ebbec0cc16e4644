"""One Debian machine under QEMU, with the package. Its only neighbour is this script.

QEMU emulates the processor, so it needs no KVM, and everything takes about ten times as long.
"""

import os
import re
import shlex
import shutil
import signal
import subprocess
from pathlib import Path

from tests.harness import CHECKOUT, LOGS, TIDINGS, Process, call, peers, require, shell, wait

ADDRESS, NEIGHBOUR = "10.0.0.1", "10.0.0.100"
PATIENCE = 600
KERNEL_FLAGS = "root=/dev/vda rw console=ttyS0 quiet net.ifnames=0"
KERNEL_FLAGS += " mitigations=off cryptomgr.notests norandmaps"  # each spares the emulator work
SSH = f"""Host *
    HostName {ADDRESS}
    User root
    IdentityFile {Path.cwd()}/key
    StrictHostKeyChecking no
    UserKnownHostsFile /dev/null
    LogLevel ERROR
    BatchMode yes
    ConnectTimeout 30
    ServerAliveInterval 60
    ControlMaster auto
    ControlPath {Path.cwd()}/connection
    ControlPersist yes
"""
FILES = {
    "etc/hostname": "a\n",
    "etc/hosts": "127.0.0.1 localhost a\n",
    "etc/fstab": "/dev/vda / ext4 defaults 0 0\n",
    "etc/systemd/network/eth0.network": f"[Match]\nName=eth0\n[Network]\nAddress={ADDRESS}/24\n",
}
PREPARATION = """set -e
dpkg --install /root/tidings_*.deb
systemctl enable systemd-networkd
systemctl disable docker.service docker.socket containerd apparmor
systemctl mask apt-daily.timer apt-daily-upgrade.timer e2scrub_reap.service ldconfig.service
mktirfs -o /boot/tiny -m no -M no --include-modules=virtio_pci,virtio_blk $(ls /lib/modules)
"""


class Guest:
    def __init__(self) -> None:
        """Makes the root file system. Add files to `root` before the first boot."""
        self.root = Path("root")
        self.qemu: Process | None = None
        self.boots = 0

        for folder in ["root", "upper", "work"]:
            Path(folder).mkdir()
        layers = f"lowerdir={peers.folder('debian')},upperdir=upper,workdir=work"
        call(["mount", "--no-mtab", "-t", "overlay", "-o", layers, "overlay", self.root])

        build = {**os.environ, "TRIAL": str(Path("packages").resolve()), "BINARY": str(TIDINGS)}
        call([CHECKOUT / "packaging/build"], env=build, stdout=subprocess.DEVNULL)
        shutil.copy(next(Path("packages").glob("*.deb")), self.root / "root")

        for name, text in FILES.items():
            self.add_file(name, text)
        call(["chroot", self.root, "sh", "-c", PREPARATION], stdout=subprocess.DEVNULL)
        self.admit_ssh()

        call(["ip", "tuntap", "add", "tap0", "mode", "tap"])
        call(["ip", "address", "add", f"{NEIGHBOUR}/24", "dev", "tap0"])
        call(["ip", "link", "set", "tap0", "up"])

    def add_file(self, name: str, text: str, mode: int = 0o644) -> None:
        file = self.root / name
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(text)
        file.chmod(mode)

    def admit_ssh(self) -> None:
        call(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", "key"])
        self.add_file("root/.ssh/authorized_keys", Path("key.pub").read_text(), 0o600)
        Path("ssh.conf").write_text(SSH)
        peers.add_script("ssh", f'#!/bin/sh\nexec /usr/bin/ssh -F {Path.cwd()}/ssh.conf "$@"\n')

    def power_on(self, kernel_flags: str = "") -> None:
        if not Path("disk.img").exists():
            call(["mke2fs", "-q", "-t", "ext4", "-d", self.root, "disk.img", "4G"])

        # What has reached the disk stays in this machine's memory, even if QEMU is killed.
        devices = f"""-accel tcg -machine q35 -smp 2 -m 2048 -nodefaults -display none -serial stdio
            -kernel {next(self.root.glob("boot/vmlinuz-*"))} -initrd {self.root}/boot/tiny
            -drive file=disk.img,format=raw,if=virtio,cache=unsafe -device virtio-rng-pci
            -netdev tap,id=n,ifname=tap0,script=no,downscript=no
            -device virtio-net-pci,netdev=n,romfile="""
        command = [
            "qemu-system-x86_64",
            *devices.split(),
            "-append",
            f"{KERNEL_FLAGS} {kernel_flags}",
        ]
        self.boots += 1
        self.qemu = Process(f"console-{self.boots}", command, stdin=subprocess.DEVNULL)

    def cut_power(self) -> None:
        assert self.qemu
        self.qemu.stop(signal.SIGKILL)

    def boot(self) -> None:
        self.power_on()
        self.wait_for("systemctl is-system-running --wait || true")

    def reboot(self) -> None:
        boot_id = "cat /proc/sys/kernel/random/boot_id"
        before = self.run(boot_id)
        self.run("systemd-run --on-active=1 --timer-property=AccuracySec=1s systemctl reboot")
        self.wait_for(
            f"[ $({boot_id}) != {before} ] && {{ systemctl is-system-running --wait || true; }}"
        )

    def attempt(self, command: str) -> tuple[bool, str]:
        return attempt_here(f"ssh a {shlex.quote(command)}")

    def run(self, command: str) -> str:
        succeeded, printed = self.attempt(command)
        require(succeeded, f"in the machine: {command}\n{printed}")
        return printed

    def wait_for(self, command: str, seconds: float = 240) -> None:
        wait(command, lambda: self.attempt(command)[0], 2, seconds)

    def write(self, path: str, text: str) -> None:
        self.run(f"mkdir -p {Path(path).parent} && printf %s {shlex.quote(text)} > {path}")


def attempt_here(command: str) -> tuple[bool, str]:
    succeeded, printed = shell(command, seconds=PATIENCE)
    with (LOGS / "commands.log").open("a") as log:
        log.write(f"$ {command}\n{printed}\n")
    return succeeded, printed


def require_output(command: str, printed: str, expected: str) -> None:
    pattern = re.escape(expected or "…").replace("…", ".*")
    require(re.fullmatch(pattern, printed, re.DOTALL), f"`{command}` printed\n{printed}")
