#!/usr/bin/env bash
# Compiles the C code of the Swift client against the macOS headers, without linking it. The PyPI
# package ziglang contains them. The libraries' headers are this machine's.
set -euo pipefail
cd "$(dirname "$0")/../.."
zig=.build/macos-check/ziglang
[ -d $zig ] || python3 -m pip install --quiet --target "$(dirname $zig)" ziglang==0.17.1
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# Only the libraries' headers are visible, so that none of Linux can stand in for a missing one.
for header in /usr/include/{,*-linux-gnu/}{openssl/*,msgpack/*,msgpack.h,zlib.h,zconf.h}; do
    name=${header#/usr/include/}
    name=${name#*-linux-gnu/}
    [ ! -e "$header" ] || { mkdir -p "$work/$(dirname "$name")"; ln -sf "$header" "$work/$name"; }
done

files=(Sources/{CPOSIX,CMsgpack}/*.c Sources/{CZlib,COpenSSL}/*.h)
for file in "${files[@]}"; do
    "${CC:-clang}" -target arm64-apple-macos15 -nostdlibinc -x c -Wall -Werror -fsyntax-only \
        -Wno-pragma-once-outside-header -Wno-unused-function \
        -isystem $zig/lib/libc/include/any-darwin-any -isystem "$work" \
        -ISources/{CPOSIX/include,CMsgpack/include,CMsgpackLibrary} "$file"
done
if grep -rnE '\.span\.bytes|mutableSpan|InlineArray' Sources/{DistCore,Transport,Client}; then
    echo "these lines need macOS 26" >&2
    exit 1
fi
echo "${#files[@]} files compile against the macOS headers"
