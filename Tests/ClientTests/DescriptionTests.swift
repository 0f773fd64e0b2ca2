import Foundation
import GrepvineTransport
import Testing

@testable import Grepvine

@Suite("Descriptions")
struct DescriptionTests {
    @Test("public values print without type names or raw numbers")
    func values() {
        let version = FakeCluster.version
        var entry = FakeCluster.entry("secret")
        entry.expiry = GrepvineTime(milliseconds: 1500)
        let lines = [
            GrepHit.Line(number: 1, offset: 0, text: [0x61], isMatch: false),
            GrepHit.Line(number: 2, offset: 2, text: [0x62, 0xff], isMatch: true),
        ]
        var summary = GrepSummary()
        summary.missing = [Partition(of: "k")]
        summary.reasons = [.deadline]
        let cases: [(Any, String)] = [
            ([GrepvineContentType.json, .chunkedHash], "[json, hash]"),
            (GrepvineError.Code.timedOut, "timed-out"),
            (GrepvineTime(milliseconds: .max), "9223372036854775807 ms"),
            (
                GrepvineEntry("secret", entry),
                "text, version \(version), expires 1970-01-01T00:00:01.500Z"
            ),
            (FakeCluster.receipt, "version \(version), acknowledged by 1 of 1"),
            (GrepvineReply.array([.string([97]), .integer(3), .null]), #"["a", 3, nil]"#),
            (GrepQuery("a|b", keyPrefix: "logs/"), #"grep "a|b" in "logs/""#),
            (
                GrepHit(key: "k", version: version, matchingLines: 1, lines: lines),
                "k-1-a\nk:2:b\u{fffd}"
            ),
            (summary, "incomplete: 1 of 1024 partitions were not searched completely (deadline)"),
        ]
        for (value, text) in cases { #expect("\(value)" == text) }
    }

    @Test("a failure has the same text in every form")
    func failure() {
        let error: any Error = GrepvineError.notApplied(.unavailable, "1 of 3 owners is up")
        let texts = ["\(error)", String(reflecting: error), error.localizedDescription]
        #expect(Set(texts) == ["unavailable: 1 of 3 owners is up"])
    }

    @Test("no description or dump contains a secret")
    func secrets() throws {
        var configuration = GrepvineClientConfiguration(seeds: [FakeCluster.deadAddress()])
        configuration.credentials = .password(user: "ann", password: "{{{{")
        let client = GrepvineClient(configuration)
        let key = try #require(GrepvineSecretKey(text: String(repeating: "7b", count: 32)))
        let values: [Any] = [
            configuration, client, client.strings.with(session: GrepvineSession()),
            client.keyspace("n:", of: Int.self),
            client.strings.grep(GrepQuery("x")), client.strings.ids(), key,
        ]
        for value in values {
            var text = "\(value) \(String(reflecting: value))"
            dump(value, to: &text)
            // A dump shows each byte of a secret, here 123, on a line of its own.
            #expect(!text.contains("{{{{") && !text.contains("- 123\n"), "\(type(of: value))")
        }
        #expect("\(configuration)".hasSuffix("password of ann"))
    }
}
