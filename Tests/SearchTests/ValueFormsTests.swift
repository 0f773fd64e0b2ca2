import GrepvineDistCore
import TestSupport
import Testing

@testable import GrepvineSearch

@Suite("The probe of a value's forms")
struct ValueFormsTests {
    private static let parts =
        [
            #"{"note":"leave it with the neighbours"}"#, "0123456789abcdef0123456789abcdef",
            "YWRhQGV4YW1wbGUuY29t", "c2lnbmVkIGluIGFzIGFkYUBleGFtcGxlLmNvbQ==", "ResourceNotFound",
            #"a:1:{s:4:"name";s:3:"ada";}"#, #"\"quoted\""#, #"\u0040"#, "\n", " ", "é", "\0", "x",
        ].map { Array($0.utf8) } + [[0x1f, 0x8b, 8, 0, 0, 0, 0, 0, 0, 3], [0x80, 4, 0x2e]]

    @Test("the single pass over text gives the result of the full probe")
    func text() {
        var generator = SeededGenerator(testSeed: 1)
        var seen: Set<ValueForms?> = []
        for _ in 0..<5000 {
            let count = Int.random(in: 1...3, using: &generator)
            let value = (0..<count).flatMap { _ in Self.parts.randomElement(using: &generator)! }
            value.withUnsafeBytes { bytes in
                let forms = ValueForms(of: bytes)
                let expected = forms == .encoded || bytes.isBinary ? nil : forms
                #expect(ValueForms(ofText: bytes) == expected, "\(value)")
                seen.insert(expected)
            }
        }
        #expect(seen == [nil, .plain, .quoted, .escaped])
    }
}
