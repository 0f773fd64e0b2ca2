#!/usr/bin/env bash
# Builds the release archive, the Debian package and their checksums (docs/internals/releasing.md).
#   Scripts/dist.sh PRODUCTS OUTPUT    PRODUCTS is the directory in which SwiftPM built grepvine
# Nothing is compiled: the objects of that build are linked again with the static Swift runtime,
# and Scripts/lay-out.sh reorders their code.
set -euo pipefail
shopt -s inherit_errexit
[ $# -eq 2 ] || { sed -n '2,3s/^# \{0,1\}//p' "$0" >&2; exit 2; }
objects=$(realpath -m "$1")/grepvine.product/Objects.LinkFileList
output=$(realpath -m "$2")
cd -P "$(dirname "$0")/.."
export LC_ALL=C
umask 022

max_archive_bytes=22000000
maintainer=${MAINTAINER:-Grepvine maintainers <maintainers@grepvine.example>}
# The archive's binary may need only these, which every Debian system has.
base_libraries='^(ld-linux.*|libc|libm|libz|libgcc_s|libstdc\+\+)\.so\.[0-9]+$'
# Every build links these statically, so the Debian package needs their licences too.
built_in_libraries='libzstd liblz4'

fail() { echo "dist: $*" >&2; exit 1; }

command -v dpkg-deb >/dev/null || fail "a release can be built only on Debian or a derivative"
[ -s "$objects" ] || fail "$objects is missing; build with \`make dist\` and Swift 6.3"
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT

# The type PlantedBugs has this property only in a build that can enable a bug.
xargs nm --defined-only --quiet <"$objects" >"$scratch/symbols"
grep -q PlantedBugs "$scratch/symbols" || fail "cannot tell whether the build has planted bugs"
! grep -q bugToEnable "$scratch/symbols" || fail "the build has planted bugs; use \`make dist\`"

# link FILE FLAG...: links the binary, and keeps the relocations that BOLT needs.
link() {
    local binary=$1
    shift
    # Exported symbols of a static OpenSSL would replace those of the one that libcurl loads.
    "${SWIFTC:-swiftc}" -emit-executable -o "$binary" "$@" "@$objects" -use-ld=lld \
        -static-stdlib -no-toolchain-stdlib-rpath -l_FoundationCollections -l_FoundationCShims \
        -llua5.1 -llua5.1-cjson -Xlinker --defsym=main=GrepvineCLI_main -Xlinker --gc-sections \
        -Xlinker --no-export-dynamic -Xlinker -z -Xlinker now -Xlinker --emit-relocs \
        >"$scratch/link.log" 2>&1 \
        || { head -n 20 "$scratch/link.log" >&2; fail "could not link $objects"; }
}

# finish FILE NAME: moves the symbols and line tables of a binary to NAME.debug.gz, and checks that
# the rest is independent of this machine.
finish() {
    local binary=$1 symbols=$scratch/$2.debug objcopy
    # GNU strip damages a binary that BOLT has rewritten, so this is the tool of the Swift toolchain.
    objcopy=$("${SWIFTC:-swiftc}" -print-target-info \
        | sed -n 's|.*"runtimeResourcePath": "\(.*\)/lib/swift".*|\1/bin/llvm-objcopy|p')
    # BOLT leaves incomplete indexes of the debugging data, which gdb would trust.
    "$objcopy" --only-keep-debug --remove-section='.rela.debug_*' --remove-section=.debug_names \
        --remove-section=.debug_aranges "$binary" "$symbols"
    "$objcopy" --strip-all --remove-section=.comment --add-gnu-debuglink="$symbols" "$binary"
    libdeflate-gzip <"$symbols" >"$scratch/out/$2.debug.gz"

    local found
    found=$(readelf --dynamic "$binary" | grep -E 'RPATH|RUNPATH|libswift|libFoundation' || true)
    [ -z "$found" ] || fail "the binary refers to the toolchain: $found"
    found=$(nm --dynamic --defined-only "$binary" | awk '$2 ~ /[TtWi]/ && ++n <= 5 { print $3 }')
    [ -z "$found" ] || fail "the binary exports functions: $found"
    local sources=${objects%/.build/*}
    found=$(strings "$binary" | grep -F -e "$sources/Sources/" -e "$sources/.build/" || true)
    [ -z "$found" ] || fail "the binary contains paths of this machine: $found"
}

# Prints the libraries that a binary needs beyond the base system, as names for the linker.
extra_libraries() {
    objdump --private-headers "$1" | awk '$1 == "NEEDED" { print $2 }' \
        | { grep -vE "$base_libraries" || true; } | sed 's/\.so\..*//'
}

# static_libraries NAME...: prints the paths of the libraries' static forms.
static_libraries() {
    local library path
    for library in "$@"; do
        path=$("${CC:-clang}" -print-file-name="$library.a")
        [ -f "$path" ] || fail "$library.a is missing; install its development package"
        realpath "$path"
    done
}

# Prints the files in deploy. In a work tree it omits untracked ones, such as an operator's keys.
example_files() {
    { [ -e .git ] && git -C deploy ls-files 2>/dev/null; } || find deploy -type f -printf '%P\n'
}

# install_files BINARY PREFIX: installs the files that the archive and the package have in common.
install_files() {
    Scripts/install.sh "$1" "$2" >/dev/null
    install -D -m 644 -t "$2/share/doc/grepvine" CHANGELOG.md packaging/copyright
    example_files | while read -r file; do
        install -D -m 644 "deploy/$file" "$2/share/doc/grepvine/examples/$file"
    done
    chmod -R u=rwX,go=rX "$2"
}

# install_notices DIRECTORY LIBRARY...: records the versions and licences of static libraries.
install_notices() {
    local documents=$1 package
    shift
    "${SWIFTC:-swiftc}" --version 2>/dev/null | sed -n 1p >"$documents/components"
    for package in $(dpkg-query --search "$@" | cut -d: -f1 | sort -u); do
        install -D -m 644 "/usr/share/doc/$package/copyright" "$documents/licenses/$package"
        dpkg-query --show --showformat '${source:Package} ${Version}\n' "$package:$architecture" \
            >>"$documents/components"
    done
}

link_archive() {
    local library
    # The linker takes a library from the first directory that has it, in either form.
    mkdir "$scratch/libraries"
    for library in $archive_libraries; do ln -s "$library" "$scratch/libraries"; done
    link "$scratch/static" -L "$scratch/libraries"
    [ -z "$(extra_libraries "$scratch/static")" ] \
        || fail "the archive's binary needs $(extra_libraries "$scratch/static")"
}

lay_out() {
    local status=0
    Scripts/lay-out.sh "$objects" "$scratch/static" "$scratch/shared" || status=$?
    ((status == 0 || status == 3)) || fail "could not lay out the binaries"
    ((status == 0)) || echo "dist: BOLT is not available, so the binaries are not laid out by a" \
        "profile, and take more CPU time" >&2
}

build_archive() {
    local name=grepvine-$version-linux-$(uname -m)
    local documents=$scratch/$name/share/doc/grepvine
    finish "$scratch/static" "$name"
    install_files "$scratch/static" "$scratch/$name"
    install -m 644 LICENSE "$documents"
    install_notices "$documents" $archive_libraries
    # libdeflate writes the same format as gzip, a few per cent smaller.
    tar --create --directory "$scratch" --format=ustar --sort=name --mtime="@$SOURCE_DATE_EPOCH" \
        --owner=0 --group=0 --numeric-owner "$name" \
        | libdeflate-gzip -12 >"$scratch/out/$name.tar.gz"
    local bytes
    bytes=$(stat --format=%s "$scratch/out/$name.tar.gz")
    ((bytes <= max_archive_bytes)) \
        || fail "the archive has $bytes bytes, the limit is $max_archive_bytes"
}

build_package() {
    local tree=$scratch/debian/grepvine
    local documents=$tree/usr/share/doc/grepvine
    finish "$scratch/shared" "grepvine_${version}_$architecture"
    install_files "$scratch/shared" "$tree/usr"
    install_notices "$documents" $(static_libraries $built_in_libraries)
    mv "$tree"/usr/share/zsh/{site-functions,vendor-completions}
    install -D -m 644 -t "$tree/etc/grepvine" deploy/grepvine.json
    install -D -m 644 -t "$tree/lib/systemd/system" deploy/systemd/grepvine.service
    printf 'grepvine (%s) unstable; urgency=medium\n\n  * %s\n\n -- %s  %s\n' "$version" \
        "Built from commit $commit. See CHANGELOG.md.gz." "$maintainer" \
        "$(date --utc --rfc-email --date "@$SOURCE_DATE_EPOCH")" >"$documents/changelog"
    gzip -9n "$documents"/{changelog,CHANGELOG.md} "$tree/usr/share/man/man1/grepvine.1"

    install -D -m 755 -t "$tree/DEBIAN" packaging/debian/{postinst,prerm,postrm}
    install -m 644 packaging/debian/conffiles "$tree/DEBIAN"
    (cd "$tree" && find lib usr -type f -print0 | sort -z | xargs -0 md5sum >DEBIAN/md5sums)
    # dpkg-shlibdeps expects the control file of a source package.
    touch "$scratch/debian/control"
    local libraries kibibytes control
    libraries=$(cd "$scratch" && dpkg-shlibdeps --warnings=0 -O "$tree/usr/bin/grepvine")
    kibibytes=$(find "$tree"/{etc,lib,usr} -type f -printf '%s\n' \
        | awk '{ sum += int(($1 + 1023) / 1024) } END { print sum }')
    control=$(<packaging/debian/control)
    control=${control/@VERSION@/"$version"}
    control=${control/@ARCHITECTURE@/"$architecture"}
    control=${control/@MAINTAINER@/"$maintainer"}
    control=${control/@SIZE@/"$kibibytes"}
    echo "${control/@LIBRARIES@/"${libraries#shlibs:Depends=}"}" >"$tree/DEBIAN/control"
    find "$tree" -exec touch --date "@$SOURCE_DATE_EPOCH" {} +
    dpkg-deb --root-owner-group -Zxz --build "$tree" "$scratch/out" >/dev/null
}

link "$scratch/shared"
report=$("$scratch/shared" version)
[[ $report =~ ^grepvine\ ([0-9.]+)\ \(commit\ ([^\)]+)\) ]] || fail "unexpected version: $report"
version=${BASH_REMATCH[1]} commit=${BASH_REMATCH[2]}
architecture=$(dpkg --print-architecture)
# All files get the date of the release, and not that of the build.
date=$("$scratch/shared" man | awk 'NR == 1 { print $4 }')
SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(date --utc --date "$date" +%s)}
export SOURCE_DATE_EPOCH

archive_libraries=$(static_libraries $built_in_libraries $(extra_libraries "$scratch/shared"))
link_archive
lay_out
mkdir "$scratch/out"
build_archive
build_package
(cd "$scratch/out" && sha256sum grepvine* >SHA256SUMS)
mkdir -p "$output"
rm -f "$output"/grepvine-*.tar.gz "$output"/grepvine_*.deb "$output"/grepvine*.debug.gz
cp "$scratch"/out/* "$output"

echo "grepvine $version (commit $commit)"
(cd "$output" && stat --format='%10s  %n' grepvine-*.tar.gz grepvine_*.deb grepvine*.debug.gz SHA256SUMS)
[[ $commit =~ ^[0-9a-f]+$ ]] || echo "dist: do not publish this build of the commit $commit" >&2
