"""Podman, Compose and Kubernetes from Debian's and conda-forge's packages, without an image registry.

A kubelet writes global sysctls, so no engine runs as the host's root. All of them run in the box: a user
namespace whose root is user 1000000 outside. The box has its own root folder and process ids, and its
network has no link to the host. Setting the box up needs root, and cgroup v1.

    prepare.sh     installs the programs into the rig's folder, and copies the checkout there
    box.sh         starts and stops the box, and runs a command in it
    engine.sh      starts podman with Docker's API
    control.sh     starts Kubernetes' control plane
    worker.sh      starts a worker with its own kubelet, containerd and kube-proxy

The API server's token is a constant, and allows everything. Nothing outside the box can reach that server.
"""
