"""The guest's system: Debian 13 with its kernel and Docker. It is built once, below the target directory.

It holds nothing of Holdfast. qemu and mkfs.xfs run from the same files, so the host needs neither.
"""

import hashlib
import lzma
import os
import platform
import shutil
from collections.abc import Callable
from pathlib import Path

from servers import target_directory
from servers.network import online
from shipping.install.harness import run

_GUEST_PACKAGES = (
    "linux-image-cloud-amd64 tiny-initramfs systemd systemd-sysv udev dbus kmod iproute2 iptables procps openssh-server"
    " docker.io docker-cli docker-compose docker-buildx containernetworking-plugins conntrack busybox-static"
    " e2fsprogs xfsprogs openssl qemu-system-x86"
)
# With these in place and no sources, the Containerfile's apt-get succeeds offline.
_IMAGE_PACKAGES = "ca-certificates curl redis-tools"
# Later kubelets need a newer containerd than Debian's.
_KUBERNETES_PACKAGES = "kubernetes-server=1.34 kubernetes-node=1.34 kubernetes-client=1.34 kubernetes-helm etcd"
_HOST_PACKAGES = {"debootstrap": "debootstrap", "mkfs.ext4": "e2fsprogs", "ssh": "openssh-client", "strip": "binutils"}
_SETUP = """
    echo guest > etc/hostname; echo '127.0.0.1 localhost guest' > etc/hosts; : > etc/resolv.conf
    rm -f etc/systemd/system/*.wants/docker.* etc/systemd/system/*.wants/containerd.* etc/systemd/system/*.wants/*.timer
    ssh-keygen -q -t ed25519 -N '' -f ../key; install -D -m 600 ../key.pub root/.ssh/authorized_keys
"""
# The kernel passes `address` and `first` on from its command line.
_INIT = """#!/busybox sh
/busybox mount -t devtmpfs dev /dev
for module in /*.ko; do /busybox insmod $module; done
/busybox mount -t sysfs sys /system; echo 1 > /system/devices/system/cpu/cpu1/online; /busybox umount /system
/busybox ip link set lo up; /busybox ip link set eth0 up; /busybox ip address add $address dev eth0
/busybox mount -t ext4 /dev/vda /system; /busybox mount -t ext4 -o ro /dev/vdb /system/mnt; /busybox mount --move /dev /system/dev
exec /busybox switch_root /system $first
"""


class System:
    """Builds what is not there yet."""

    def __init__(self) -> None:
        assert platform.machine() == "x86_64", "the guest runs this machine's binaries, and is an x86-64 one"
        missing = [package for program, package in _HOST_PACKAGES.items() if not shutil.which(program)]
        assert not missing, f"the guest needs more programs: apt-get install {' '.join(missing)}"
        self.root, self._image_base = _debian("trixie", _GUEST_PACKAGES), _debian("bookworm", _IMAGE_PACKAGES)
        packed = _cached("disk", f"{self.root.name} {self._image_base.name} {_SETUP} {_INIT}", self._pack)
        self.disk, self.initrd, self.key = packed / "root.img", packed / "initrd", packed / "key"
        [self.kernel] = self.root.glob("boot/vmlinuz-*")

    def program(self, path: str) -> list[str | Path]:
        """The command that runs one of the guest's programs on the host, with the guest's libraries."""
        libraries = self.root / "usr/lib/x86_64-linux-gnu"
        loader = [libraries / "ld-linux-x86-64.so.2", "--library-path", libraries]
        return ["env", f"QEMU_MODULE_DIR={libraries}/qemu", *loader, self.root / path]

    def _pack(self, packed: Path) -> None:
        root = packed / "root"
        run("cp", "--archive", self.root, root)
        run("sh", "-ec", _SETUP, cwd=root)
        run("tar", "--create", "--file", root / "opt/image-base.tar", "--directory", self._image_base, ".")
        run("mkfs.ext4", "-q", "-d", root, packed / "root.img", "16G")
        shutil.rmtree(root)
        self._pack_initrd(packed)

    def _pack_initrd(self, packed: Path) -> None:
        """Debian's own would take most of the time of a boot."""
        files = packed / "initrd-files"
        for directory in ("dev", "system"):
            (files / directory).mkdir(parents=True)
        shutil.copy(self.root / "usr/bin/busybox", files)
        (files / "init").write_text(_INIT)
        (files / "init").chmod(0o755)
        [version] = os.listdir(self.root / "usr/lib/modules")
        modprobe = f"modprobe --set-version {version} --all --show-depends virtio_pci virtio_blk virtio_net ext4"
        steps = run("chroot", self.root, *modprobe.split()).splitlines()
        modules = dict.fromkeys(step.split()[1].lstrip("/") for step in steps if step.startswith("insmod"))
        for number, module in enumerate(modules):
            (files / f"{number:02}.ko").write_bytes(lzma.decompress((self.root / module).read_bytes()))
        run("sh", "-ec", "find . | ./busybox cpio -o -H newc > ../initrd", cwd=files)


def kubernetes_programs() -> Path:
    """The directory with the programs of Kubernetes, etcd and Helm."""

    def install(prefix: Path) -> None:
        assert shutil.which("micromamba"), "Kubernetes comes from conda-forge: install micromamba"
        channel = ["--override-channels", "--channel", "conda-forge"]
        run("micromamba", "create", "--quiet", "--yes", "--prefix", prefix / "env", *channel, *_KUBERNETES_PACKAGES.split())

    return _cached("kubernetes", _KUBERNETES_PACKAGES, install) / "env/bin"


def _cached(name: str, recipe: str, make: Callable[[Path], None]) -> Path:
    """A directory that `make` has filled. It is made again when the recipe changes."""
    digest = hashlib.sha256(recipe.encode()).hexdigest()[:12]
    directory = target_directory().resolve() / "guest" / f"{name}-{digest}"
    if not directory.exists():
        for outdated in directory.parent.glob(f"{name}-*"):
            shutil.rmtree(outdated)
        unfinished = directory.with_suffix(".unfinished")
        unfinished.mkdir(parents=True)
        with online():
            make(unfinished)
        unfinished.rename(directory)
    return directory


def _debian(release: str, packages: str) -> Path:
    def install(root: Path) -> None:
        mirrors = run("apt-get", "indextargets", "--format", "$(REPO_URI)", "Label: Debian").split()
        assert mirrors, "apt knows no Debian mirror: run apt-get update on a Debian machine"
        # What debootstrap and the next step mount ends with their namespaces.
        run("unshare", "--mount", "debootstrap", "--variant=minbase", release, root, mirrors[0])
        (root / "usr/sbin/policy-rc.d").write_text("#!/bin/sh\nexit 101\n")
        (root / "usr/sbin/policy-rc.d").chmod(0o755)
        script = f"""
            mount -t proc proc proc; mount --bind /dev dev
            chroot . apt-get install --yes --no-install-recommends --option Dpkg::Options::=--force-unsafe-io {packages}
            chroot . apt-get clean; : > etc/apt/sources.list; rm -r var/lib/apt/lists/*
        """
        run("unshare", "--mount", "sh", "-ec", script, cwd=root, env={**os.environ, "DEBIAN_FRONTEND": "noninteractive"})

    return _cached(release, packages, install)
