#!/usr/bin/env bash
# Builds the Swift documentation with the toolchain's DocC. Any warning is an error.
#
# Usage: Scripts/docs.sh BUILD_DIRECTORY OUTPUT_DIRECTORY
#
# BUILD_DIRECTORY holds the compiled modules (`swift build --show-bin-path`). The output is a static
# web site with the articles and the reference of every public module.
set -euo pipefail
cd "$(dirname "$0")/.."

[ $# -eq 2 ] || { echo "usage: $0 BUILD_DIRECTORY OUTPUT_DIRECTORY" >&2; exit 2; }
build=$1
output=$2
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

target_info() {
    swiftc -print-target-info | sed -n "s|.*\"$1\": \"\(.*\)\".*|\1|p" | head -n 1
}
triple=$(target_info triple)
# Not every installation puts these tools on the PATH.
tools=$(target_info runtimeResourcePath)/../../bin

# The Swift modules import the C modules, whose module maps are written by hand or by SwiftPM.
c_modules=()
for map in Sources/C*/module.modulemap "$build"/C*.build/module.modulemap; do
    c_modules+=(-Xcc "-fmodule-map-file=$map")
done
for headers in Sources/C*/include; do
    c_modules+=(-Xcc "-I$headers")
done

# Documents a module and its folder in Sources, with the symbols that it re-exports from others.
document() {
    local module=$1 catalogue=Sources/$2/Documentation.docc reexported=${3:-}
    echo "Documenting $module"
    mkdir "$work/$module"
    "$tools/swift-symbolgraph-extract" -module-name "$module" -target "$triple" \
        -I "$build/Modules" "${c_modules[@]}" -output-dir "$work/$module" \
        -module-cache-path "$build/ModuleCache" -skip-synthesized-members -skip-inherited-docs \
        ${reexported:+"-experimental-allowed-reexported-modules=$reexported"}
    "$tools/docc" convert "$catalogue" --additional-symbol-graph-dir "$work/$module" \
        --fallback-display-name "$module" --fallback-bundle-identifier "$module" \
        --warnings-as-errors --output-path "$work/$module.doccarchive"
}

# The extractor omits GrepvineVersion, as it does every name that begins with the module's name and
# "Version", so no page can link to that type.
document Grepvine Client GrepvineDistCore,GrepvineTransport
document GrepvineServer Server GrepvineNodeCore,GrepvineGossip
document GrepvineTesting Testing

"$tools/docc" merge "$work"/*.doccarchive --synthesized-landing-page-name Grepvine \
    --output-path "$work/site"
rm -rf "$output"
mkdir -p "$(dirname "$output")"
mv "$work/site" "$output"
echo "To read it, run: python3 -m http.server --bind 127.0.0.1 --directory $output"
echo "and open http://127.0.0.1:8000/documentation/grepvine"
