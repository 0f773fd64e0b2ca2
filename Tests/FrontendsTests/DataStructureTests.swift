import GrepvineDataTypes
import GrepvineDistCore
import GrepvineNodeCore
import GrepvineTransport
import TestSupport
import Testing

@testable import GrepvineFrontends

@Suite("Partition set", .long)
struct PartitionSetTests {
    @Test("PartitionSet behaves like Set and lists its elements in ascending order")
    func model() {
        var generator = SeededGenerator(testSeed: 1)
        var set = PartitionSet()
        var model: Set<UInt16> = []
        for _ in 0..<3000 {
            let number = UInt16(generator.next() % 1024)
            let other = (0..<8).map { _ in UInt16(generator.next() % 1024) }
            switch generator.next() % 5 {
            case 0, 1:
                set.insert(Partition(number: number))
                model.insert(number)
            case 2:
                set.remove(Partition(number: number))
                model.remove(number)
            case 3:
                set.formUnion(PartitionSet(other.map { Partition(number: $0) }))
                model.formUnion(other)
            default:
                set.subtract(PartitionSet(other.map { Partition(number: $0) }))
                model.subtract(other)
            }
            #expect(set.elements.map(\.number) == model.sorted())
            #expect(set.count == model.count)
            #expect(set.isEmpty == model.isEmpty)
            #expect(set.contains(Partition(number: number)) == model.contains(number))
        }
    }
}

@Suite("Timer wheel")
struct TimerWheelTests {
    @Test("each timer fires exactly once, never early and at most two ticks late", .long)
    func due() {
        var generator = SeededGenerator(testSeed: 2)
        let start = Instant(nanoseconds: 123_456_789)
        var now = start
        var deadlines = TimerWheel<Int>(startingAt: now)
        var due: [Int: Instant] = [:]
        for number in 0..<4000 {
            let wait = Duration.milliseconds(Int(generator.next() % 30_000))
            due[number] = now + wait
            deadlines.add(number, deadline: now + wait)
            now = now + .milliseconds(Int(generator.next() % 20))
            for item in deadlines.popExpired(until: now) {
                let when = due.removeValue(forKey: item)
                #expect(when != nil && when! <= now)
            }
            #expect(due.values.allSatisfy { now < $0 + .milliseconds(20) })
        }
        // From here on, poll only at `nextDeadline`.
        while let next = deadlines.nextDeadline {
            #expect(next >= now - .milliseconds(10))
            now = max(now, next)
            let items = deadlines.popExpired(until: now)
            #expect(!items.isEmpty)
            for item in items { due[item] = nil }
        }
        #expect(due.isEmpty)
    }

    @Test("equal deadlines fire in insertion order, and distant ones cause an early wakeup")
    func order() {
        var deadlines = TimerWheel<Int>(startingAt: .start)
        for number in 0..<10 { deadlines.add(number, deadline: .start + .milliseconds(50)) }
        deadlines.add(99, deadline: .start + .seconds(1000))
        func taken(until time: Duration) -> [Int] { deadlines.popExpired(until: .start + time) }
        let early = taken(until: .milliseconds(40))
        #expect(early == [])
        let together = taken(until: .milliseconds(60))
        #expect(together == Array(0..<10))
        #expect(deadlines.nextDeadline! <= .start + .seconds(82))
        let far = taken(until: .seconds(5000))
        #expect(far == [99])
        #expect(deadlines.nextDeadline == nil)
        // A long jump in time also fires every timer.
        deadlines.add(1, deadline: .start + .seconds(5001))
        let all = taken(until: .seconds(90_000))
        #expect(all == [1])
    }
}

@Suite("Redis glob matching")
struct RedisGlobTests {
    @Test(
        "glob patterns match as in Redis",
        arguments: [
            ("*", "", true), ("*", "x", true), ("", "", true), ("", "x", false),
            ("h?llo", "hello", true), ("h?llo", "hllo", false), ("h*llo", "heeello", true),
            ("h[ae]llo", "hallo", true), ("h[ae]llo", "hillo", false),
            ("h[^e]llo", "hallo", true), ("h[^e]llo", "hello", false),
            ("h[a-c]llo", "hbllo", true), ("h[c-a]llo", "hbllo", true), ("h[a-c]", "hd", false),
            ("a\\*b", "a*b", true), ("a\\*b", "axb", false), ("[\\]]", "]", true),
            ("*a*b*c*", "xxaxxbxxcxx", true), ("*a*b*c*", "xxaxxcxxbxx", false),
            ("a[", "a", false), ("a[", "ab", false), ("a[b", "ab", true), ("a\\", "a\\", true),
            ("[-z]", "-", true), ("user:*:name", "user:17:name", true),
        ])
    func globs(_ pattern: String, _ text: String, _ matches: Bool) {
        let result = RedisGlob.matches(Array(pattern.utf8)[...], Array(text.utf8)[...])
        #expect(result == matches)
    }

