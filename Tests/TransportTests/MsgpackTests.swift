import Testing

@testable import GrepvineTransport
@testable import NodeTestSupport

@Suite struct MsgpackTests {
    static func sample() -> [UInt8] {
        var writer = MsgpackWriter()
        writer.writeArray(count: 8)
        writer.writeNil()
        writer.write(true)
        writer.write(Int64.min)
        writer.write(UInt64.max)
        writer.write("grüße")
        writer.write(binary: [0, 255, 7])
        writer.writeMap(count: 2)
        writer.write("a")
        writer.writeArray(count: 0)
        writer.write("b")
        writer.write(1.5)
        writer.write(-7)
        writer.write("behind")
        return writer.bytes
    }

    /// Returns `depth` nested single-element arrays around a nil.
    static func nested(_ depth: Int) -> [UInt8] {
        [UInt8](repeating: 0x91, count: depth) + [0xc0]
    }

    @Test("every type round-trips, both nested and as consecutive top-level values")
    func roundTrip() throws {
        var reader = try MsgpackReader(Self.sample())
        let eight = try reader.readArrayCount()
        let isTrue = try {
            try reader.readNil()
            return try reader.readBool()
        }()
        #expect(eight == 8 && isTrue)
        let low = try reader.readInt()
        let high = try reader.readUInt()
        #expect(low == .min && high == .max)
        let text = try reader.readString()
        let blob = try reader.readBytes()
        #expect(text == "grüße" && blob == [0, 255, 7])
        let pairs = try reader.readMapCount()
        let a = try reader.readString()
        let none = try reader.readArrayCount()
        #expect(pairs == 2 && a == "a" && none == 0)
        let b = try reader.readString()
        let number = try reader.readDouble()
        let minus = try reader.readInt()
        #expect(b == "b" && number == 1.5 && minus == -7)
        let isAtEnd = reader.isAtEnd
        #expect(!isAtEnd)
        let behind = try reader.readString()
        #expect(behind == "behind")
        try reader.finish()
        #expect(throws: MsgpackError.unexpectedEnd) { try reader.readNil() }
    }

    @Test("reading the wrong type throws and does not consume the value")
    func mismatch() throws {
        var writer = MsgpackWriter()
        writer.write(UInt64.max)
        writer.write(-1)
        var reader = try MsgpackReader(writer.bytes)
        #expect(throws: MsgpackError.mismatch(expected: .string)) { try reader.readString() }
        #expect(throws: MsgpackError.mismatch(expected: .integer)) { try reader.readInt() }
        let largest = try reader.readUInt()
        #expect(largest == .max)
        #expect(throws: MsgpackError.mismatch(expected: .unsignedInteger)) { try reader.readUInt() }
        #expect(throws: MsgpackError.trailingData) { try reader.finish() }
    }

    @Test("skip passes over a container and all its contents")
    func skipping() throws {
        var writer = MsgpackWriter()
        writer.writeArray(count: 2)
        writer.writeMap(count: 1)
        writer.write("k")
        writer.writeArray(count: 3)
        for number in 1...3 { writer.write(number) }
        writer.write("next")
        var reader = try MsgpackReader(writer.bytes)
        _ = try reader.readArrayCount()
        try reader.skip()
        let next = try reader.readString()
        #expect(next == "next")
    }

    @Test("a cleared writer starts empty")
    func clearing() {
        var writer = MsgpackWriter()
        writer.write("something long enough")
        writer.clear()
        writer.write(1)
        let bytes = writer.bytes
        #expect(bytes == [1])
    }

    @Test("nesting up to the limit is accepted, and one more level is rejected")
    func depth() throws {
        var reader = try MsgpackReader(Self.nested(MsgpackValidator.maxDepth))
        for _ in 0..<MsgpackValidator.maxDepth {
            let count = try reader.readArrayCount()
            #expect(count == 1)
        }
        try reader.readNil()
        try reader.finish()
        for depth in [MsgpackValidator.maxDepth + 1, 10_000] {
            #expect(throws: MsgpackError.tooDeep) { _ = try MsgpackReader(Self.nested(depth)) }
        }
    }

    @Test(
        "the validator rejects a count or length that exceeds the input",
        arguments: [
            [0xdd, 0xff, 0xff, 0xff, 0xff], [0xdf, 0xff, 0xff, 0xff, 0xff],
            [0xdb, 0xff, 0xff, 0xff, 0xff], [0xc6, 0xff, 0xff, 0xff, 0xff],
            [0xdc, 0xff, 0xff, 0xc0], [0xde, 0, 1, 0xc0], [0x92, 0xc0], [0x81, 0xc0], [0xa2, 0x61],
            [0xcb, 0, 0, 0], [0xc4], [0xd9, 5, 1],
            [UInt8](repeating: 0xdd, count: 200),
        ] as [[UInt8]])
    func declared(_ bytes: [UInt8]) {
        #expect(throws: MsgpackError.truncated) {
            try bytes.withUnsafeBytes { try MsgpackValidator.check($0) }
        }
    }

    @Test("extension types and too many values are rejected")
    func rejected() {
        #expect(throws: MsgpackError.unsupported(0xd4)) { _ = try MsgpackReader([0xd4, 1, 1]) }
        #expect(throws: MsgpackError.unsupported(0xc1)) { _ = try MsgpackReader([0xc1]) }
        #expect(throws: MsgpackError.tooManyValues(limit: 3)) {
            _ = try MsgpackReader([0x93, 1, 1, 1], limit: 3)
        }
    }

    @Test("truncated or corrupt input is either rejected or readable to the end")
    func hostile() {
        let bytes = Self.sample()
        Hostile.prefixes(of: bytes) { Self.readAll(.init($0)) }
        Hostile.corruptions(of: bytes) { Self.readAll(.init($0)) }
        Hostile.random(seed: 3, corpus: [bytes, Self.nested(31)]) { Self.readAll(.init($0)) }
    }

    /// Checks that input which passes validation can be read to its last byte.
    private static func readAll(_ bytes: UnsafeRawBufferPointer) {
        guard var reader = try? MsgpackReader(borrowing: bytes) else { return }
        do {
            while !reader.isAtEnd { try reader.skip() }
        } catch {
            Issue.record("passed validation, then failed: \(error) in \(Array(bytes))")
        }
    }
}
