import GrepvineDistCore
import GrepvineTools

/// Generates the manual page, in roff, from the command and setting tables.
enum ManualPage {
    static var text: String {
        var text = """
            .TH GREPVINE 1 \(ServerVersion.date) "grepvine \(ServerVersion.version)" "User Commands"
            .SH NAME
            grepvine \\- a peer\\-to\\-peer cache for keys and documents that you can grep
            .SH SYNOPSIS
            .B grepvine
            .I COMMAND
            [\\fIFLAGS\\fR] [\\fIARGUMENTS\\fR]
            .SH DESCRIPTION
            Nodes discover each other by gossip, and any node can serve any key. The
            commands below run nodes, read and write keys, search all documents, and report
            on the cluster's state.
            .SH COMMANDS

            """
        text += Command.all.map(entry).joined()
        text += """
            .SH FLAGS
            A flag that applies to only a few commands lists them in parentheses.

            """
        text += Setting.all.map(entry).joined()
        text += """
            .SH ENVIRONMENT
            A setting can also be given by the environment variable listed with its flag.
            Flags override the environment, which overrides the \\fB\\-\\-config\\fR file.
            .SH EXIT STATUS
            0 success; 1 negative result, such as no match; 2 usage or other error;
            3 incomplete result; 4 no node reachable; 5 temporary failure of a node.

            """
        return text
    }

    private static func entry(_ command: Command) -> String {
        var text = ".SS grepvine \(escaped("\(command.name) \(command.arguments)".trimmed))\n"
        text += paragraph(command.summary)
        for detail in command.stabilityNote + command.details {
            text += ".PP\n" + paragraph(detail)
        }
        for example in command.examples {
            text += ".TP\n.B grepvine \(escaped(example.line))\n" + paragraph(example.explanation)
        }
        let flags = command.settings.map { "--\($0.flag)" }
        guard !flags.isEmpty else { return text }
        return text + ".PP\n" + paragraph("Flags: " + flags.joined(separator: ", ") + ".")
    }

    private static func entry(_ setting: Setting) -> String {
        var head = setting.short.map { "\\fB\\-\($0)\\fR, " } ?? ""
        head += "\\fB\\-\\-\(escaped(setting.flag))\\fR"
        if let placeholder = setting.kind.placeholder { head += " \\fI\(escaped(placeholder))\\fR" }
        let isEverywhere = setting.commands.contains("serve") || setting.commands.count > 8
        let notes = (isEverywhere ? [] : setting.commands) + setting.notes
        return ".TP\n\(head)\n" + paragraph("\(setting.help) (\(notes.joined(separator: ", ")))")
    }

    /// Escapes running text and breaks it into lines of at most 80 bytes, as `mandoc` recommends.
    private static func paragraph(_ text: String) -> String {
        var lines: [String] = []
        for word in text.split(whereSeparator: \.isWhitespace) {
            if let last = lines.last, escaped("\(last) \(word)").utf8.count <= 80 {
                lines[lines.count - 1] += " \(word)"
            } else {
                lines.append(String(word))
            }
        }
        return lines.map { escaped($0) + "\n" }.joined()
    }

    /// Escapes text for roff: backslashes, hyphens, and a leading `.` or `'`, which would start a
    /// request.
    private static func escaped(_ text: String) -> String {
        let text = text.replacing("\\", with: "\\e").replacing("-", with: "\\-")
        return text.first == "." || text.first == "'" ? "\\&" + text : text
    }
}
