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
        invocation.print(BuildReport.text, json: BuildReport.json)
        return .success
    }
}

/// Returns the first 12 digits of the commit that this executable was built from, followed by
/// `-dirty` if the sources differed from it, or `unknown`. `Sources/Commit` defines the function.
@_silgen_name("grepvine_commit")
func buildCommit() -> String

/// The output of `version`.
private enum BuildReport {
    private static let protocols = ProtocolVersion.supported.map(Int.init)

    static var text: String {
        """
        grepvine \(ServerVersion.version) (commit \(buildCommit()))
        protocol versions: \(protocols.map(String.init).joined(separator: ", "))
        disk formats: \(FileFormats.disk.joined(separator: ", "))
        backup formats: \(FileFormats.backup.joined(separator: ", "))

        """
    }

    static var json: String {
        JSONWriter.line { json in
            json.member("version", ServerVersion.version)
            json.member("commit", buildCommit())
            json.array("protocol_versions") { for version in protocols { $0.value(version) } }
            json.member("disk_formats", FileFormats.disk)
            json.member("backup_formats", FileFormats.backup)
        }
    }
}
