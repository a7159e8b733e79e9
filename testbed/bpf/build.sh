#!/bin/sh
# Compiles the benchmarks' XDP programs after a change of their source. It needs clang, llvm and libbpf-dev. The objects are committed.
set -e
cd "$(dirname "$0")"
for name in mix wheel; do
    source=$(cat load.h $name.bpf.c | md5sum | cut -c-32)
    clang -g -fdebug-compilation-dir=. -O2 -Wall -Werror -target bpf -mcpu=v3 "-I/usr/include/$(uname -m)-linux-gnu" "-DCOMPILED_FROM=\"$source\"" -c $name.bpf.c -o $name.bpf.o
    llvm-strip -g $name.bpf.o # keeps BTF
done
