import GrepvineDistCore
import TestSupport
import Testing

@testable import GrepvineDataTypes

@Suite("Patches of chunks")
struct ChunkPatchTests {
    private typealias Codec = CollectionTextCodec

    @Test("a decoded patch gives the edited text, and finds its lines", arguments: 1...5)
    func randomEdits(seed: Int) throws {
        var random = SeededGenerator(testSeed: UInt64(seed))
        let chunk = Array((0..<20).map { "n\($0)\tstored\n" }.joined().utf8)
        var text = chunk
        var patch = try #require(ChunkPatch([]))
        for step in 0..<60 {
            let name = "n\(Int.random(in: 0..<30, using: &random))"
            let gap = Codec.end(ofFirst: Int.random(in: 0..<25, using: &random), in: text)
            let range = Codec.line(of: Array(name.utf8), in: text) ?? gap..<gap
            let line = Bool.random(using: &random) ? [] : Array("\(name)\t\(step)\n".utf8)
            text.replaceSubrange(range, with: line)
            patch.replace(range, growth: line.count - range.count, in: text)

            var encoded: [UInt8] = []
            patch.write(to: &encoded)
            #expect(ChunkPatch(encoded[...]) == patch && patch.applied(to: chunk) == text)
            for name in (0..<30).map({ Array("n\($0)".utf8) }) {
                let found = patch.line(ofEscaped: Codec.escaped(name)[...], in: chunk)
                let range = Codec.line(of: name, in: text)
                #expect(found?.range == range && found?.text == range.map { text[$0] })
            }
        }
    }

    @Test(
        "a malformed patch, or one for another chunk, gives no text",
        arguments: [
            "0 0 2", "0 0\n", "0 0 3\nx\n", "0 0 1\nx\n", "0 x 0\n", "0 5 0\n", "5 0 2\nx\n",
            "2 2 0 1 0 0\n", "99999999999999999999 0 0\n",
        ])
    func malformed(_ encoded: String) {
        #expect(ChunkPatch(Array(encoded.utf8)[...])?.applied(to: Array("a\nb\n".utf8)) == nil)
    }
}
