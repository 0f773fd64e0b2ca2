import GrepvineDistCore
import GrepvineJSON
import GrepvineTransport
import TestSupport
import Testing

@testable import GrepvineReports

@Suite("Records of a change feed")
struct ChangeJSONLinesEncoderTests {
    private static let version = GrepvineVersion(clock: HybridTimestamp(rawValue: 1), origin: 2)
    private static let member = #""version":"0000000000000001@0000000000000002""#

    private static func set(_ value: [UInt8]?, _ type: GrepvineContentType = .text) -> ChangeEvent {
        .change(
            GrepvineChange(key: "k", version: version, kind: .set, contentType: type, value: value))
    }

    private static func text(_ event: ChangeEvent, _ output: GrepQuery.Output = .lines) -> String {
        String(decoding: ChangeJSONLinesEncoder.records(of: event, output: output), as: UTF8.self)
    }

    @Test("each event has its record")
    func records() {
        let head = #"{"type":"change","key":"k",\#(Self.member),"kind":"set","content_type":"#
        let expired = GrepvineChange(
            key: GrepvineKey([0xff]), version: Self.version, kind: .expire,
            expiry: GrepvineTime(milliseconds: 7))
        let cases: [(ChangeEvent, String)] = [
            (Self.set(nil, .chunkedSortedSet), head + #""zset","expiry":null}"#),
            (Self.set([]), head + #""text","expiry":null,"value":""}"#),
            (
                Self.set(Array("\"\n\u{85}\u{2028}".utf8)),
                head + #""text","expiry":null,"value":"\"\n\u0085\u2028"}"#
            ),
            (Self.set([0xff], .bytes), head + #""bytes","expiry":null,"value_bytes":"/w=="}"#),
            (
                .change(expired),
                #"{"type":"change","key_bytes":"/w==",\#(Self.member),"kind":"expire","#
                    + #""content_type":null,"expiry":7}"#
            ),
            (.flush(Self.version), #"{"type":"flush",\#(Self.member)}"#),
            (
                .gap(FeedGap(reason: .lost, partitions: 3)),
                #"{"type":"gap","reason":"lost","partitions":3}"#
            ),
            (.endOfExisting, #"{"type":"end_of_existing"}"#),
        ]
        for (event, record) in cases { #expect(Self.text(event) == record + "\n") }
    }

    @Test("a hit has grep's records, with the version of its document")
    func hits() {
        let line = GrepHit.Line(number: 2, offset: 5, text: [0x61], isMatch: true, matches: [0..<1])
        let hit = GrepHit(key: "k", version: Self.version, matchingLines: 1, lines: [line])
        let subject = #""key":"k",\#(Self.member)"#
        #expect(
            Self.text(.hit(PackedHit(0, of: [hit])))
                == #"{"type":"match",\#(subject),"line":2,"offset":5,"text":"a","matches":[[0,1]]}"#
                + "\n")
        #expect(
            Self.text(.hit(PackedHit(0, of: [hit])), .keys) == #"{"type":"document",\#(subject)}"#
                + "\n")
    }

    @Test(
        "a large value is written in bounded steps, which split no character", .long,
        arguments: [Array("a\u{2028}é\u{1}".utf8), [0xff, 1]])
    func largeValue(unit: [UInt8]) {
        let value = Array([[UInt8]](repeating: unit, count: 400_000 / unit.count).joined())
        var encoder = ChangeJSONLinesEncoder()
        encoder.startBatch(
            ChangeBatch(
                stream: 1, events: [Self.set(value)], cursor: nil, isCaughtUp: false,
                missingPartitions: 0))
        var bytes: [UInt8] = []
        while encoder.hasMore {
            var buffer = IOBuffer()
            encoder.append(to: &buffer, upTo: 1000)
            #expect(buffer.count < 150_000 && encoder.isWithinRecord == encoder.hasMore)
            bytes += buffer.readable
        }
        let whole = JSONWriter.line { $0.member("value", orBase64: "value_bytes", value) }
        let end = Array(whole.utf8.dropFirst())
        let isEqual = bytes.suffix(end.count).elementsEqual(end)
        #expect(isEqual)
    }
}
