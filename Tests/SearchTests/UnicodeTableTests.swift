import Testing

@testable import GrepvineSearch

@Suite("The generated Unicode tables")
struct UnicodeTableTests {
    @Test("classes and case variants agree with the standard library")
    func standardLibrary() throws {
        let capitals = try #require(UnicodeSets.named("Lu"))
        // Later versions of Unicode may add scalars, but hardly change the old ones.
        let old = (0..<0x2_0000 as Range<UInt32>).compactMap(Unicode.Scalar.init).filter {
            $0.properties.age?.major ?? .max <= 6
        }
        let wrong = old.filter { scalar in
            let properties = scalar.properties
            let category = properties.generalCategory
            let isWord =
                properties.isAlphabetic || properties.isJoinControl
                || [
                    .decimalNumber, .connectorPunctuation, .nonspacingMark, .spacingMark,
                    .enclosingMark,
                ]
                .contains(category)
            let lower = properties.lowercaseMapping.unicodeScalars.map(\.value)
            return UnicodeSets.word.contains(scalar.value) != isWord
                || UnicodeSets.digit.contains(scalar.value) != (category == .decimalNumber)
                || capitals.contains(scalar.value) != (category == .uppercaseLetter)
                || lower.count == 1
                    && CaseFolding.least(lower[0]) != CaseFolding.least(scalar.value)
        }
        #expect(old.count > 50_000 && wrong.isEmpty)
    }
}
