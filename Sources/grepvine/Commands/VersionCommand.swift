import GrepvineJSON
import GrepvineServer
import GrepvineTools
import GrepvineTransport

extension Command {
    static let version = Command(
        "version", summary: "Print the version, the commit and the supported formats.",
        details: [
            "Two releases can share a cluster if they have a protocol version in common. A"
                + " release can read a data directory or a backup if it lists its formats."
        ]
    ) { invocation in
        let report = BuildReport()
        invocation.print(report.text, json: JSONWriter.line(encoding: report))
        return .success
    }
}

/// Returns the first 12 digits of the commit that this executable was built from, followed by
/// `-dirty` if the sources differed from it, or `unknown`. `Sources/Commit` defines the function.
@_silgen_name("grepvine_commit")
func buildCommit() -> String

/// The output of `version`.
private struct BuildReport: Encodable {
    let version = ServerVersion.version
    let commit = buildCommit()
    let protocolVersions = ProtocolVersion.supported.map(Int.init)
    let diskFormats = FileFormats.disk
    let backupFormats = FileFormats.backup

    var text: String {
        """
        grepvine \(version) (commit \(commit))
        protocol versions: \(protocolVersions.map(String.init).joined(separator: ", "))
        disk formats: \(diskFormats.joined(separator: ", "))
        backup formats: \(backupFormats.joined(separator: ", "))

        """
    }

}
