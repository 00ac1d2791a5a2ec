"""Builds the machine, boots it twice, and judges the guest's reports."""

import shutil
import subprocess
import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.deploy.systemd_machine.guest import MARK

CHECKOUT = Path(__file__).parents[3]
PACKAGES = "systemd,systemd-sysv,udev,dbus,linux-image-cloud-amd64"
PYTHON = "{}.{}".format(*sys.version_info)
BOOT_TIMEOUT = 600
RECORDS_BEFORE_POWER_CUT = 2000
TRIAL_UNIT = """\
[Unit]
After=kraft-node.service

[Service]
ExecStart=/opt/kraft/bin/python /opt/guest.py
StandardOutput=file:/dev/ttyS1
StandardError=inherit

[Install]
WantedBy=multi-user.target
"""


def run(*command: object) -> None:
    subprocess.run(list(map(str, command)), check=True, stdout=subprocess.DEVNULL)


def install(root: Path) -> None:
    """Follow the manual's steps. The host's pip installs the wheels, since the machine has no network."""
    if not (root / "vmlinuz").is_symlink():
        run("debootstrap", "--variant=minbase", f"--include={PACKAGES}", "bookworm", root)
        run(CHECKOUT / ".ci/python-into", root, PYTHON)
        run("chroot", root, "/usr/local/bin/python3", "-m", "venv", "--without-pip", "/opt/kraft")
        user = ("--system", "--home-dir", "/var/lib/kraft", "--shell", "/usr/sbin/nologin", "kraft")
        run("chroot", root, "useradd", *user)
    packages = root / f"opt/kraft/lib/python{PYTHON}/site-packages"
    shutil.rmtree(packages)
    pip = (sys.executable, "-m", "pip", "install", "--constraint", CHECKOUT / "requirements.lock")
    run(*pip, "--no-compile", "--target", packages, f"{CHECKOUT}[uvloop]")
    run("chroot", root, "/opt/kraft/bin/python", "-m", "compileall", "-q", "/opt/kraft/lib")
    program = root / "opt/kraft/bin/kraft-node"
    _, _, script = (packages / "bin/kraft-node").read_text().partition("\n")
    program.write_text(f"#!/opt/kraft/bin/python\n{script}")
    program.chmod(0o755)
    files = {
        "etc/systemd/system/kraft-node.service": (CHECKOUT / "deploy/kraft-node.service").read_text(),
        "etc/kraft/kraft-node.env": "ARGS=--init\n",
        "etc/systemd/system/trial.service": TRIAL_UNIT,
        "etc/systemd/network/wired.network": "[Match]\nType=ether\n\n[Network]\nDHCP=ipv4\n",
        "etc/hostname": "machine\n",
        "etc/hosts": "127.0.0.1 localhost\n127.0.1.1 machine\n",
        "opt/guest.py": Path(__file__).with_name("guest.py").read_text(),
        "opt/tests/waiting.py": (CHECKOUT / "tests/waiting.py").read_text(),
    }
    for name, text in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)
    run("chroot", root, "systemctl", "enable", "systemd-networkd", "kraft-node", "trial")


@contextmanager
def booted(folder: Path, kernel_arguments: str, log: str) -> Iterator[Iterator[str]]:
    """The guest's reports. At the end, the machine loses its power."""
    root = folder / "root"
    command = [
        *("qemu-system-x86_64", "-accel", "tcg", "-m", "2048", "-smp", "1"),
        *("-display", "none", "-nic", "user,restrict=on,model=virtio"),
        *("-kernel", root / "vmlinuz", "-initrd", root / "initrd.img"),
        *("-append", f"root=/dev/vda rw console=ttyS0 {kernel_arguments}"),
        *("-drive", f"file={folder}/disk.img,format=raw,if=virtio"),
        *("-serial", f"file:{folder / log}", "-serial", "stdio"),
    ]
    with subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, text=True) as machine:
        deadline = threading.Timer(BOOT_TIMEOUT, machine.kill)
        deadline.start()
        try:
            yield reports_of(machine.stdout)
        finally:
            deadline.cancel()
            machine.kill()


def reports_of(lines) -> Iterator[str]:
    """Yield the guest's reports, and end the trial at its first failure, or if the machine ends."""
    for line in map(str.strip, lines):
        report = line.removeprefix(MARK)
        if not report.startswith("acknowledged"):
            print(report, flush=True)
        if report.startswith("FAILED"):
            sys.exit(1)
        yield report
    sys.exit("The machine has ended before the trial. The logs of its boots are in the folder.")


def main(folder: Path) -> None:
    folder.mkdir(parents=True, exist_ok=True)
    install(folder / "root")
    (folder / "disk.img").unlink(missing_ok=True)
    run("mkfs.ext4", "-q", "-d", folder / "root", folder / "disk.img", "4G")
    with booted(folder, "", "first-boot.log") as reports:
        counts = (int(report.split()[1]) for report in reports if report.startswith("acknowledged"))
        acknowledged = next(count for count in counts if count >= RECORDS_BEFORE_POWER_CUT)
    print(f"power cut: after {acknowledged} acknowledged records in each topic")
    with booted(folder, f"acknowledged={acknowledged}", "second-boot.log") as reports:
        next(report for report in reports if report == "passed")


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit("usage: python -m tests.deploy.systemd_machine FOLDER")
    main(Path(sys.argv[1]).absolute())
