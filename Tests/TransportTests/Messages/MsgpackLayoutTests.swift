import Testing

@testable import GrepvineTransport

@Suite("Layouts of msgpack structures")
struct MsgpackLayoutTests {
    private struct Sample: MsgpackStruct, MsgpackMessage, Equatable {
        static let msgpack = MsgpackLayout(
            defaults: Self(), required: 2,
            [
                .field(\.count),
                .derived("an even number", get: { $0.half * 2 }) { sample, number in
                    sample.half = number / 2
                    return number.isMultiple(of: 2)
                },
                .field(\.isOn),
            ])

        var count = 0
        var half = 0
        var isOn = true

        func checkBounds() throws(MsgpackError) {
            guard count < 10 else { throw .invalid("a digit") }
        }
    }

    private func decode(_ bytes: [UInt8]) throws -> Sample {
        try bytes.withUnsafeBytes { try Sample(decoding: $0) }
    }

    @Test("one list gives both directions")
    func roundTrip() throws {
        let sample = Sample(count: 1, half: 2, isOn: false)
        #expect(sample.encoded() == [0x93, 1, 4, 0xc2])
        #expect(try decode(sample.encoded()) == sample)
    }

    @Test(
        "a missing optional field keeps its default, and an appended field is skipped",
        arguments: [[0x92, 1, 4], [0x94, 1, 4, 0xc3, 9]] as [[UInt8]])
    func otherLengths(_ bytes: [UInt8]) throws {
        #expect(try decode(bytes) == Sample(count: 1, half: 2))
    }

    @Test(
        "a short array, an invalid field and a value out of bounds are rejected",
        arguments: [
            ([0x91, 1, 4], "an array of at least 2 elements"), ([0x92, 1, 3], "an even number"),
            ([0x92, 10, 4], "a digit"),
        ] as [([UInt8], String)])
    func rejection(_ bytes: [UInt8], _ expected: String) {
        #expect(throws: MsgpackError.invalid(expected)) { try decode(bytes) }
    }
}
