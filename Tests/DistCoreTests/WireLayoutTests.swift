import GrepvineDistCore
import Testing

@Suite struct WireLayoutTests {
    private struct Sample: WireStruct {
        static let layout = WireLayout(Self.init, \.last, \.first, \.computed, \.table)

        var first: UInt8
        var table: [UInt16: Bool]
        var stored: [UInt8]
        var last: UInt16?

        var computed: UInt8 { stored[0] }

        init(last: UInt16?, first: UInt8, computed: UInt8, table: [UInt16: Bool]) {
            self.last = last
            self.first = first
            stored = [computed]
            self.table = table
        }
    }

    @Test("fields are written in the layout's order, and dictionaries in that of their bytes")
    func order() {
        let sample = Sample(last: 7, first: 8, computed: 9, table: [1: true, 256: false, 2: true])
        #expect(sample.wireBytes == [1, 7, 0, 8, 9, 3, 0, 0, 0, 0, 1, 0, 1, 0, 1, 2, 0, 1])
    }
}
