import Testing

@testable import GrepvineDistCore
@testable import GrepvineNodeCore

@Suite("The versions that rounds have skipped")
struct SkippedVersionsTests {
    private let key = KeyHash(bits: 1)
    private let other = KeyHash(bits: 2)

    private func version(_ time: UInt64) -> GrepvineVersion {
        GrepvineVersion(clock: HybridTimestamp(rawValue: time), origin: 0)
    }

    @Test("only versions of the round's key between its base and its ballot were skipped")
    func ranges() {
        var skipped = SkippedVersions()
        skipped.insert(version(10)..<version(20), of: key)
        skipped.insert(version(1)..<version(7), of: other)
        #expect(
            [5, 15, 25].map { skipped.mayContain(version($0), of: key) } == [false, true, false])
        #expect(!skipped.mayContain(version(15), of: other))
    }

    @Test("a range that is forgotten still counts")
    func overflow() {
        var skipped = SkippedVersions()
        skipped.insert(version(10)..<version(20), of: key)
        for time in 100..<20_000 as Range<UInt64> {
            skipped.insert(version(0)..<version(time), of: other)
        }
        #expect(skipped.mayContain(version(15), of: key))
        #expect(!skipped.mayContain(version(19_000), of: key))
    }
}
