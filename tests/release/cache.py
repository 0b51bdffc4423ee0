"""Downloads and root file systems that outlive a run. Deleting the cache directory is always safe."""

import fcntl
import hashlib
import os
import shlex
import shutil
import subprocess
from pathlib import Path

from corosyncd import OLDEST_RELEASE
from corosynclab import LabError
from devtools.hosts.container import Machine

CHECKOUT = Path(__file__).resolve().parents[2]
CACHE = Path(os.environ.get("RELEASE_CACHE") or "/var/cache/corosyncd-release-check")
OLDEST_COMMIT = "d2356515"
"""The commit of ``corosyncd.OLDEST_RELEASE``, from which upgrades are tested."""
TIME_LIMIT = 3600
"""Seconds for one download or build."""


def shell(script, *, cwd=CHECKOUT, **variables):
    """Run a bash script with these environment variables, and return its output. Raises LabError."""
    done = subprocess.run(
        ["bash", "-euo", "pipefail", "-c", script],
        cwd=cwd,
        env=os.environ | {name: str(value) for name, value in variables.items()},
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        errors="replace",
        timeout=TIME_LIMIT,
        check=False,
    )
    if done.returncode:
        raise LabError(f"exit status {done.returncode} of\n{script}\n{done.stdout[-8000:]}")
    return done.stdout


def cached_by(name, recipe, fill):
    """Return the directory that ``fill(directory)`` has filled. It is rebuilt when ``recipe`` changes."""
    folder = CACHE / name
    digest = hashlib.sha256(repr(recipe).encode()).hexdigest()
    CACHE.mkdir(parents=True, exist_ok=True)
    with open(f"{folder}.recipe", "a+") as state:
        fcntl.flock(state, fcntl.LOCK_EX)
        state.seek(0)
        if state.read() != digest or not folder.exists():
            state.truncate(0)
            shutil.rmtree(folder, ignore_errors=True)
            folder.mkdir()
            fill(folder)
            state.write(digest)
    return folder


def cached(name, script, **variables):
    """Return the directory in which ``script`` has run with these variables."""
    return cached_by(name, (script, sorted(variables.items())), lambda folder: shell(script, cwd=folder, **variables))


def debian(name, release, packages):
    """Return the root file system of a Debian release with these packages."""
    script = """
        mmdebstrap --quiet --variant=apt --include="$PACKAGES" --dpkgopt=force-unsafe-io \\
            --aptopt='Apt::Install-Recommends false' "$RELEASE" root
    """
    return cached(f"{name}-{release}", script, RELEASE=release, PACKAGES=",".join(packages)) / "root"


def builder(release):
    """Return a Debian with a compiler, lintian and, to save time, most of the package's build dependencies."""
    tools = ("build-essential", "debhelper", "dh-python", "lintian", "python3-dev", "python3-venv", "python3-pip")
    libraries = ("cryptography", "lz4", "rich", "setproctitle", "uvloop", "yaml", "zstandard")
    return debian("builder", release, [*tools, *(f"python3-{name}" for name in libraries)])


def build(name, release, script, source, recipe):
    """Return the files that a script has left in /root/dist of a machine with the build tools."""

    def fill(folder):
        with Machine(builder(release)) as machine:
            machine.prepare(script, source, TIME_LIMIT)
            shutil.copytree(machine.root / "root/dist", folder, symlinks=True, dirs_exist_ok=True)

    return cached_by(f"{name}-{release}", (script, recipe), fill)


def oldest_release():
    """Return the files of the oldest release from which one can upgrade."""
    script = 'git archive "$COMMIT" | tar -x -C "$TO"'
    folder = cached_by("oldest-release", OLDEST_COMMIT, lambda to: shell(script, COMMIT=OLDEST_COMMIT, TO=to))
    assert f'\nVERSION = "{OLDEST_RELEASE}"' in (folder / "corosyncd/__init__.py").read_text(), "update OLDEST_COMMIT"
    return folder


def source_files(*pathspecs):
    """Return the checkout's files, including uncommitted ones, but none that git ignores."""
    names = shell(f"git ls-files -z --cached --others --exclude-standard {shlex.join(pathspecs)}").split("\0")
    return sorted(name for name in names if (CHECKOUT / name).is_file())


def copy_source(to, *pathspecs):
    """Copy the checkout without its build directory, which could hold deleted modules."""
    for name in source_files(*pathspecs):
        (to / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(CHECKOUT / name, to / name)
