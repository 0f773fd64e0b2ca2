import Foundation
import GrepvineServer
import Testing

@testable import GrepvineCLI
@testable import GrepvineTools

@Suite("deploy/grepvine.json")
struct ExampleConfigurationTests {
    private let text: String

    init() throws {
        let root = (0..<3).reduce(URL(fileURLWithPath: #filePath)) { url, _ in
            url.deletingLastPathComponent()
        }
        text = try String(
            contentsOf: root.appendingPathComponent("deploy/grepvine.json"), encoding: .utf8)
    }

    private func values(_ text: String) throws -> ResolvedSettings {
        var values = ResolvedSettings(Command.serve.settings)
        try ConfigurationFile(path: "f", bytes: Array(text.utf8)).apply(to: &values)
        values.fillDefaults(hostName: "box")
        return values
    }

    @Test("as installed, the node listens on loopback and has a data directory")
    func installed() throws {
        let node = try GrepvineServerConfiguration(values(text))
        #expect(node.listenHost == "127.0.0.1" && !node.allowsInsecure)
        #expect(node.dataDirectory == "/var/lib/grepvine")
    }

    @Test("the settings in comments are valid together, and are defaults unless they are examples")
    func comments() throws {
        let enabled = text.replacingOccurrences(of: "// \"", with: "\"")
        let keys = try ConfigurationFile(path: "f", bytes: Array(enabled.utf8)).entries.map(\.key)
        #expect(keys.count > 15)
        #expect(Set(keys).isSubset(of: Command.serve.settings.compactMap(\.key)))
        _ = try GrepvineServerConfiguration(values(enabled))
        let changed = try zip(values(text).listed, values(enabled).listed)
            .filter { $0.value != $1.value }.map(\.0.name)
        #expect(
            Set(changed) == [
                "name", "listen", "advertise", "seeds", "expect", "zone", "tls.dir",
                "client.memory",
            ])
    }
}
