/// The single range of a `Range` header (RFC 9110 §14.1.2).
enum ByteRange: Equatable {
    /// The bytes from `first` to `last`, counted from 0 and inclusive.
    case span(first: Int, last: Int)
    case suffix(length: Int)

    /// Returns nil for a header that the server may ignore: a malformed one, another unit than
    /// bytes, or several ranges.
    init?(_ header: String) {
        guard header.prefix(6).lowercased() == "bytes=" else { return nil }
        let parts = header.dropFirst(6).split(separator: "-", omittingEmptySubsequences: false)
        guard parts.count == 2 else { return nil }
        if parts[0].isEmpty, let length = saturatedNumber(parts[1]) {
            self = .suffix(length: length)
        } else if let first = saturatedNumber(parts[0]),
            let last = parts[1].isEmpty ? .max : saturatedNumber(parts[1]), first <= last
        {
            self = .span(first: first, last: last)
        } else {
            return nil
        }
    }

    /// Returns the selected offsets of a value with `count` bytes; nil if there are none.
    func offsets(in count: Int) -> Range<Int>? {
        switch self {
        case .span(let first, let last): first < count ? first..<min(last, count - 1) + 1 : nil
        case .suffix(let length): length > 0 && count > 0 ? max(0, count - length)..<count : nil
        }
    }
}

/// A range of lines, numbered as grep numbers them: from 1, with a line feed as the only line
/// terminator, and with no empty line after a final line feed.
struct LineRange: Equatable {
    private let first: Int
    private let last: Int

    init(_ numbers: ClosedRange<Int>) {
        first = numbers.lowerBound
        last = numbers.upperBound
    }

    /// Parses `FIRST-LAST`, `FIRST-` or a single number. Returns nil for any other text.
    init?(_ text: String) {
        let parts = text.split(separator: "-", omittingEmptySubsequences: false)
        guard parts.count <= 2, let first = saturatedNumber(parts[0]), first > 0,
            let end = parts.last, let last = end.isEmpty ? .max : saturatedNumber(end), last > 0
        else { return nil }
        self.first = first
        self.last = last
    }

    /// Returns the total number of lines, and the line numbers and byte range of the selected
    /// lines, including their line feeds. The selection is nil if the range is past the end.
    func locate(in value: [UInt8])
        -> (total: Int, found: (numbers: ClosedRange<Int>, offsets: Range<Int>)?)
    {
        var total = 0
        var start = 0
        var end = value.count
        for offset in value.indices where value[offset] == 10 {
            total += 1
            if total == first - 1 { start = offset + 1 }
            if total == last { end = offset + 1 }
        }
        if value.last ?? 10 != 10 { total += 1 }
        guard first <= min(last, total) else { return (total, nil) }
        return (total, (first...min(last, total), start..<end))
    }
}

/// Parses decimal digits. A number that is too large becomes `Int.max`.
private func saturatedNumber(_ text: Substring) -> Int? {
    guard !text.isEmpty, text.utf8.allSatisfy({ (48...57).contains($0) }) else { return nil }
    return Int(text) ?? .max
}
