import GrepvineDistCore
import TestSupport
import Testing

@Suite("Text with a byte order mark")
struct TextDecoderTests {
    private static func decode(_ bytes: [UInt8], chunk: () -> Int) throws -> [UInt8] {
        var decoder = TextDecoder()
        var text: [UInt8] = []
        var rest = bytes[...]
        while !rest.isEmpty {
            let part = rest.prefix(chunk())
            rest = rest.dropFirst(part.count)
            text += try decoder.decode(part)
        }
        return text + (try decoder.decode([], isLast: true))
    }

    @Test("a text is the same however its bytes are divided", arguments: ByteOrderMark.allCases)
    func anyDivision(_ mark: ByteOrderMark) throws {
        var random = SeededGenerator(testSeed: 1)
        let characters = ["a", "é", "日", "😀", "\r\n", "\u{feff}", "\u{a0d}"]
        for length in 0..<100 {
            let text = (0..<length).map { _ in characters.randomElement(using: &random)! }.joined()
            let decoded = try Self.decode(mark.encode(text)) { .random(in: 1...7, using: &random) }
            #expect(decoded == Array(text.utf8))
        }
    }

    @Test(
        "bytes without a mark are not changed, even if they begin like one",
        arguments: [
            [], [0xef], [0xef, 0xbb], [0xef, 0xbb, 0x41], [0xff], [0, 0, 0xfe], [0x61, 0, 0x62, 0],
            [0x63, 0xe9, 13, 10], [0x61, 0xef, 0xbb, 0xbf],
        ] as [[UInt8]])
    func unmarked(_ bytes: [UInt8]) throws {
        #expect(try TextDecoder.decode(bytes) == bytes)
        #expect(try Self.decode(bytes) { 1 } == bytes)
    }

    @Test(
        "a cut character or a lone surrogate is an error with its line",
        arguments: [[0x41], [0x3d, 0xd8], [0x3d, 0xd8, 0x41, 0], [0, 0xde]] as [[UInt8]])
    func invalid(_ end: [UInt8]) {
        let bytes = ByteOrderMark.utf16LittleEndian.encode("a\nb\n") + end
        for size in [1, 100] {
            let error = #expect(throws: TextDecodingError.self) { try Self.decode(bytes) { size } }
            #expect(error?.reason.hasPrefix("line 3 is not valid UTF-16LE") == true)
        }
    }

    @Test(
        "lines end with LF, CRLF, or CR in a text without LF",
        arguments: [
            ("", []), ("\n", [""]), ("a\n\nb", ["a", "", "b"]), ("a\r\nb\r\n", ["a", "b"]),
            ("a\rb\r", ["a", "b"]), ("a\r\r\nb \n", ["a", "b "]), ("a\rb\n", ["a\rb"]),
            ("a\n\u{feff}b\n\u{feff}", ["a", "b"]),
        ] as [(String, [String])])
    func lines(text: String, expected: [String]) {
        let lines = TextDecoder.lines(of: Array(text.utf8))
        #expect(lines.map { String(decoding: $0, as: UTF8.self) } == expected)
    }
}
