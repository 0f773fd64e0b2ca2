import GrepvineTools

/// Generates shell completion scripts from the command and setting tables.
enum ShellCompletion {
    static let shells = ["bash", "zsh", "fish"]

    static func script(for shell: String) -> String? {
        switch shell {
        case "bash": bash
        case "zsh": zsh
        case "fish": fish
        default: nil
        }
    }

    /// The top-level commands, each with its subcommands if it is a group such as `backup`.
    static var tree: [(word: String, summary: String, subcommands: [Command])] {
        var tree: [(word: String, summary: String, subcommands: [Command])] = []
        for command in Command.all {
            let words = command.name.split(separator: " ").map(String.init)
            if words.count == 1 {
                tree.append((words[0], command.summary, []))
            } else if let index = tree.firstIndex(where: { $0.word == words[0] }) {
                tree[index].subcommands.append(command)
            } else {
                tree.append((words[0], "Subcommands of \(words[0]).", [command]))
            }
        }
        return tree
    }

    /// Returns the values that a flag accepts: empty if it takes no value, nil if they cannot be
    /// enumerated.
    static func choices(of kind: SettingKind) -> [String]? {
        switch kind {
        case .toggle: []
        case .choice(let words): words
        case .list(let kind), .repeated(let kind): choices(of: kind)
        default: nil
        }
    }

    static func isFile(_ kind: SettingKind) -> Bool {
        ["FILE", "DIR"].contains(kind.placeholder)
    }

    /// Single-quotes `text` for a shell.
    static func quoted(_ text: String) -> String {
        "'"
            + text.split(separator: "'", omittingEmptySubsequences: false).joined(
                separator: "'\\''")
            + "'"
    }

    /// Returns the first sentence of `help` without its full stop, for a completion menu.
    static func firstSentence(_ help: String) -> String {
        let end = help.firstRange(of: ". ")?.lowerBound ?? help.endIndex
        let text = help[..<end]
        return String(text.last == "." ? text.dropLast() : text)
    }

    static func lastWord(of command: Command) -> String {
        String(command.name.split(separator: " ").last ?? "")
    }
}

extension Command {
    /// Whether the command's positional arguments are completed as file names.
    var takesFiles: Bool {
        ["load", "import", "export", "grep", "set", "keyring add"].contains(name)
    }

    static let completion = Command(
        "completion", arguments: "SHELL", arity: 1...1,
        summary: "Print the completion script for bash, zsh or fish.",
        details: [
            "`make install` installs all three scripts in the shells' completion directories."
        ]
    ) { invocation in
        let shell = "\(invocation.arguments[0])"
        guard let script = ShellCompletion.script(for: shell) else {
            let shells = ShellCompletion.shells.joined(separator: ", ")
            throw CommandError("unsupported shell `\(shell)`; supported shells: \(shells)")
        }
        invocation.console.output.write(script)
        return .success
    }

    static let man = Command("man", summary: "Print the manual page in roff format.") {
        invocation in
        invocation.console.output.write(ManualPage.text)
        return .success
    }

    /// Maps command names from other tools to their `grepvine` equivalents, for suggestions.
    static let synonyms = [
        "ls": "keys", "list": "keys", "scan": "keys", "find": "grep", "search": "grep",
        "rg": "grep", "info": "status", "health": "status", "ping": "status", "du": "stats",
        "nodes": "members", "delete": "del", "rm": "del", "unset": "del",
        "put": "set", "write": "set", "read": "get", "cat": "get", "dump": "export",
        "add": "load", "upload": "load", "start": "serve", "run": "serve", "server": "serve",
        "demo": "dev", "persist": "expire", "where": "explain", "rebalance": "topology",
        "decommission": "leave", "drain": "leave", "forget": "remove",
        "tail": "watch", "follow": "watch", "changes": "watch",
    ]
}
