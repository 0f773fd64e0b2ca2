import GrepvineNodeCore
import Testing

@testable import GrepvineDistCore
@testable import GrepvineTransport

@Suite("docs/internals/frames.md")
struct FrameReferenceTests {
    /// Returns the number, the name and the doc comment of each kind that a source file declares.
    private static func kinds(in path: String) throws -> [[String]] {
        let declaration = #/(?:case|package static let) (\w+) = (?:FrameKind\(rawValue: )?(\d+)\)?/#
        var kinds: [(number: Int, cells: [String])] = []
        var comment: [Substring] = []
        for line in try GeneratedFile.read(path).split(separator: "\n") {
            let code = line.drop { $0 == " " }
            if code.hasPrefix("/// ") {
                comment.append(code.dropFirst(4))
                continue
            }
            if let match = code.wholeMatch(of: declaration), let number = Int(match.2) {
                let meaning = Markdown.text(comment.joined(separator: " "))
                kinds.append((number, ["\(number)", "`\(match.1)`", meaning]))
            }
            comment = []
        }
        return kinds.sorted { $0.number < $1.number }.map(\.cells)
    }

    @Test("the reference of frame kinds is current")
    func isCurrent() throws {
        let clientSource = "Sources/Transport/RPC/Messages/FrameKind.swift"
        let peerSource = "Sources/NodeCore/Cluster/Peers/PeerMessageKind.swift"
        let clientKinds = try Self.kinds(in: clientSource)
        let peerKinds = try Self.kinds(in: peerSource)
        #expect(clientKinds.first?.first == "\(FrameKind.hello.rawValue)")
        #expect(peerKinds.count == PeerMessageKind.allCases.count)
        let heading = ["kind", "name", "meaning"]
        try GeneratedFile.expectPage(
            "docs/internals/frames.md", title: "Frame kinds and opcodes",
            [
                "Byte 4 of an RPC frame's header is its kind. A reply usually follows its request in"
                    + " these tables.",
                "## Frames of clients", "`\(clientSource)` declares these kinds.",
                Markdown.table(heading, clientKinds),
                "## Opcodes of requests",
                "The body of a `request` frame is an array that begins with one of these opcodes.",
                Markdown.table(
                    ["opcode", "request"],
                    Request.Opcode.allCases.map { ["\($0.rawValue)", "`\($0)`"] }),
                "## Frames between nodes", "`\(peerSource)` declares these kinds.",
                Markdown.table(heading, peerKinds),
            ])
    }
}
