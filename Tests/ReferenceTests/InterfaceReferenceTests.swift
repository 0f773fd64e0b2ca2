import GrepvineDataTypes
import GrepvineDistCore
import GrepvineReports
import Testing

@testable import GrepvineFrontends
@testable import GrepvineHTTP

@Suite("The tables of Redis commands, grep options, HTTP routes and MCP tools")
struct InterfaceReferenceTests {
    @Test("the reference of Redis commands is current")
    func commands() throws {
        var blocks = [
            """
            Grepvine supports these Redis commands. `COMMAND DOCS` returns the same summaries, and
            [Redis compatibility](redis.md) describes where a command differs from Redis.
            """
        ]
        let groups = Dictionary(grouping: RESPCommandSpec.table.map(\.definition), by: \.group)
        for (group, commands) in groups.sorted(by: { $0.key < $1.key }) {
            let rows: [[String]] = commands.sorted { $0.name < $1.name }.map { command in
                let names = command.access.subcommands.keys.sorted().map { $0.uppercased() }
                let subcommands = names.isEmpty ? "" : " Subcommands: \(Markdown.code(names))."
                return [
                    "`\(command.name.uppercased())`", Markdown.text(command.summary) + subcommands,
                ]
            }
            blocks += ["## \(group)", Markdown.table(["command", "summary"], rows)]
        }
        try GeneratedFile.expectPage("docs/reference/commands.md", title: "Redis commands", blocks)
    }

    @Test("the reference of grep options is current")
    func grepOptions() throws {
        let introduction = """
            The Redis command `GREP pattern [option …]`, the query of `GET /v1/grep` and the JSON body of
            `POST /v1/grep` use the names in the first column. The Redis command ignores their case.

            A boolean option takes no value in the Redis command, and `true` or `false` in JSON. In a URL
            it takes no value, or `true`, `1`, `false` or `0`. In JSON, a repeatable option takes a string
            or an array of strings.

            The ranges are those of Redis and HTTP. [Flags](flags.md#grep) also has the flags that only
            the command line knows, and [MCP tools](mcp-tools.md#grep) all arguments for agents.
            """
        // The tool declares some arguments itself, such as `prefix`.
        let arguments = MCPTool.grep.parameters.map(\.name)
        let rows: [[String]] = GrepOption.table.map { option in
            let short = option.flag?.short.map { ["-\($0)"] } ?? []
            let long = option.flag.map { ["--\($0.name)"] } ?? []
            return [
                "`\(option.name)`", Markdown.code(short + long),
                Markdown.code(arguments.filter { $0 == (option.mcp?.name ?? option.name) }),
                Self.value(option.kind) + (option.isRepeatable ? "; repeatable" : ""),
                Markdown.text(option.help),
            ]
        }
        try GeneratedFile.expectPage(
            "docs/reference/grep-options.md", title: "Grep options",
            [introduction, Markdown.table(["option", "flag", "MCP", "value", "meaning"], rows)])
    }

    private static func value(_ kind: GrepOption.Kind) -> String {
        switch kind {
        case .flag: "boolean"
        case .number(let range, _): Markdown.range(range)
        case .bytes: "string"
        case .keyVersion: "a key and a version: two arguments in Redis, `KEY=VERSION` over HTTP"
        case .text(.any(let placeholder), _, _): placeholder.lowercased()
        case .text(.choice(let words), _, _): Markdown.code(words)
        case .text(.time, _, _): "a duration, or an RFC 3339 time with a zone"
        }
    }

    @Test("the reference of HTTP routes is current")
    func routes() throws {
        let introduction = """
            Every node serves these routes on `--http-port`. [HTTP API](http.md) explains their bodies,
            replies and errors, and `/v1/openapi.json` has their schemas. HEAD works wherever GET does.
            """
        let overview = HTTPRoute.table.map { route in
            ["`\(route.method) \(route.path)`", route.summary + ".", "`\(route.name)`"]
        }
        let open = HTTPRoute.table.filter { if case .open = $0.permission { true } else { false } }
        var blocks = [
            introduction,
            Markdown.table(["route", "purpose", "name in metrics and logs"], overview),
            "These paths need no credentials: \(Markdown.code(open.map(\.path))).",
        ]
        for route in HTTPRoute.table {
            let isGrep = route.name == "grep"
            let rows: [[String]] = route.parameters.filter { parameter in
                parameter.location != .path
                    && !(isGrep && GrepOption.table.contains { $0.name == parameter.name })
            }.map { ["`\($0.name)`", $0.location.rawValue, Markdown.text($0.description)] }
            guard !rows.isEmpty else { continue }
            blocks.append("## \(route.method) \(route.path)")
            if isGrep { blocks.append("The route also takes the [grep options](grep-options.md).") }
            blocks.append(Markdown.table(["parameter", "in", "meaning"], rows))
        }
        try GeneratedFile.expectPage("docs/reference/routes.md", title: "HTTP routes", blocks)
    }

    @Test("the reference of MCP tools is current")
    func tools() throws {
        var blocks = [
            """
            The [MCP server](../guides/mcp.md) has these tools. `tools/list` gives an agent the same
            descriptions, and the schemas of the results.
            """
        ]
        for tool in MCPTool.table {
            let rows: [[String]] = tool.parameters.map { parameter in
                [
                    "`\(parameter.name)`",
                    Self.value(parameter.kind) + (parameter.isRequired ? "; required" : ""),
                    Markdown.text(parameter.description),
                ]
            }
            let note = tool.isReadOnly ? "" : "\nThe tool is offered only if writes are enabled."
            blocks += [
                "## \(tool.name)", Markdown.text(tool.description) + note,
                Markdown.table(["argument", "value", "meaning"], rows),
            ]
        }
        try GeneratedFile.expectPage("docs/reference/mcp-tools.md", title: "MCP tools", blocks)
    }

    private static func value(_ kind: MCPParameter.Kind) -> String {
        switch kind {
        case .text: "string"
        case .texts: "array of strings"
        case .flag: "boolean"
        case .integer(let range): Markdown.range(range)
        case .choice(let words): Markdown.code(words)
        }
    }
}
