/// The flags of ripgrep and journalctl that `grep` does not support, each with an explanation.
enum UnsupportedGrepFlags {
    static let reasons: [String: String] = {
        let captures = "capture groups are not recorded, so matches cannot be replaced"
        let lines = "matches cannot span lines"
        let linear = "backreferences and look-around cannot be matched in linear time"
        let ignoring = "no key is hidden or ignored"
        return [
            "--replace": captures, "-r": captures, "--multiline": lines, "-U": lines,
            "--multiline-dotall": lines, "--null-data": lines, "--pcre2": linear, "-P": linear,
            "--hidden": ignoring, "--no-ignore": ignoring, "-u": ignoring,
            "--unrestricted": ignoring,
            "--files": "use `grepvine keys` to list keys, or ripgrep to search local files",
            "--since": "use --newer-than", "--until": "use --older-than",
            "--reverse": "use --sortr time to print the newest first",
            "--passthru": "use -C with a large number to show non-matching lines",
            "--encoding": "documents are always searched as UTF-8",
            "-E": "documents are always searched as UTF-8",
            "--type": "use -g '*.c' to filter by name, or --content-type to filter by type",
            "-t": "use -g '*.c' to filter by name, or --content-type to filter by type",
        ]
    }()
}
