#!/usr/bin/env bash
# SwiftPM rejects a pkg-config file in which a variable holds a URL, and builds without its flags.
#
# Versions: Swift 6.3.1; lua-bitop-dev 1.0.2-7 and pkg-config 1.8.1 of Debian 12.
# The file contains the line `url=http://…`, which pkg-config accepts. SwiftPM mistakes the colon
# for the separator of a field such as `Libs:`, leaves the variable undefined, and reports:
#   warning: parsing error(s): Expected a value for variable 'url' in …/lua5.1-bitop.pc
# SwiftPM finds the flags if the value contains no colon. Workaround: name the library in
# `linkerSettings`. The script exits with 0 while the bug is present.
set -euo pipefail

directory=$(mktemp --directory)
trap 'rm -r "$directory"' EXIT
cd "$directory"
apt-get -qq download lua-bitop-dev=1.0.2-7 2>/dev/null
dpkg-deb --extract lua-bitop-dev_*.deb library
export PKG_CONFIG_PATH="$PWD/pc"
mkdir -p pc Sources/CBits Sources/main
cp "$(find library -name lua5.1-bitop.pc)" pc/
cat >Package.swift <<'SWIFT'
// swift-tools-version: 6.0
import PackageDescription

let package = Package(
    name: "main",
    targets: [
        .systemLibrary(name: "CBits", pkgConfig: "lua5.1-bitop"),
        .executableTarget(name: "main", dependencies: ["CBits"]),
    ])
SWIFT
echo 'module CBits [system] { header "empty.h" }' >Sources/CBits/module.modulemap
touch Sources/CBits/empty.h
echo 'print("built")' >Sources/main/main.swift

swift --version 2>/dev/null | head -1
echo "pkg-config: $(pkg-config --cflags lua5.1-bitop)"
swift build >first.log 2>&1
warning="Expected a value for variable 'url'"
echo "SwiftPM:    $(grep --only-matching "$warning" first.log | sort --unique)"
grep --quiet "$warning" first.log
sed -i 's/^url=.*/url=none/' pc/lua5.1-bitop.pc
rm -r .build
swift build >second.log 2>&1
if grep "Expected a value" second.log; then
    echo "SwiftPM also rejects a value without a colon"
    exit 1
fi
echo "SwiftPM:    accepts the same file with url=none"
