/// Matches the glob patterns of KEYS and SCAN: `*`, `?`, `[a-z]`, `[^a]`, and a backslash to escape
/// the next byte.
package enum RedisGlob {
    /// Returns whether the pattern matches the entire text. Only the last `*` is backtracked to,
    /// which avoids exponential running time.
    package static func matches(_ pattern: ArraySlice<UInt8>, _ text: ArraySlice<UInt8>) -> Bool {
        var p = pattern.startIndex
        var t = text.startIndex
        var star: (pattern: Int, text: Int)?
        while t < text.endIndex {
            if p < pattern.endIndex, pattern[p] == UInt8(ascii: "*") {
                if p + 1 == pattern.endIndex { return true }
                star = (p + 1, t)
                p += 1
            } else if p < pattern.endIndex, let next = matchToken(pattern, p, text[t]) {
                p = next
                t += 1
            } else if let last = star {
                p = last.pattern
                t = last.text + 1
                star = (last.pattern, t)
            } else {
                return false
            }
        }
        while p < pattern.endIndex, pattern[p] == UInt8(ascii: "*") { p += 1 }
        return p == pattern.endIndex
    }

    /// Returns the bytes with which every text that matches the pattern begins.
    package static func literalPrefix(of pattern: [UInt8]) -> [UInt8] {
        var (rest, prefix) = (pattern[...], [UInt8]())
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
        case UInt8(ascii: "["): return matchClass(pattern, p + 1, byte)
        case UInt8(ascii: "\\") where p + 1 < pattern.endIndex:
            return pattern[p + 1] == byte ? p + 2 : nil
        default: return pattern[p] == byte ? p + 1 : nil
        }
    }

    private static func matchClass(_ pattern: ArraySlice<UInt8>, _ start: Int, _ byte: UInt8)
        -> Int?
    {
        var p = start
        let negated = p < pattern.endIndex && pattern[p] == UInt8(ascii: "^")
        if negated { p += 1 }
        var found = false
        while p < pattern.endIndex, pattern[p] != UInt8(ascii: "]") {
            if pattern[p] == UInt8(ascii: "\\"), p + 1 < pattern.endIndex { p += 1 }
            let low = pattern[p]
            var high = low
            if p + 2 < pattern.endIndex, pattern[p + 1] == UInt8(ascii: "-") {
                high = pattern[p + 2]
                p += 2
            }
            if (min(low, high)...max(low, high)).contains(byte) { found = true }
            p += 1
        }
        return found != negated ? min(p + 1, pattern.endIndex) : nil
    }
}
