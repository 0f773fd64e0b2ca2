#!/usr/bin/env bash
# install.sh BINARY PREFIX: installs the binary and its generated manual page and shell completions.
set -euo pipefail
binary=$1 prefix=$2

generate() { # generate PATH COMMAND…: writes the output of COMMAND to PREFIX/PATH
    local path=$prefix/$1
    shift
    mkdir -p "$(dirname "$path")"
    "$@" >"$path"
    echo "$path"
}

mkdir -p "$prefix/bin"
install -m 755 "$binary" "$prefix/bin/grepvine"
echo "$prefix/bin/grepvine"
generate share/man/man1/grepvine.1 "$binary" man
generate share/bash-completion/completions/grepvine "$binary" completion bash
generate share/zsh/site-functions/_grepvine "$binary" completion zsh
generate share/fish/vendor_completions.d/grepvine.fish "$binary" completion fish
case :$PATH: in
*:"$prefix/bin":*) ;;
*) echo "add the directory to your PATH: export PATH=\"$prefix/bin:\$PATH\"" ;;
esac
