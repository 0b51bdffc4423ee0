"""Builds of Python other than the distribution's, and virtual environments."""

from tests.release.cache import CHECKOUT, builder, cached, shell

MUSL = r"""
mkdir -p lists/partial include
sed 's/^deb /deb-src /;q' "$DEBIAN/etc/apt/sources.list" >sources.list
apt=(apt-get -qq -o "Dir::Etc::SourceList=$PWD/sources.list" -o Dir::Etc::SourceParts=- -o "Dir::State::Lists=$PWD/lists")
"${apt[@]}" -o Dir::Cache::pkgcache= -o Dir::Cache::srcpkgcache= update
"${apt[@]}" -o Dir::Cache::pkgcache= -o Dir::Cache::srcpkgcache= source --download-only python3.13 zlib libffi
for name in python3.13 zlib libffi; do
    mkdir "$name"
    tar -xf "$name"_*.orig.tar.?z -C "$name" --strip-components 1
done
ln -s /usr/include/{linux,asm-generic,"$(gcc -print-multiarch)"/asm} include  # musl-gcc does not see the kernel's headers.
prefix=$PWD
export CC=musl-gcc CFLAGS='-O1 -fPIC' CPPFLAGS=-I$prefix/include LDFLAGS=-L$prefix/lib MAKEFLAGS=-j$(nproc)
export PKG_CONFIG_LIBDIR=$prefix/lib/pkgconfig
(cd zlib && ./configure --prefix="$prefix" --static && make install)
(cd libffi && { [ -x configure ] || autoreconf -i; } &&
    ./configure --prefix="$prefix" --disable-shared --disable-docs --disable-multi-os-directory && make install)
sed -i 's/$CC --print-multiarch/true/' python3.13/configure  # musl-gcc reports the triplet of glibc.
(cd python3.13 && OPT=-DNDEBUG ./configure --prefix="$prefix" --disable-test-modules --without-ensurepip && make && make install)
rm -r python3.13 zlib libffi lists ./*.tar.* ./*.dsc
"""
NEWER_LOADER = """
# Current wheels use RELR relocations, which Debian 12's musl 1.2.3 cannot load, so Python gets that of Debian 13.
mkdir -p lists/partial bin
head -n 1 "$DEBIAN/etc/apt/sources.list" >sources.list
apt=(apt-get -qq -o "Dir::Etc::SourceList=$PWD/sources.list" -o Dir::Etc::SourceParts=- -o "Dir::State::Lists=$PWD/lists")
"${apt[@]}" -o Dir::Cache::pkgcache= -o Dir::Cache::srcpkgcache= update
"${apt[@]}" -o Dir::Cache::pkgcache= -o Dir::Cache::srcpkgcache= download musl
dpkg-deb --extract musl_*.deb musl
ln -s "$PREFIX/lib" lib
cp "$PREFIX/bin/python3" bin
patchelf --set-interpreter "$PWD/musl/usr/lib/x86_64-linux-musl/libc.so" bin/python3
rm -r lists
"""


def musl():
    """Return CPython 3.13 built against musl from Debian's sources. It has no OpenSSL, and therefore neither pip nor uvloop."""
    prefix = cached("musl", MUSL, DEBIAN=builder("trixie"))
    return cached("musl-loader", NEWER_LOADER, DEBIAN=builder("trixie"), PREFIX=prefix, BUILT_BY=MUSL) / "bin/python3"


def conda_forge(version):
    """Return conda-forge's build of this version."""
    script = 'micromamba create --quiet --yes --prefix "$PWD/env" --override-channels --channel conda-forge "python=$VERSION" pip'
    return cached(f"conda-{version}", script, VERSION=version) / "env/bin/python"


def environment(python, folder):
    """Create a virtual environment in ``folder``/venv, and return its Python."""
    shell('"$PYTHON" -m venv venv', cwd=folder, PYTHON=python)
    return folder / "venv/bin/python"


def encrypted_ring(python):
    """Run a cluster with the corosyncd of a virtual environment, and return its build: "pure" or "compiled"."""
    program = CHECKOUT / "tests/release/programs/encrypted_ring.py"
    build, origin = shell('"$PYTHON" "$PROGRAM"', cwd="/", PYTHON=python, PROGRAM=program, PYTHONPATH="").split()[-2:]
    assert origin.startswith(str(python.parents[1]))
    return build
