import GrepvineDistCore

/// The text behind a byte order mark of UTF-8 or UTF-16 (docs/design/documents.md). As in ripgrep,
/// and unlike in a file that configures something, invalid UTF-16 becomes U+FFFD.
package struct MarkedText {
    /// The text in UTF-8, without any mark at its start.
    package private(set) var bytes: [UInt8] = []
    private(set) var encoding = GrepEncodings.byteOrderMark
    /// Whether nothing was replaced.
    package private(set) var isValid = true
    /// Whether `bytes` has all text of the input. Binary data may begin like UTF-16, and a program
    /// may have appended ASCII to it.
    private(set) var isComplete = true

    /// The number of consecutive printable bytes that may be ASCII. UTF-16 has them only in some
    /// scripts, such as Japanese.
    private static let minASCIIRun = 6

    /// Returns whether a mark is at the start. UTF-32LE begins like UTF-16LE, and is not read.
    @inline(__always)
    package static func begins(_ value: UnsafeRawBufferPointer) -> Bool {
        guard value.count >= 2, unsafe value[0] >= 0xef else { return false }
        switch unsafe (value[0], value[1]) {
        case (0xef, 0xbb): return unsafe value.count > 2 && value[2] == 0xbf
        case (0xff, 0xfe): return unsafe value.count < 4 || value[2] != 0 || value[3] != 0
        case (0xfe, 0xff): return true
        default: return false
        }
    }

    /// Returns whether a mark of UTF-16 occurs anywhere.
    static func mayHaveUTF16(_ value: UnsafeRawBufferPointer) -> Bool {
        var index = -1
        while true {
            index = unsafe value.first(of: 0xfe, from: index + 1, to: value.count)
            guard index < value.count else { return false }
            if index > 0, unsafe value[index - 1] == 0xff { return true }
            if index + 1 < value.count, unsafe value[index + 1] == 0xff { return true }
        }
    }

    /// Returns nil for a value without a mark.
    package init?(_ value: UnsafeRawBufferPointer) {
        guard unsafe Self.begins(value) else { return nil }
        if unsafe value[0] == 0xef {
            bytes = unsafe Array(value)
        } else {
            unsafe readUTF16(value)
        }
        // A program that keeps the mark as a character writes a second one.
        let mark = ByteOrderMark.utf8.bytes
        var start = 0
        while bytes[start...].starts(with: mark) { start += mark.count }
        bytes.removeFirst(start)
    }

    private mutating func readUTF16(_ value: UnsafeRawBufferPointer) {
        let isBigEndian = unsafe value[0] == 0xfe
        let units = (1..<value.count / 2).map { index -> UInt16 in
            let unit = unsafe value.loadUnaligned(fromByteOffset: 2 * index, as: UInt16.self)
            return isBigEndian ? unit.bigEndian : unit.littleEndian
        }
        var text: [UInt8] = []
        text.reserveCapacity(units.count)
        let hadErrors = transcode(
            units.makeIterator(), from: UTF16.self, to: UTF8.self, stoppingOnError: false
        ) { text.append($0) }
        let isCut = !value.count.isMultiple(of: 2)
        if isCut { text += "\u{fffd}".utf8 }
        var run = 0
        var index = 0
        while index < value.count, run < Self.minASCIIRun {
            run = unsafe value[index].isPrintable ? run + 1 : 0
            index += 1
        }
        bytes = text
        encoding = .utf16
        isValid = !hadErrors && !isCut
        isComplete = isValid && run < Self.minASCIIRun
    }
}
