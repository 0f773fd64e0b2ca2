import CVectors
import GrepvineDocuments

/// A run of base64 that decodes to a compressed stream, a serialized value or something like text.
///
/// Both alphabets are accepted, with or without padding. A run continues across the JSON escapes of
/// its own characters, and across the line breaks of MIME.
struct Base64Run {
    private let start: Int

    /// The number of consecutive characters that a whole value needs, and a run within a line.
    static let minWholeLength = 16
    static let minInlineLength = 24
    /// The number of decoded bytes by which a run is judged, and one that would follow a prefix.
    private static let sampleSize = 1024
    private static let shiftedSampleSize = 96
    private static let invalid: UInt8 = 64

    private static let digits: [UInt8] = {
        var digits = [UInt8](repeating: invalid, count: 256)
        let alphabet = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/"
        for (digit, byte) in alphabet.utf8.enumerated() { digits[Int(byte)] = UInt8(digit) }
        digits[Int(UInt8(ascii: "-"))] = 62
        digits[Int(UInt8(ascii: "_"))] = 63
        return digits
    }()

    /// Returns the run at the start of a value, which may be the whole value.
    static func leading(_ bytes: UnsafeRawBufferPointer, hasStream: (Base64Run) -> Bool)
        -> Base64Run?
    {
        guard bytes.count >= minWholeLength,
            unsafe grepvine_lanes_of_base64(bytes.address(0)) == 0xffff,
            unsafe candidate(
                in: bytes.part(0..<min(bytes.count, sampleSize)), from: 0, minWholeLength) != nil
        else { return nil }
        return unsafe aligned(near: 0, in: bytes, hasStream)
    }

    /// Returns the first run that starts at or after `offset`.
    static func first(
        in bytes: UnsafeRawBufferPointer, from offset: Int, hasStream: (Base64Run) -> Bool
    ) -> Base64Run? {
        var offset = offset
        while let range = unsafe candidate(in: bytes, from: offset, minInlineLength) {
            let start = unsafe start(before: range.lowerBound, from: offset, in: bytes)
            offset = range.upperBound
            let mayContinue =
                unsafe offset < bytes.count && (bytes[offset] == 0x5c || bytes[offset] <= 13)
            if start == range.lowerBound, !mayContinue, unsafe isIdentifier(bytes.part(range)) {
                continue
            }
            if let run = unsafe aligned(near: start, in: bytes, hasStream) { return run }
            // The rest of a run with escapes or line breaks has been judged with its start.
            if mayContinue {
                let run = Base64Run(start: start)
                offset = unsafe max(offset, run.read(bytes) { _ in true })
            }
        }
        return nil
    }

    /// Returns whether `test` accepts the content of every possible run, in all four alignments.
    ///
    /// The bytes are serialized, so those before a string may look like base64 or an escape. A run
    /// that may have several lines gives false, because the length of its first line is unknown.
    static func allReadings(
        of bytes: UnsafeRawBufferPointer, satisfy test: (UnsafeRawBufferPointer) -> Bool
    ) -> Bool {
        var offset = 0
        while let range = unsafe candidate(in: bytes, from: offset, minInlineLength) {
            let first = unsafe min(
                range.lowerBound, start(before: range.lowerBound, from: offset, in: bytes))
            offset = range.upperBound
            if range.count >= 60, offset < bytes.count,
                unsafe [10, 13, 0x5c].contains(bytes[offset])
            {
                return false
            }
            for start in first..<first + 4 {
                let (content, run) = unsafe Base64Run(start: start).decode(in: bytes)
                guard unsafe content.withUnsafeBytes(test) else { return false }
                offset = max(offset, run.upperBound)
            }
        }
        return true
    }

    /// Returns the next `minLength` or more consecutive characters that have letters of both cases,
    /// which rules out hexadecimal numbers and most paths. `minLength` must be at least 16.
    static func candidate(in bytes: UnsafeRawBufferPointer, from offset: Int, _ minLength: Int)
        -> Range<Int>?
    {
        guard bytes.count - offset >= minLength else { return nil }
        var start = offset
        var index = offset
        let size = bytes.count
        while index <= size {
            defer { index &+= 16 }
            // The final block overlaps the one before it.
            let block = min(index, size &- 16)
            let members = unsafe UInt32(grepvine_lanes_of_base64(bytes.address(block)))
            let others = ~(members &>> (index &- block)) & 0xffff
            guard others != 0 else { continue }
            let end = index &+ others.trailingZeroBitCount
            if end &- start >= minLength, unsafe count("A", "Z", bytes.part(start..<end)) > 0,
                unsafe count("a", "z", bytes.part(start..<end)) > 0
            {
                return start..<end
            }
            start = index &+ 32 &- others.leadingZeroBitCount
        }
        return nil
    }

    /// Returns whether a whole run is a name such as `ResourceNotFoundException`: it is short, has
    /// few capitals, and decodes neither to text nor to a zlib header.
    private static func isIdentifier(_ run: UnsafeRawBufferPointer) -> Bool {
        guard run.count < 96, unsafe count("A", "Z", run) * 4 < run.count,
            unsafe run[0] != UInt8(ascii: "e") || run[1] >= UInt8(ascii: "a")
        else { return false }
        return (0..<4).allSatisfy { shift in
            // Text has no control characters, and each byte from 0x80 to 0xbf follows a high one.
            var last = UInt8(0)
            var length = 0
            _ = unsafe Base64Run(start: shift).read(run) { byte in
                let continues = UTF8.isContinuation(byte)
                guard byte < 0x80 ? byte.isPrintable : !continues || last >= 0x80,
                    last < 0xc0 || continues
                else { return false }
                last = byte
                length += 1
                return length < 12
            }
            return length < 12
        }
    }

