import Testing

@testable import GrepvineCLI
@testable import GrepvineTools

/// The exit code and output of one in-process run of the command-line tool.
struct ToolRun {
    let code: ExitCode
    let bytes: [UInt8]
    var output: String { String(decoding: bytes, as: UTF8.self) }
    let errors: String

    init(
        _ argv: [String], variables: [String: String] = [:], files: [String: String] = [:]
    ) async {
        await self.init(raw: argv.map { RawArgument($0) }, variables: variables, files: files)
    }

    /// Runs the tool with arguments that need not be valid UTF-8.
    init(
        raw argv: [RawArgument], variables: [String: String] = [:], files: [String: String] = [:]
    ) async {
        let console = Self.console(variables: variables, files: files)
        code = await CommandLineTool.run(argv, on: console)
        bytes = console.output.written
        errors = String(decoding: console.errors.written, as: UTF8.self)
    }

    static func console(
        isTerminal: Bool = false, variables: [String: String] = [:],
        files: [String: String] = [:]
    ) -> Console {
        Console(
            output: BufferedOutput(isTerminal: isTerminal),
            errors: BufferedOutput(isTerminal: isTerminal),
            variables: variables.mapValues { RawArgument($0) }, hostName: "box",
            readFile: { path, _ throws(CommandError) in
                guard let text = path.text.flatMap({ files[$0] }) else {
                    throw CommandError("\(path): no such file")
                }
                return Array(text.utf8)
            })
    }

    /// The settings that `command` would run with.
    static func values(
        _ command: String, _ argv: [String]
    ) throws -> (values: ResolvedSettings, arguments: [RawArgument]) {
        let command = Command(command, summary: "") { _ in .success }
        var parser = ArgumentParser(
            command, argv.map { RawArgument($0) }, over: ResolvedSettings(command.settings))
        try parser.parse()
        var values = parser.values
        values.fillDefaults(hostName: "box")
        return (values, parser.arguments)
    }
}
