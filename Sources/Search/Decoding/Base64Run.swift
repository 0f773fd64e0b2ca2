/// A run of base64 that decodes to a compressed stream or to something like text.
///
/// Both alphabets are accepted, with or without padding. A run continues across the JSON escapes of
/// its own characters, and across the line breaks of MIME.
struct Base64Run {
    private let start: Int
    /// Whether a line feed may be part of the run.
    private let spansLines: Bool

    /// The number of consecutive characters that a whole value needs, and a run within a line.
    static let (minWholeLength, minInlineLength) = (16, 24)
    /// The number of decoded bytes by which a run is judged.
    private static let sampleSize = 1024
    private static let invalid: UInt8 = 64

    private static let digits: [UInt8] = {
        var digits = [UInt8](repeating: invalid, count: 256)
        let alphabet = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/"
        for (digit, byte) in alphabet.utf8.enumerated() { digits[Int(byte)] = UInt8(digit) }
        (digits[Int(UInt8(ascii: "-"))], digits[Int(UInt8(ascii: "_"))]) = (62, 63)
        return digits
    }()

    /// Returns the run at the start of a value, which may be the whole value.
    static func leading(_ bytes: UnsafeRawBufferPointer, hasStream: (Base64Run) -> Bool)
        -> Base64Run?
    {
        guard bytes.count >= minWholeLength, unsafe members(bytes, 0) == 0xffff,
            unsafe candidate(
                in: bytes.part(0..<min(bytes.count, sampleSize)), from: 0, minWholeLength) != nil
        else { return nil }
        let run = Base64Run(start: 0, spansLines: true)
        return unsafe run.isPlausible(in: bytes, hasStream) ? run : nil
    }

    /// Returns the first run within a line that starts at or after `offset`.
    static func first(
        in bytes: UnsafeRawBufferPointer, from offset: Int, hasStream: (Base64Run) -> Bool
    ) -> Base64Run? {
        var offset = offset
        while let range = unsafe candidate(in: bytes, from: offset, minInlineLength) {
            let start = unsafe start(before: range.lowerBound, from: offset, in: bytes)
            // A prefix, such as a serialiser's length byte, may look like base64 too.
            for shift in 0..<4 {
                let run = Base64Run(start: start + shift, spansLines: false)
                if unsafe run.isPlausible(in: bytes, hasStream) { return run }
            }
            offset = range.upperBound
            // The rest of a run with escapes has been judged with its start.
            if offset < bytes.count, unsafe bytes[offset] == UInt8(ascii: "\\") {
                let run = Base64Run(start: start, spansLines: false)
                offset = unsafe max(offset, run.read(bytes) { _ in true })
            }
        }
        return nil
    }

    /// Returns the next `minLength` or more consecutive characters that have letters of both cases,
    /// which rules out hexadecimal numbers and most paths. `minLength` must be at least 16.
    static func candidate(in bytes: UnsafeRawBufferPointer, from offset: Int, _ minLength: Int)
        -> Range<Int>?
    {
        guard bytes.count - offset >= minLength else { return nil }
        var start = offset
        for index in stride(from: offset, through: bytes.count, by: 16) {
            // The final block overlaps the one before it.
            let block = min(index, bytes.count - 16)
            let others = unsafe ~UInt16(
                truncatingIfNeeded: members(bytes, block) &>> (index - block))
            guard others != 0 else { continue }
            let end = index + others.trailingZeroBitCount
            if end - start >= minLength, unsafe hasBothCases(bytes, start..<end) {
                return start..<end
            }
            start = index + 16 - others.leadingZeroBitCount
        }
        return nil
    }

    @inline(__always)
    private static func members(_ bytes: UnsafeRawBufferPointer, _ index: Int) -> UInt32 {
        let vector = unsafe bytes.vector(at: index)
        let letters = ((vector | 0x20) &- 0x61) .< 26
        let slashOrDigits = (vector &- 0x2f) .< 11
        let signs = (vector .== 0x2b) .| (vector .== 0x2d) .| (vector .== 0x5f)
        return (letters .| slashOrDigits .| signs).bits
    }

    private static func hasBothCases(_ bytes: UnsafeRawBufferPointer, _ range: Range<Int>) -> Bool {
        func has(_ firstLetter: UInt8) -> Bool {
            stride(from: range.lowerBound, to: range.upperBound, by: 16).contains {
                unsafe !((bytes.vector(at: min($0, range.upperBound - 16)) &- firstLetter) .< 26)
                    .isEmpty
            }
        }
        return has(UInt8(ascii: "A")) && has(UInt8(ascii: "a"))
    }

    /// Extends a run backwards over escaped characters, and excludes the end of any other escape.
    private static func start(before index: Int, from lowest: Int, in bytes: UnsafeRawBufferPointer)
        -> Int
    {
        var start = index
        while start > lowest {
            if let escape = unsafe JSONEscapes.escape(in: bytes, at: start - 1) {
                guard digits[Int(min(escape.scalar, 255))] != invalid else { return escape.end }
            } else if unsafe digits[Int(bytes[start - 1])] == invalid {
                break
            }
            start -= 1
        }
        return start
    }

    /// - Parameter hasStream: Decides about a run that shows no text, but a possible header.
    private func isPlausible(in bytes: UnsafeRawBufferPointer, _ hasStream: (Base64Run) -> Bool)
        -> Bool
    {
        unsafe withUnsafeTemporaryAllocation(byteCount: Self.sampleSize, alignment: 1) { buffer in
            var count = 0
            _ = unsafe read(bytes) {
                unsafe buffer[count] = $0
                count += 1
                return count < Self.sampleSize
            }
            let sample = unsafe UnsafeRawBufferPointer(rebasing: buffer[..<count])
            return unsafe count >= 12
                && (sample.containsText || StreamHeader.exists(in: sample) && hasStream(self))
        }
    }

    /// Returns the decoded bytes and the range of the run, which includes its padding.
    func decode(in bytes: UnsafeRawBufferPointer) -> (content: [UInt8], range: Range<Int>) {
        var content: [UInt8] = []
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
        var (index, column, bits, bitCount) = (start, 0, 0, 0)
        while index < bytes.count {
            var (scalar, next) = unsafe (UInt32(bytes[index]), index + 1)
            if scalar == 0x5c, let escape = unsafe JSONEscapes.escape(in: bytes, at: index) {
                (scalar, next) = escape
            }
            let digit = digits[Int(min(scalar, 255))]
            if digit != Self.invalid {
                (bits, bitCount, column) = (bits &<< 6 | Int(digit), bitCount + 6, column + 1)
                if bitCount >= 8 {
                    bitCount -= 8
                    guard emit(UInt8(truncatingIfNeeded: bits &>> bitCount)) else { break }
                }
            } else {
                guard scalar == 10 || scalar == 13, spansLines || next > index + 1,
                    column == 60 || column == 64 || column == 76
                else { break }
                if scalar == 10 { column = 0 }
            }
            index = next
        }
        return index
    }
}
