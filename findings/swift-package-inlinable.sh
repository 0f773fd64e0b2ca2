#!/usr/bin/env bash
# `@inlinable` has no effect on a `package` declaration: other modules do not inline it.
#
# Version: Swift 6.3.1 on Linux.
# The script declares the same generic counter twice, as `public` and as `package`, both
# `@inlinable`, and uses both from a second optimised module of the same package. The compiler
# specialises and inlines the public counter. It calls the package counter through its unspecialised
# generic entry point, and emits no warning. Workaround: make hot code public, or move it into the
# module that uses it. The script exits with 0 while this behaviour is present.
set -euo pipefail

directory=$(mktemp --directory)
trap 'rm -r "$directory"' EXIT
cd "$directory"
cat >Counters.swift <<'SWIFT'
public struct PublicCounter<Item> {
    @usableFromInline var items: [Item] = []
    @inlinable public init() {}
    @inlinable public mutating func add(_ item: Item) { items.append(item) }
}

package struct PackageCounter<Item> {
    @usableFromInline var items: [Item] = []
    @inlinable package init() {}
    @inlinable package mutating func add(_ item: Item) { items.append(item) }
}
SWIFT
cat >Use.swift <<'SWIFT'
import Counters

package func usePublic(_ counter: inout PublicCounter<Int32>) { counter.add(7) }
package func usePackage(_ counter: inout PackageCounter<Int32>) { counter.add(7) }
SWIFT

options=(-O -whole-module-optimization -parse-as-library -package-name example)
swift --version 2>/dev/null | head -1
swiftc "${options[@]}" -module-name Counters -emit-module -c Counters.swift -o Counters.o
swiftc "${options[@]}" -module-name Use -I . -c Use.swift -o Use.o

# calls COUNTER: counts the undefined references to COUNTER.add in the second module.
calls() { nm --undefined-only Use.o | swift demangle --simplified | grep --count "$1.add" || true; }
echo "public:  $(calls PublicCounter) calls into the other module"
echo "package: $(calls PackageCounter) calls into the other module"
[[ $(calls PublicCounter) == 0 && $(calls PackageCounter) == 1 ]]
