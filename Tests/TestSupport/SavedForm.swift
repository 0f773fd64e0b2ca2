package import GrepvineDistCore

extension ByteOrderMark {
    /// Returns `text` in this encoding, after the mark.
    package func encode(_ text: String) -> [UInt8] {
        let text = "\u{feff}" + text
        func bytes(_ units: [UInt32], shifts: [UInt32]) -> [UInt8] {
            units.flatMap { unit in shifts.map { UInt8(truncatingIfNeeded: unit >> $0) } }
        }
        let short = text.utf16.map { UInt32($0) }
        let long = text.unicodeScalars.map(\.value)
        return switch self {
        case .utf8: Array(text.utf8)
        case .utf16LittleEndian: bytes(short, shifts: [0, 8])
        case .utf16BigEndian: bytes(short, shifts: [8, 0])
        case .utf32LittleEndian: bytes(long, shifts: [0, 8, 16, 24])
        case .utf32BigEndian: bytes(long, shifts: [24, 16, 8, 0])
        }
    }
}

/// One way in which an editor, a shell or a spreadsheet saves a text file.
package struct SavedForm: Sendable {
    package let mark: ByteOrderMark?
    package let lineEnd: String
    package let endsLastLine: Bool

    package static let all: [SavedForm] = {
        var forms: [SavedForm] = []
        let marks: [ByteOrderMark?] = [nil, .utf8, .utf16LittleEndian, .utf16BigEndian]
        for mark in marks {
            for lineEnd in ["\n", "\r\n", "\r", "\r\r\n"] {
                forms += [true, false].map {
                    SavedForm(mark: mark, lineEnd: lineEnd, endsLastLine: $0)
                }
            }
        }
        return forms + [SavedForm(mark: .utf32LittleEndian, lineEnd: "\r\n", endsLastLine: true)]
    }()

    package func bytes(_ lines: [String]) -> [UInt8] {
        let text = lines.joined(separator: lineEnd) + (endsLastLine ? lineEnd : "")
        return mark?.encode(text) ?? Array(text.utf8)
    }
}
