/// Matches the glob patterns of KEYS and SCAN: `*`, `?`, `[a-z]`, `[^a]`, and a backslash to escape
/// the next byte.
package enum RedisGlob {
    /// Returns whether the pattern matches the entire text. Only the last `*` is backtracked to,
    /// which avoids exponential running time.
    package static func matches(_ pattern: ArraySlice<UInt8>, _ text: ArraySlice<UInt8>) -> Bool {
        var p = pattern.startIndex
        var t = text.startIndex
        var star: (pattern: Int, text: Int)?
        var retries = 0
        while t < text.endIndex {
            if p < pattern.endIndex, pattern[p] == UInt8(ascii: "*") {
                if p + 1 == pattern.endIndex { return true }
                p += 1
                t = nextCandidate(for: pattern[p], in: text, from: t)
                star = (p, t)
            } else if p < pattern.endIndex, let next = matchToken(pattern, p, text[t]) {
                p = next
                t += 1
            } else if let last = star {
                let isClass = p < pattern.endIndex && pattern[p] == UInt8(ascii: "[")
                retries += p - last.pattern + (isClass ? 64 : 0)
                guard retries < text.count + 4096 else {
                    return matchesInOnePass(pattern[(last.pattern - 1)...], text[last.text...])
                }
                p = last.pattern
                t = nextCandidate(for: pattern[p], in: text, from: last.text + 1)
                star = (last.pattern, t)
            } else {
                return false
            }
        }
        while p < pattern.endIndex, pattern[p] == UInt8(ascii: "*") { p += 1 }
        return p == pattern.endIndex
    }

    /// Skips the text that a star must cover, because the token after it is another literal byte.
    @inline(__always)
    private static func nextCandidate(for token: UInt8, in text: ArraySlice<UInt8>, from start: Int)
        -> Int
    {
        switch Unicode.Scalar(token) {
        case "*", "?", "[", "\\": start
        default: (start..<text.endIndex).first { text[$0] == token } ?? text.endIndex
        }
    }

    /// Matches without backtracking, 64 tokens at a time (the Shift-And algorithm). Bit `n` of the
    /// state is set if the text so far matches the first `n` tokens other than stars.
    private static func matchesInOnePass(_ pattern: ArraySlice<UInt8>, _ text: ArraySlice<UInt8>)
        -> Bool
    {
        let zeros = [UInt64](repeating: 0, count: min(pattern.count, text.count) / 64 + 1)
        var state = zeros
        var stars = zeros
        var tokens = [Int]()
        var p = pattern.startIndex
        func setBit(_ bit: Int, _ words: inout [UInt64]) { words[bit / 64] |= 1 << (bit % 64) }
        while p < pattern.endIndex {
            if pattern[p] == UInt8(ascii: "*") {
                setBit(tokens.count, &stars)
            } else {
                tokens.append(p)
            }
            guard tokens.count <= text.count else { return false }
            switch pattern[p] {
            case UInt8(ascii: "["): p = parseClass(pattern, p + 1) { _ in }.end
            case UInt8(ascii: "\\"): p += 2
            default: p += 1
            }
        }
        var masks = [[UInt64]](repeating: [], count: 256)
        state[0] = 1
        for byte in text {
            if masks[Int(byte)].isEmpty {
                masks[Int(byte)] = zeros
                for bit in tokens.indices where matchToken(pattern, tokens[bit], byte) != nil {
                    setBit(bit, &masks[Int(byte)])
                }
            }
            var carry: UInt64 = 0
            for (word, mask) in masks[Int(byte)].enumerated() {
                let matched: UInt64 = state[word] & mask
                let kept: UInt64 = state[word] & stars[word]
                state[word] = (matched << 1) | carry | kept
                carry = matched >> 63
            }
        }
        let accepted: UInt64 = state[tokens.count / 64] >> (tokens.count % 64)
        return accepted & 1 == 1
    }

    /// Returns the error for a simplified pattern that is too slow to match against many names.
    package static func lengthError(_ pattern: [UInt8]) -> String? {
        let length = pattern.drop { $0 != UInt8(ascii: "*") }.count
        let limit = 1024
        guard length > limit else { return nil }
        return "ERR pattern has \(length) bytes from its first *, the limit is \(limit)"
    }

    /// Returns an equivalent pattern without repeated stars, whose long classes have at most 128
    /// ranges. Use it to match a client's pattern against many texts.
    package static func simplified(_ pattern: [UInt8]) -> [UInt8] {
        var rest = pattern[...]
        var result = [UInt8]()
        while let byte = rest.popFirst() {
            result.append(byte)
            if byte == UInt8(ascii: "*") { rest = rest.drop { $0 == byte } }
            if byte == UInt8(ascii: "\\"), let next = rest.popFirst() { result.append(next) }
            guard byte == UInt8(ascii: "[") else { continue }
            let end = parseClass(rest, rest.startIndex) { _ in }.end
            result += end - rest.startIndex > 64 ? mergedClass(rest)[...] : rest[..<end]
            rest = rest[end...]
        }
        return result
    }

    /// Rewrites the class whose contents begin the pattern with disjoint ranges.
    private static func mergedClass(_ pattern: ArraySlice<UInt8>) -> [UInt8] {
        var highs = [Int](repeating: -1, count: 256)
        let (_, negated) = parseClass(pattern, pattern.startIndex) {
            highs[Int($0.lowerBound)] = max(highs[Int($0.lowerBound)], Int($0.upperBound))
        }
        var text: [UInt8] = negated ? [UInt8(ascii: "^")] : []
        var covered = -2
        for (low, high) in highs.enumerated() where high > max(covered, -1) {
            if low > covered + 1 { text += [UInt8(ascii: "\\"), UInt8(low), UInt8(ascii: "-"), 0] }
            text[text.count - 1] = UInt8(high)
            covered = high
        }
        return text + [UInt8(ascii: "]")]
    }

    /// Returns the bytes with which every text that matches the pattern begins.
    package static func literalPrefix(of pattern: [UInt8]) -> [UInt8] {
        var rest = pattern[...]
        var prefix = [UInt8]()
        while let byte = rest.popFirst(), !"*?[".utf8.contains(byte) {
            prefix.append(byte == UInt8(ascii: "\\") ? rest.popFirst() ?? byte : byte)
        }
        return prefix
    }

    /// Returns the index after the pattern token at `p` if that token matches `byte`, otherwise
    /// nil.
    private static func matchToken(_ pattern: ArraySlice<UInt8>, _ p: Int, _ byte: UInt8) -> Int? {
        switch pattern[p] {
        case UInt8(ascii: "?"): return p + 1
        case UInt8(ascii: "["):
            var found = false
            let (end, negated) = parseClass(pattern, p + 1) {
                if $0.contains(byte) { found = true }
            }
            return found != negated ? end : nil
        case UInt8(ascii: "\\") where p + 1 < pattern.endIndex:
            return pattern[p + 1] == byte ? p + 2 : nil
        default: return pattern[p] == byte ? p + 1 : nil
        }
    }

    /// Visits the ranges of the class whose contents begin at `start`.
    private static func parseClass(
        _ pattern: ArraySlice<UInt8>, _ start: Int, visit: (ClosedRange<UInt8>) -> Void
    ) -> (end: Int, negated: Bool) {
        var p = start
        let negated = p < pattern.endIndex && pattern[p] == UInt8(ascii: "^")
        if negated { p += 1 }
        while p < pattern.endIndex, pattern[p] != UInt8(ascii: "]") {
            if pattern[p] == UInt8(ascii: "\\"), p + 1 < pattern.endIndex { p += 1 }
            let low = pattern[p]
            var high = low
            if p + 2 < pattern.endIndex, pattern[p + 1] == UInt8(ascii: "-") {
                high = pattern[p + 2]
                p += 2
            }
            visit(min(low, high)...max(low, high))
            p += 1
        }
        return (min(p + 1, pattern.endIndex), negated)
    }
}
