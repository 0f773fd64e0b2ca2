import Testing

@testable import GrepvineDataTypes

@Suite("Decimal integers")
struct DecimalIntegerTests {
    @Test("the canonical form round-trips", arguments: [0, 7, -1, 10, -100, .max, .min] as [Int64])
    func roundTrip(_ number: Int64) {
        #expect(number.decimal == Array(String(number).utf8))
        #expect(Int64(decimal: number.decimal) == number)
    }

    @Test(
        "any other form is rejected",
        arguments: [
            "", "-", "-0", "00", "01", "-01", "+1", " 1", "1 ", "1.0", "1:", "/", "--1",
            "9223372036854775808", "-9223372036854775809", "9999999999999999999",
            "18446744073709551617",
        ])
    func rejected(_ text: String) { #expect(Int64(decimal: Array(text.utf8)) == nil) }
}