    @Test("* and ? agree with a brute-force matcher")
    func reference() {
        var generator = SeededGenerator(testSeed: 3)
        func word(_ alphabet: String, _ maxLength: Int) -> [UInt8] {
            let letters = Array(alphabet.utf8)
            return (0..<Int(generator.next() % UInt64(maxLength + 1))).map { _ in
                letters[Int(generator.next() % UInt64(letters.count))]
            }
        }
        for _ in 0..<20_000 {
            let pattern = word("ab?*", 7)
            let text = word("ab", 8)
            #expect(
                RedisGlob.matches(pattern[...], text[...]) == Self.matches(pattern[...], text[...]),
                "\(pattern) \(text)")
        }
    }

    @Test("a simplified pattern is short and matches the same texts", arguments: ["[", "**\\*[^"])
    func simplified(_ start: String) {
        let pattern = Array((start + String(repeating: "f-ac-k\\]z", count: 10) + "]**").utf8)
        let short = RedisGlob.simplified(pattern)
        #expect(short.count < 24)
        for byte in UInt8.min...UInt8.max {
            let text: ArraySlice<UInt8> = [byte, UInt8(ascii: "*"), byte]
            #expect(RedisGlob.matches(short[...], text) == RedisGlob.matches(pattern[...], text))
        }
    }

    @Test("a pattern with many stars does not take exponential time")
    func stars() {
        let pattern = Array(String(repeating: "*a", count: 200).utf8) + [UInt8(ascii: "b")]
        let text = Array(repeating: UInt8(ascii: "a"), count: 20_000)
        #expect(!RedisGlob.matches(pattern[...], text[...]))
    }

    @Test(
        "a pattern matches the same texts after many partial matches",
        arguments: [("b*d", true), ("[b-c]?\\d*", true), ("b", false), ("bcd?", false)])
    func partialMatches(_ end: String, _ matches: Bool) {
        let pattern = Array("*\(String(repeating: "a", count: 70))\(end)".utf8)
        let text = Array("\(String(repeating: "a", count: 200))bcd".utf8)
        #expect(RedisGlob.matches(pattern[...], text[...]) == matches)
    }

    @Test("the length of a pattern is limited only from its first star")
    func lengthLimit() {
        let literal = [UInt8](repeating: 97, count: 1024)
        let star = Array("*".utf8)
        #expect(RedisGlob.lengthError(literal + star) == nil)
        #expect(RedisGlob.lengthError(star + literal) != nil)
    }

    /// A simple reference matcher that takes exponential time.
    private static func matches(_ pattern: ArraySlice<UInt8>, _ text: ArraySlice<UInt8>) -> Bool {
        guard let first = pattern.first else { return text.isEmpty }
        let rest = pattern.dropFirst()
        if first == UInt8(ascii: "*") {
            return matches(rest, text) || (!text.isEmpty && matches(pattern, text.dropFirst()))
        }
        guard let byte = text.first else { return false }
        return (first == UInt8(ascii: "?") || first == byte) && matches(rest, text.dropFirst())
    }
}

@Suite("Reply queue")
struct ReplyQueueTests {
    @Test("replies are sent in command order, whatever order the results arrive in")
    func order() {
        var generator = SeededGenerator(testSeed: 4)
        var queue = ReplyQueue()
        /// The parts that have no result yet.
        var open: [UInt64] = []
        /// The part count of each command that is still queued.
        var commands: [Int] = []
        var added: UInt64 = 0
        var removed: UInt64 = 0
        while removed < 5000 {
            if added < 5000, generator.next() % 2 == 0 {
                #expect(queue.nextNumber == added)
                let parts = Int(generator.next() % 4)
                for part in 0..<parts {
                    queue.append(.values, .two, isLast: part == parts - 1)
                    open.append(added + UInt64(part))
                }
                if parts == 0 { queue.append(ready: Array("\(added)".utf8)) }
                commands.append(max(parts, 1))
                added += UInt64(max(parts, 1))
            } else if !open.isEmpty {
                let number = open.remove(
                    at: Int(generator.next() % UInt64(min(open.count, 50))))
                let result = ReplyQueue.PartResult.bytes(Array("\(number)".utf8))
                let isAccepted = queue.receive(result, number)
                let isAcceptedAgain = queue.receive(result, number)
                #expect(isAccepted && !isAcceptedAgain)
            }
            while let count = queue.oldestCompletePartCount() {
                let parts = commands.removeFirst()
                #expect(count == parts)
                for index in 0..<count {
                    guard case .bytes(let bytes) = queue[index].result else {
                        Issue.record("part \(index) has no result")
                        return
                    }
                    #expect(bytes == Array("\(removed + UInt64(index))".utf8))
                }
                queue.remove(count)
                removed += UInt64(count)
            }
            #expect(UInt64(queue.count) == added - removed)
            #expect(!open.contains { $0 < removed })
        }
        while let count = queue.oldestCompletePartCount() { queue.remove(count) }
        let late = [queue.receive(.abandoned, 17), queue.receive(.abandoned, added + 1)]
        #expect(!late.contains(true))
    }

    @Test("the queue is full at its part or byte limit until replies are removed (W6)")
    func capacity() {
        for (parts, size) in [(1024, 0), (8, 1 << 20)] {
            var queue = ReplyQueue()
            for _ in 0..<parts {
                #expect(queue.hasCapacity == true)
                queue.append(.get, .two, size: size)
            }
            #expect(queue.hasCapacity == false)
            // A result that was expected to be large turns out to be empty.
            let isAccepted = queue.receive(.abandoned, size: 0, 0)
            #expect(isAccepted && queue.hasCapacity == (size > 0))
            let count = queue.oldestCompletePartCount()
            #expect(count == 1)
            queue.remove(1)
            #expect(queue.hasCapacity == true)
        }
    }
}
