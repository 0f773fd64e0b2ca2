import Testing

@testable import GrepvineCLI
@testable import GrepvineTools

@Suite("docs/reference/flags.md")
struct FlagReferenceTests {
    @Test("the reference of flags is current")
    func isCurrent() throws {
        let introduction = """
            A flag overrides the environment, which overrides the `--config` file. The variable of
            a setting such as `--resp-port` is `GREPVINE_RESP_PORT`, and `grepvine config show`
            prints its key in the file. Defaults are in brackets; three are for the presets local,
            lan and wan. The unstable tool `chaos` is described only by its help.

            Later releases [keep](compatibility.md) every flag that is not marked as unstable, with its
            variable and its key.
            """
        try GeneratedFile.expectPage(
            "docs/reference/flags.md", title: "Flags", [introduction] + Self.sections)
    }

    private static var sections: [String] {
        let unstable = Command.all.filter { !$0.stabilityNote.isEmpty }.map(\.name)
        var titles = [String]()
        var entries = [String: [String]]()
        for setting in Setting.all {
            let commands = setting.commands.filter { !unstable.contains($0) }
            guard !commands.isEmpty else { continue }
            let title =
                commands.count > 20
                ? "Most commands"
                : commands.contains("serve")
                    ? "serve: \(setting.section.rawValue.lowercased())"
                    : commands.joined(separator: ", ")
            if entries[title] == nil { titles.append(title) }
            entries[title, default: []].append(entry(setting))
        }
        let first = titles.filter { $0.hasPrefix("serve") } + ["Most commands"]
        return (first + titles.filter { !first.contains($0) }.sorted()).map {
            "## \($0)\n\n" + entries[$0, default: []].joined(separator: "\n")
        }
    }

    private static func entry(_ setting: Setting) -> String {
        let short = setting.short.map { "`-\($0)`/" } ?? ""
        let value = setting.kind.placeholder.map { "=\($0)" } ?? ""
        let defaults: [String] =
            switch setting.defaultValue {
            case .text(let text) where !text.isEmpty: [text]
            case .byPreset(_, let local, let lan, let wan):
                local == lan && lan == wan ? [lan] : [local, lan, wan]
            default: []
            }
        let note = defaults.isEmpty ? "" : " [\(defaults.joined(separator: "/"))]"
        let mark = Markdown.stability(setting.isStable)
        return "- \(short)`--\(setting.flag)\(value)`\(mark): \(setting.help)\(note)"
    }
}
