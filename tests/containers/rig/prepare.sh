#!/bin/bash
# Installs what the rig's folder lacks. No other script of the rig needs a network.
# Usage, as root in the checkout: RIG=FOLDER prepare.sh
set -euo pipefail
ROOT=$RIG/root SRV=$RIG/srv
export DEBIAN_FRONTEND=noninteractive
mkdir -p "$SRV"
PYTHON_VERSION=$(grep -oP '^ARG BASE=.*python:\K[0-9.]+' deploy/Containerfile)
IMAGE_PACKAGES=$(grep -oP 'apt-get install .*recommends \K[a-z0-9 -]+' deploy/Containerfile | xargs -n1 | sort -u)

apt() { chroot "$ROOT" apt-get -y -qq --no-install-recommends -o Dpkg::Options::=--force-unsafe-io "$@"; }

# Debian with podman and containerd. Debian with only Python stands in for the image's base.
# Like the official base, the stand-in has a Python that is not Debian's, and neither a compiler nor bytecode.
install_system() {
    .ci/install-packages debootstrap
    rm -rf "$ROOT"
    unshare -m debootstrap --variant=minbase trixie "$ROOT"
    cp /etc/hosts /etc/resolv.conf "$ROOT/etc/"
    printf '#!/bin/sh\nexit 101\n' >"$ROOT/usr/sbin/policy-rc.d"
    chmod +x "$ROOT/usr/sbin/policy-rc.d"
    apt install netbase ca-certificates tzdata
    apt clean
    .ci/python-into "$ROOT" "$PYTHON_VERSION"
    # A build has no network, so apt finds the image's packages in its cache.
    apt install --download-only $IMAGE_PACKAGES
    tar -C "$ROOT" --exclude='./dev/*' --exclude=./usr/share/doc --exclude=__pycache__ \
        --exclude=./usr/share/locale --exclude='*/libpython3*.a' --exclude=./etc/hosts --exclude=./etc/resolv.conf \
        -cf "$SRV/base.tar" .
    apt install podman runc netavark aardvark-dns catatonit containerd containernetworking-plugins iptables \
        nftables iproute2 openssl curl procps
    apt clean
    chown -hR 1000000:1000000 "$ROOT" "$SRV/base.tar"
    echo "$PYTHON_VERSION $IMAGE_PACKAGES" >"$RIG/installed"
}

# install_programs FOLDER PROGRAM PACKAGE...: the packages of conda-forge, unless the folder has the program.
install_programs() {
    [[ ! -e $SRV/$1/bin/$2 ]] || return 0
    CONDA_PKGS_DIRS=$RIG/packages micromamba create --yes --quiet --prefix "$SRV/$1" --channel conda-forge "${@:3}"
    rm -rf "$RIG/packages"
    chown -hR 1000000:1000000 "${SRV:?}/$1"
}

# The wheels that a build of the image installs, and the clients of the tests.
install_wheels() {
    local python
    python=$(.ci/find-python "$PYTHON_VERSION")
    "$python" - >"$RIG/needs" <<'END'
import pathlib, re, tomllib
project = tomllib.loads(pathlib.Path("pyproject.toml").read_text())["project"]
extras = re.search(r"ARG EXTRAS=(.*)", pathlib.Path("deploy/Containerfile").read_text())[1].split(",")
needs = [*project["dependencies"], *(each for name in extras for each in project["optional-dependencies"][name])]
print(*needs, "hatchling", "mypy", "setuptools", "wheel", sep="\n")
END
    if ! cat requirements.lock "$RIG/needs" | cmp -s - "$RIG/downloaded"; then
        # gssapi comes as source, and the stand-in for the base has no compiler.
        local options=(--quiet --find-links "$SRV/www/wheels" -c requirements.lock)
        .ci/install-packages cc krb5-config
        "$python" -m pip wheel "${options[@]}" --no-deps --wheel-dir "$SRV/www/wheels" gssapi
        "$python" -m pip download "${options[@]}" --dest "$SRV/www/wheels" -r "$RIG/needs"
        cat requirements.lock "$RIG/needs" >"$RIG/downloaded"
    fi
    # Testcontainers' Kafka module imports packaging, and does not declare it.
    [[ -e $SRV/py/testcontainers && -e $SRV/py/packaging ]] ||
        "$python" -m pip install --quiet --no-compile --target "$SRV/py" -c requirements.lock \
            confluent-kafka testcontainers packaging
}

cmp -s - "$RIG/installed" <<<"$PYTHON_VERSION $IMAGE_PACKAGES" || install_system
install_programs k8s kubelet kubernetes-{server,node,client}=1.34 etcd docker-compose
install_programs helm helm kubernetes-helm
install_programs java java openjdk=25
install_wheels

# The files of the checkout that git does not ignore, and the rig's own scripts.
rm -rf "$SRV/source"
mkdir -p "$SRV/source" "$SRV/shared" "$SRV/rig"
git ls-files -z --cached --others --exclude-standard | tar --null --ignore-failed-read -T - -c | tar -C "$SRV/source" -x
install -m 755 tests/containers/rig/*.{sh,py} "$SRV/rig"
chown -hR 1000000:1000000 "$SRV/source"
chown 1000000:1000000 "$SRV" "$SRV/shared"
