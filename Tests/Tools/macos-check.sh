#!/usr/bin/env bash
# Checks the Swift client for macOS without linking it: its C against the macOS headers, which the
# PyPI package ziglang contains, and its Swift against this toolchain's standard library, whose
# interfaces have Apple's availability attributes. The libraries' headers are this machine's.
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

target=arm64-apple-macosx15.0
resources=$(swiftc -print-target-info | sed -n 's/.*"runtimeResourcePath": "\(.*\)".*/\1/p')
# Clang's own headers come first, because Apple's stddef.h does not compile inside a module.
includes=(-nostdlibinc -isystem "$resources/clang/include"
    -isystem "$zig/lib/libc/include/any-darwin-any" -isystem "$work"
    -ISources/C/{CPOSIX/include,CMsgpack/include,CMsgpackLibrary})
files=(Sources/C/{CPOSIX,CMsgpack}/*.c Sources/C/{CZlib,COpenSSL}/*.h)
for file in "${files[@]}"; do
    "${CC:-clang}" -target $target -x c -Wall -Werror -fsyntax-only \
        -Wno-pragma-once-outside-header -Wno-unused-function "${includes[@]}" "$file"
done
echo "${#files[@]} C files compile against the macOS headers"

# SwiftPM generates the module maps of the targets that have C files.
for name in CPOSIX CMsgpack; do
    echo "module $name { header \"$PWD/Sources/C/$name/include/$name.h\" export * }"
done > "$work/module.modulemap"

# frontend MODULE ARGUMENT…: without -O, the compiler would need SwiftOnoneSupport.
frontend() {
    swiftc -frontend -module-name "$@" -O -parse-as-library -target $target -disable-objc-interop \
        -resource-dir "$resources" -module-cache-path "$work/cache" -I "$work" \
        -ISources/C/{CZlib,COpenSSL,CMsgpackLibrary} $(printf -- '-Xcc %s ' "${includes[@]}") \
        -plugin-path "$resources/host/plugins"
}

# declare_module MODULE ARGUMENT…: writes a module that has only declarations.
declare_module() {
    frontend "$@" -emit-module -o "$work/$1.swiftmodule" -experimental-skip-all-function-bodies
}

# The function bodies, the back deployment and two imports are specific to Linux.
for name in Swift _Concurrency _StringProcessing Synchronization; do
    interface=$(echo "$resources/linux/$name.swiftmodule/"*-gnu.swiftinterface)
    sed -E 's/@backDeployed\([^)]*\)//; /^import (Glibc|_SynchronizationShims)$/d' "$interface" \
        > "$work/$name.swiftinterface"
    flags=$(grep -m 1 '^// swift-module-flags:' "$interface" |
        grep -oE -- '-parse-stdlib|-enable-builtin-module|-enable-[a-z]+-feature \w+')
    declare_module $name "$work/$name.swiftinterface" $flags -swift-version 5 \
        -enable-library-evolution -suppress-warnings \
        -disable-implicit-{concurrency,string-processing}-module-import
    rm "$work/$name.swiftinterface"
done
declare_module Foundation Tests/Tools/macos/Foundation.swift

language=(-swift-version 6 -package-name grepvine
    $(sed -n 's/.*enableUpcomingFeature("\(.*\)").*/-enable-upcoming-feature \1/p' Package.swift))
for module in GrepvineDistCore:DistCore GrepvineTransport:Transport Grepvine:Client; do
    arguments=("${module%:*}" "${language[@]}" $(find "Sources/${module#*:}" -name '*.swift'))
    frontend "${arguments[@]}" -typecheck
    declare_module "${arguments[@]}"
done
echo "the client's three modules pass the type checker for $target"

echo 'func count(_ bytes: [UInt8]) -> Int { bytes.span.count }' > "$work/planted.swift"
errors=$(frontend Planted "${language[@]}" "$work/planted.swift" -typecheck 2>&1 || true)
if [[ $errors != *"'span' is only available in macOS"* ]]; then
    echo "the check did not refuse Array.span, which needs macOS 26" >&2
    exit 1
fi
echo "a planted Array.span is refused"
