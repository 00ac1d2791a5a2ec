"""Runs `deploy/kraft-node.service` under systemd, in a virtual machine. CI leaves this trial out.

    sudo .venv/bin/python -m tests.deploy.systemd_machine build/machine

The trial needs root, debootstrap, QEMU and e2fsprogs. `__main__` builds a Debian 12 machine in the folder by
the steps of docs/deployment.md, boots the machine, switches its power off under load, and boots it again.
`guest` makes the checks inside, and reports over the serial line. The machine is emulated, so that it runs
anywhere, and can reach no other host.
"""
