#!/bin/sh
# Compiles the XDP program after a change of its source. It needs clang, llvm and libbpf-dev; a normal build does not,
# because the object file is committed. An optional argument gives the absolute path of another output file.
# The committed object comes from Debian 12's packages. On another release, set TOOLCHAIN to the directory into which
# the test suite `kernel` unpacks them.
set -e
if [ -n "$TOOLCHAIN" ]; then
    export PATH="$TOOLCHAIN/usr/lib/llvm-14/bin:$PATH" LD_LIBRARY_PATH="$TOOLCHAIN/usr/lib/$(uname -m)-linux-gnu"
fi
cd "$(dirname "$0")"
object=${1:-fast.bpf.o}
source=$(LC_ALL=C; cat *.h fast.bpf.c | md5sum | cut -c-32)
clang -g -fdebug-compilation-dir=. -O2 -Wall -Werror -target bpf -mcpu=v3 "--sysroot=$TOOLCHAIN" "-I$TOOLCHAIN/usr/include/$(uname -m)-linux-gnu" "-DCOMPILED_FROM=\"$source\"" -c fast.bpf.c -o "$object"
llvm-strip -g "$object" # keeps BTF
