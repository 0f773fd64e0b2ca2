/// A byte order mark: the character U+FEFF at the start of a text, which names its encoding.
package enum ByteOrderMark: String, CaseIterable, Sendable {
    // The mark of UTF-32LE begins with that of UTF-16LE, so it comes first.
    case utf32LittleEndian = "UTF-32LE"
    case utf32BigEndian = "UTF-32BE"
    case utf16LittleEndian = "UTF-16LE"
    case utf16BigEndian = "UTF-16BE"
    case utf8 = "UTF-8"

    /// The mark with which `bytes` begin, if any.
    package init?(startOf bytes: some Collection<UInt8>) {
        guard let mark = Self.allCases.first(where: { bytes.starts(with: $0.bytes) }) else {
            return nil
        }
        self = mark
    }

    package var bytes: [UInt8] {
        switch self {
        case .utf32LittleEndian: [0xff, 0xfe, 0, 0]
        case .utf32BigEndian: [0, 0, 0xfe, 0xff]
        case .utf16LittleEndian: [0xff, 0xfe]
        case .utf16BigEndian: [0xfe, 0xff]
        case .utf8: [0xef, 0xbb, 0xbf]
        }
    }
}

/// The bytes of a text are not in the encoding that its byte order mark names.
package struct TextDecodingError: Error, Hashable, Sendable {
    package let mark: ByteOrderMark
    /// The number of the line with the invalid bytes, from 1.
    package let line: Int

    package var reason: String {
        "line \(line) is not valid \(mark.rawValue), the encoding that the byte order mark names"
    }
}

/// An incremental converter of text to UTF-8 without a byte order mark. Input without a mark passes
/// unchanged, whatever its bytes are: no encoding is guessed.
package struct TextDecoder: Sendable {
    /// The mark of the input; nil if it has none, or until its first bytes have arrived.
    package private(set) var mark: ByteOrderMark?
    private var isAtStart = true
    /// At most three bytes: a part of a mark or of a character.
    private var pending: [UInt8] = []
    private var line = 1

    package init() {}

    /// Converts a complete text.
    package static func decode(_ bytes: [UInt8]) throws(TextDecodingError) -> [UInt8] {
        var decoder = TextDecoder()
        return Array(try decoder.decode(bytes[...], isLast: true))
    }

    /// Splits converted text into lines without their ends: LF, CRLF, or CR in a text without LF.
    package static func lines(of text: [UInt8]) -> [ArraySlice<UInt8>] {
        let lineFeed = UInt8(ascii: "\n")
        let carriageReturn = UInt8(ascii: "\r")
        var lines = text.split(
            separator: text.contains(lineFeed) ? lineFeed : carriageReturn,
            omittingEmptySubsequences: false)
        let mark = ByteOrderMark.utf8.bytes
        for index in lines.indices {
            // Any line can have a mark, because files may have been concatenated.
            var line = lines[index]
            if line.starts(with: mark) { line = line.dropFirst(mark.count) }
            while line.last == carriageReturn { line = line.dropLast() }
            lines[index] = line
        }
        if lines.last?.isEmpty == true { lines.removeLast() }
        return lines
    }

    /// Whether `decode` returns all further input as it is, so that a caller may skip the call.
    package var passesInputUnchanged: Bool { !isAtStart && (mark == nil || mark == .utf8) }

    /// Converts the next bytes, which may end anywhere. The result may be empty.
    ///
    /// - Parameter isLast: Whether the input ends with `bytes`, which may be empty.
    package mutating func decode(_ bytes: ArraySlice<UInt8>, isLast: Bool = false)
        throws(TextDecodingError) -> ArraySlice<UInt8>
    {
        var input = pending.isEmpty ? bytes : (pending + bytes)[...]
        pending = []
        if isAtStart {
            let mayBeMark = ByteOrderMark.allCases.contains {
                $0.bytes.count > input.count && $0.bytes.starts(with: input)
            }
            if mayBeMark, !isLast {
                pending = Array(input)
                return []
            }
            isAtStart = false
            mark = ByteOrderMark(startOf: input)
            input = input.dropFirst(mark?.bytes.count ?? 0)
        }
        guard let mark, mark != .utf8 else { return input }
        return try convert(input, from: mark, isLast: isLast)[...]
    }

    private mutating func convert(
        _ input: ArraySlice<UInt8>, from mark: ByteOrderMark, isLast: Bool
    ) throws(TextDecodingError) -> [UInt8] {
        let width = mark.bytes.count
        let isBigEndian = mark == .utf16BigEndian || mark == .utf32BigEndian
        var units = (0..<input.count / width).map { index in
            let start = input.startIndex + index * width
            var unit: UInt32 = 0
            for offset in 0..<width {
                unit =
                    unit << 8 | UInt32(input[start + (isBigEndian ? offset : width - 1 - offset)])
            }
            return unit
        }
        if width == 2, let last = units.last, UTF16.isLeadSurrogate(UInt16(last)) {
            units.removeLast()
        }
        pending = Array(input.dropFirst(units.count * width))
        var text: [UInt8] = []
        text.reserveCapacity(units.count)
        let isInvalid =
            width == 2
            ? transcode(
                units.map { UInt16($0) }.makeIterator(), from: UTF16.self, to: UTF8.self,
                stoppingOnError: true, into: { text.append($0) })
            : transcode(
                units.makeIterator(), from: UTF32.self, to: UTF8.self, stoppingOnError: true,
                into: { text.append($0) })
        line += text.count { $0 == UInt8(ascii: "\n") }
        guard !isInvalid, pending.isEmpty || !isLast else {
            throw TextDecodingError(mark: mark, line: line)
        }
        return text
    }
}