    /// Counts the characters from `low` to `high` in a run of at least 16.
    @inline(never)
    private static func count(
        _ low: Unicode.Scalar, _ high: Unicode.Scalar, _ run: UnsafeRawBufferPointer
    ) -> Int {
        var count = 0
        for index in stride(from: 0, to: run.count, by: 16) {
            let block = min(index, run.count - 16)
            let lanes = unsafe grepvine_lanes_between(
                run.address(block), UInt8(ascii: low), UInt8(ascii: high))
            count += (lanes &>> (index - block)).nonzeroBitCount
        }
        return count
    }

    /// Extends a run backwards over escaped characters, and excludes the end of any other escape.
    /// The letter of `\b` or `\f` stays: base64 of text can start with it, after the length 0x5c.
    private static func start(before index: Int, from lowest: Int, in bytes: UnsafeRawBufferPointer)
        -> Int
    {
        var start = index
        while start > lowest {
            if let escape = unsafe escape(in: bytes, at: start - 1),
                escape.scalar != 8, escape.scalar != 12
            {
                guard digits[Int(min(escape.scalar, 255))] != invalid else { return escape.end }
            } else if unsafe digits[Int(bytes[start - 1])] == invalid {
                break
            }
            start -= 1
        }
        return start
    }

    /// Returns the escape sequence at `index`, which may have been escaped a second time.
    private static func escape(in bytes: UnsafeRawBufferPointer, at index: Int) -> JSONEscapes
        .Escape?
    {
        let backslashes = unsafe bytes[index...].prefix(3).prefix { $0 == 0x5c }.count
        return backslashes == 0
            ? nil : unsafe JSONEscapes.escape(in: bytes, at: index + backslashes - 1)
    }

    /// Returns the most plausible of the four runs from `start` on. A prefix, such as a
    /// serialiser's length byte, may look like base64 too.
    ///
    /// - Parameter hasStream: Decides about a run that shows a possible header.
    private static func aligned(
        near start: Int, in bytes: UnsafeRawBufferPointer, _ hasStream: (Base64Run) -> Bool
    ) -> Base64Run? {
        var best: (run: Base64Run?, score: Int) = (nil, 0)
        for shift in 0..<4 where best.score < .max {
            let run = Base64Run(start: start + shift)
            let score = unsafe run.score(
                in: bytes, shift == 0 ? sampleSize : shiftedSampleSize, hasStream)
            if score - best.score >= minTextScore { best = (run, score) }
        }
        return best.run
    }

    private func score(
        in bytes: UnsafeRawBufferPointer, _ size: Int, _ hasStream: (Base64Run) -> Bool
    ) -> Int {
        unsafe withUnsafeTemporaryAllocation(byteCount: Self.sampleSize, alignment: 1) { buffer in
            var count = 0
            _ = unsafe read(bytes) {
                unsafe buffer[count] = $0
                count += 1
                return count < size
            }
            let sample = unsafe UnsafeRawBufferPointer(rebasing: buffer[..<count])
            guard count >= 12 else { return 0 }
            // A short run has no room for a library's header before its stream.
            let hasHeader =
                unsafe count < 48
                ? StreamHeader.first(in: sample, 0..<1) != nil : StreamHeader.exists(in: sample)
            if hasHeader, hasStream(self) { return .max }
            if size == Self.sampleSize, let text = unsafe MarkedText(sample), text.isValid {
                return .max
            }
            let score = unsafe sample.textScore
            guard score < minTextScore, size == Self.sampleSize, count < size else { return score }
            // A small object has too little text. With a limit of 0, it is only parsed.
            return unsafe Serializer.transcode(sample, limit: 0) == .unrecognized ? score : .max
        }
    }

    /// Returns the decoded bytes and the range of the run, which includes its padding.
    func decode(in bytes: UnsafeRawBufferPointer) -> (content: [UInt8], range: Range<Int>) {
        var content: [UInt8] = []
        content.reserveCapacity(64)
        var end = unsafe read(bytes) {
            content.append($0)
            return true
        }
        while end < bytes.count, unsafe bytes[end] == UInt8(ascii: "=") { end += 1 }
        return (content, start..<end)
    }

    /// Passes the decoded bytes to `emit` while it returns true, and returns the offset reached.
    @inline(__always)
    private func read(_ bytes: UnsafeRawBufferPointer, emit: (UInt8) -> Bool) -> Int {
        let digits = Self.digits
        var index = start
        var column = 0
        var bits = 0
        var bitCount = 0
        while index < bytes.count {
            var scalar = unsafe UInt32(bytes[index])
            var next = index + 1
            if scalar == 0x5c, let escape = unsafe Self.escape(in: bytes, at: index) {
                (scalar, next) = escape
            }
            let digit = digits[Int(min(scalar, 255))]
            if digit != Self.invalid {
                bits = bits &<< 6 | Int(digit)
                bitCount += 6
                column += 1
                if bitCount >= 8 {
                    bitCount -= 8
                    guard emit(UInt8(truncatingIfNeeded: bits &>> bitCount)) else { break }
                }
            } else {
                guard scalar == 10 || scalar == 13, column == 60 || column == 64 || column == 76
                else { break }
                if scalar == 10 { column = 0 }
            }
            index = next
        }
        return index
    }
}
