#!/bin/sh
# Compiles the fast path anew after a change of its source: needs clang, llvm and libbpf-dev. The object is committed, so nobody else does.
# With the absolute path of a file it writes that one instead.
set -e
cd "$(dirname "$0")"
object=${1:-fast.bpf.o}
source=$(LC_ALL=C; cat *.h fast.bpf.c | md5sum | cut -c-32)
clang -g -fdebug-compilation-dir=. -O2 -Wall -Werror -target bpf -mcpu=v3 "-I/usr/include/$(uname -m)-linux-gnu" "-DCOMPILED_FROM=\"$source\"" -c fast.bpf.c -o "$object"
llvm-strip -g "$object" # leaves BTF
