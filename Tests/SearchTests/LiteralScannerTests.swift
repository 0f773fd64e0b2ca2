import GrepvineDistCore
import Testing

@testable import GrepvineSearch

/// Tests the SIMD scans at the boundaries of their blocks, and their adaptation to a sample.
struct LiteralScannerTests {
    private static func sample(_ values: some Sequence<String>) -> ByteSample {
        var sample = ByteSample()
        for value in values { Array(value.utf8).withUnsafeBytes { sample.add($0) } }
        return sample
    }

    private static let orders = (0..<100).map {
        #"{"id":\#($0),"QUEUE":"\#($0 % 50 == 7 ? "late" : "paid")","sum":\#($0 * 37 % 1000)}"#
    }

    @Test("a scan finds the same offset as a comparison at every offset", arguments: 0..<4)
    func agreesWithComparison(seed: UInt64) {
        var random = SeededGenerator(seed: seed)
        func number(_ range: ClosedRange<Int>) -> Int { Int.random(in: range, using: &random) }
        func letters(_ count: Int) -> [UInt8] {
            (0..<count).map { _ in [97, 98, 65][number(0...2)] }
        }
        var found = 0
        for round in 0..<600 {
            let literals = (0...max(0, number(-3...3))).map { _ in
                let bytes = letters(number(1...(round % 2 == 0 ? 7 : 40)))
                return Literal(
                    bytes: bytes, masks: bytes.map { $0 == 97 && round % 3 == 0 ? 32 : 0 })
            }
            var text = round % 4 < 2 ? letters(number(0...200)) : Array(repeating: 46, count: 700)
            for literal in literals {
                var copy = literal.bytes
                if number(0...2) == 0 { copy[number(0...copy.count - 1)] = 99 }
                text.insert(contentsOf: copy, at: min(text.count, number(0...text.count + 20)))
            }
            text.withUnsafeBytes { bytes in
                var sample = ByteSample()
                if round % 5 == 0 { sample.add(bytes) }
                let scanner = LiteralScanner(literals, for: sample)
                for _ in 0..<4 {
                    let end = min(text.count, number(0...2 * text.count))
                    let start = max(0, number(-end...end))
                    let expected = (start..<end).first { offset in
                        literals.contains { literal in
                            offset + literal.bytes.count <= end
                                && literal.bytes.indices.allSatisfy {
                                    text[offset + $0] | literal.masks[$0] == literal.bytes[$0]
                                }
                        }
                    }
                    #expect(scanner.first(in: bytes, from: start, to: end) == expected, "\(round)")
                    #expect(
                        bytes.first(of: 99, from: start, to: end)
                            == text[start..<end].firstIndex(of: 99) ?? end)
                    found += expected == nil ? 0 : 1
                }
            }
        }
        #expect((600..<2000).contains(found))
    }

    @Test("a scan probes the bytes that are rare in the sample")
    func probes() {
        let sets = Literal(Array(#""QUEUE":"late""#.utf8)).byteSets
        #expect(ByteSample().probeOffsets(of: sets).first == 1)
        #expect(Self.sample(Self.orders).probeOffsets(of: sets).first.map { $0 > 8 } == true)
    }

    @Test("a matcher scans for the literal that is rare in the sample")
    func literalChoice() throws {
        var finder = try LineFinder(GrepQuery(#""QUEUE":.*late"#))
        func literal() -> String? {
            guard case .prefiltered(.literals(let scanner)) = finder.strategy else { return nil }
            return String(decoding: scanner.literals[0].bytes, as: UTF8.self)
        }
        #expect(literal() == #""QUEUE":"#)
        finder.adapt(to: Self.sample(Self.orders))
        #expect(literal() == "late")
    }

    @Test(
        "a sample does not change which lines match",
        arguments: [
            #""QUEUE":"late""#, #""QUEUE":.*late"#, #""sum":9[0-9]{2}\}"#, #""id":[0-9]7,"#,
            #"(?i)queue":"(late|none)"#, #""id":\d+,"QUEUE":"\w+","sum":[0-9]{2}\}$"#,
        ])
    func sameLines(_ pattern: String) throws {
        let query = GrepQuery(pattern)
        let text = Array(Self.orders.joined(separator: "\n").utf8)
        var simulation = BitParallelNFA(try GlushkovNFA(try PatternParser.syntax(of: query)))
        let expected = simulation.lines(of: text)
        #expect(!expected.isEmpty)
        var matcher = try LineMatcher(query)
        for values in [Self.orders, [], ["x"], Array(repeating: "late 97 none", count: 900)] {
            matcher.adapt(to: Self.sample(values))
            #expect(matcher.found(in: text).map(\.number) == expected)
            for (index, order) in Self.orders.enumerated() {
                let document = Array(order.utf8)
                let isMatch = matcher.hasMatch(in: document.span.bytes)
                #expect(isMatch == expected.contains(index + 1))
            }
        }
    }
}
