"""Builds the old and the new layer of each kind of change, and keeps them in a cache.

The files come from wherever apt and pip are configured to get packages.
"""

import gzip
import os
import random
import shutil
import sys
import tempfile
from functools import partial
from pathlib import Path

from engine import TOP, BenchError, run

CACHE = Path(os.environ.get("CARGO_TARGET_DIR", TOP / "target")) / "bench-images"
SECURITY_UPDATES = [
    *["python3.11-minimal", "libpython3.11-minimal", "libpython3.11-stdlib"],
    *["openssl", "libssl3", "curl", "libcurl4", "libc6"],
]
POSTGRESQL = ["postgresql-15", "postgresql-client-15", "libpq5", "libssl3", "libxml2", "libc6"]


def python_app(new_numpy, root, is_new):
    packages = [f"numpy=={new_numpy if is_new else '2.1.2'}", "flask==3.0.3", "requests==2.32.3"]
    options = ["--quiet", "--no-compile", "--only-binary=:all:", "--target", root / "app/lib"]
    run(sys.executable, "-m", "pip", "install", *options, *packages)
    lines = [f"def handler_{number}():\n    return {number}\n" for number in range(500)]
    lines[250] = f"VERSION = {1 + is_new}\n"
    (root / "app/main.py").write_text("".join(lines))


def debian_packages(names, root, is_new):
    """Unpacks the newest or the oldest version of each package that apt knows."""
    for name in names:
        lines = run("apt-cache", "madison", name).splitlines()
        versions = [line.split("|")[1].strip() for line in lines if line.endswith("Packages")]
        if not versions:
            raise BenchError(f"apt knows no package {name}; run `apt-get update` on Debian 12")
        package = f"{name}={versions[0 if is_new else -1]}"
        print(f"unpacking {package}", file=sys.stderr)
        with tempfile.TemporaryDirectory() as directory:
            run("env", "-C", directory, "apt-get", "download", package)
            run("dpkg-deb", "-x", next(Path(directory).glob("*.deb")), root)


def random_files(count, root, is_new):
    """Writes `count` incompressible files of 1 MiB. The new version changes the first."""
    for number in range(count):
        content = random.Random(number).randbytes(1 << 20)
        (root / f"data-{number}").write_bytes(content + b"new" * (is_new and number == 0))


def busybox(root, _is_new):
    shutil.copy(run(TOP / "scripts/engines.sh", "busybox").strip(), root / "busybox")


def settings(root, _is_new):
    (root / "settings").write_text("port = 8080\n")


BUILDERS = {
    "one-line": partial(python_app, "2.1.2"),
    "numpy": partial(python_app, "2.1.3"),
    "security-updates": partial(debian_packages, SECURITY_UPDATES),
    "postgresql": partial(debian_packages, POSTGRESQL),
    "small": partial(random_files, 2),
    "large": partial(random_files, 1024),
    "busybox": busybox,
    "settings": settings,
}


def layer(name, is_new=False):
    """Returns the path of a gzip layer. As after a rebuild, all file times differ in a new one."""
    path = CACHE / f"{name}-{'new' if is_new else 'old'}.tar.gz"
    if not path.exists():
        CACHE.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(dir=CACHE) as directory:
            root, tar, blob = (Path(directory) / part for part in ["root", "tar", "blob"])
            root.mkdir()
            BUILDERS[name](root, is_new)
            mtime = f"--mtime=@{1_700_000_000 + 1_234_567 * is_new}"
            run("tar", "-cf", tar, "--sort=name", "--owner=0", "--group=0", mtime, "-C", root, ".")
            with tar.open("rb") as source, gzip.GzipFile(blob, "wb", 6, mtime=0) as target:
                shutil.copyfileobj(source, target)
            blob.rename(path)
    return path
