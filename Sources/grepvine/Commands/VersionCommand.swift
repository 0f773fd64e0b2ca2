import GrepvineTransport

extension Command {
    static let version = Command("version", summary: "Print the version.") { invocation in
        let number = ToolVersion.number
        invocation.console.output.write(
            invocation.values.toggle("json")
                ? JSONWriter.line { $0.member("version", number) } : "grepvine \(number)\n")
        return .success
    }
}

/// The version of `grepvine`. Each release updates it together with the change log.
enum ToolVersion {
    static let number = "0.1.0"
}
