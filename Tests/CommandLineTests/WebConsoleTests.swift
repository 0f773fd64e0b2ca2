import Foundation
import GrepvineNodeCore
import GrepvineServer
import Testing

@testable import GrepvineCLI

@Suite("The embedded web console")
struct WebConsoleTests {
    private static let folder = URL(filePath: #filePath).deletingLastPathComponent()
        .appending(path: "../../Sources/WebConsole/ui").standardized

    @Test("the executable holds exactly the files of the folder, as they are now")
    func matchesFolder() throws {
        let names = try FileManager.default.contentsOfDirectory(atPath: Self.folder.path)
            .filter { !$0.hasPrefix(".") }
        #expect(Set(WebConsole.files.keys) == Set(names), "CWebConsole.c must list every file")
        let stale = try names.filter {
            try WebConsole.files[$0] != Array(Data(contentsOf: Self.folder.appending(path: $0)))
        }
        #expect(stale == [])
    }

    @Test("no file parses text as HTML or names another site")
    func isSelfContained() {
        let forbidden = ["innerHTML", "outerHTML", "insertAdjacentHTML", "eval(", "://"]
        for (name, bytes) in WebConsole.files {
            let text = String(decoding: bytes, as: UTF8.self)
                .replacingOccurrences(of: "http://www.w3.org/2000/svg", with: "")
            #expect(forbidden.filter { text.contains($0) } == [], "\(name)")
        }
    }

    @Test("serve and dev give their nodes the console, and an embedded node has none")
    func configuration() throws {
        let values = try ToolRun.values("dev", []).values
        #expect(
            GrepvineServerConfiguration(common: values).node.webConsoleFiles["index.html"] != nil)
        #expect(GrepvineServerConfiguration().node.webConsoleFiles.isEmpty)
    }
}
