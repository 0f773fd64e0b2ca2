import Foundation
import Grepvine
import TestSupport
import Testing

@Suite("Dates in JSON values")
struct DateTests {
    private let configuration = GrepvineClientConfiguration(seeds: [])

    private func encode(_ seconds: Double) throws -> String {
        let date = Date(timeIntervalSinceReferenceDate: seconds)
        let json = try configuration.jsonEncoder().encode(date)
        return try JSONDecoder().decode(String.self, from: json)
    }

    private func decode(_ text: String) throws -> Double {
        try configuration.jsonDecoder().decode(Date.self, from: Data("\"\(text)\"".utf8))
            .timeIntervalSinceReferenceDate
    }

    @Test(
        "a date is written in ISO 8601",
        arguments: [
            (820_060_430.75, "2026-12-27T10:33:50.75Z"), (0, "2001-01-01T00:00:00Z"),
            (-0.25, "2000-12-31T23:59:59.75Z"), (1.5e-7, "2001-01-01T00:00:00.00000015Z"),
        ] as [(Double, String)])
    func format(seconds: Double, text: String) throws { #expect(try encode(seconds) == text) }

    @Test("a decoded date equals the original")
    func roundTrip() throws {
        var random = SeededGenerator(testSeed: 1)
        var samples = [Date.distantPast, .distantFuture].map(\.timeIntervalSinceReferenceDate)
        for limit in [1e-20, 1, 1e3, 1e9, 6e10] {
            samples += (0..<200).map { _ in Double.random(in: -limit...limit, using: &random) }
        }
        #expect(try samples.filter { try decode(encode($0)) != $0 } == [])
    }

    @Test(
        "the dates of other languages are read",
        arguments: ["2001-01-01T02:00:01.500000+02:00", "2001-01-01T00:00:01.500Z"])
    func otherForms(text: String) throws { #expect(try decode(text) == 1.5) }

    @Test("a date that has no such form is an error", arguments: [Double.nan, .infinity, -1e18])
    func outOfRange(seconds: Double) { #expect(throws: EncodingError.self) { try encode(seconds) } }
}
