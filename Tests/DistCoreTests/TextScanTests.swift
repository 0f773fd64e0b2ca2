import GrepvineDistCore
import GrepvineDocuments
import TestSupport
import Testing

@Suite("Scans that take several bytes at a time")
struct TextScanTests {
    @Test("a document is valid exactly if its UTF-8 is", arguments: [1, 2] as [UInt64])
    func utf8(seed: UInt64) {
        var random = SeededGenerator(testSeed: seed)
        let parts = ["a", "é", "東", "😀", "sixteen letters "].map { Array($0.utf8) }
        for _ in 0..<1000 {
            var text = (0..<12).flatMap { _ in parts[Int(random.next() % 5)] }
            if random.next() % 2 == 0 { text.remove(at: .random(in: text.indices, using: &random)) }
            let isValid =
                (try? DocumentSchema.acceptingAll.apply(to: [34] + text + [34]) ?? []) != nil
            #expect(isValid == (String(validating: text, as: UTF8.self) != nil), "\(text)")
        }
    }

    @Test("no byte but printable ASCII is skipped")
    func printable() {
        for byte in UInt8.min...UInt8.max {
            for place in 8..<16 {
                var text = [UInt8](repeating: 0x20 + 0x5e * (byte % 2), count: 16)
                text[place] = byte
                let end = text.withRawSpan { $0.skipPrintableASCII(from: 0) }
                #expect(end == ((0x20..<0x7f).contains(byte) ? 16 : 8), "\(byte) at \(place)")
            }
        }
    }

    @Test("a version is parsed only in the form of its description")
    func versions() {
        let text = "0123456789abcdef@fedcba9876543210"
        #expect(GrepvineVersion(text)?.description == text)
        #expect(GrepvineVersion(text.uppercased()) == GrepvineVersion(text))
        let others = [
            String(text.dropLast()), text + "0", "+" + text.dropFirst(), "g" + text.dropFirst(),
            text.replacing("@", with: "0"), "@" + text.dropFirst(), "",
        ]
        #expect(others.compactMap { GrepvineVersion($0) } == [])
    }
}
