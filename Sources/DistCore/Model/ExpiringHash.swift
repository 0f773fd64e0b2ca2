/// The text of a hash in which every field has an expiry.
package struct ExpiringHash {
    private static var tab: UInt8 { UInt8(ascii: "\t") }
    private static var lineFeed: UInt8 { UInt8(ascii: "\n") }

    package private(set) var lastFieldExpiry = GrepvineTime(milliseconds: .min)
    /// The time in the fourth column of the last line, if there is one.
    package private(set) var keyExpiry: GrepvineTime?
    private let lines: [UInt8]
    /// The offset at which the third column of the last line ends.
    private var endOfFields = 0

    /// Returns nil at the first field that has no expiry. Tabs and line feeds in the data are
    /// escaped, so each one in the text is a separator.
    package init?(_ lines: [UInt8]) {
        guard lines.last == Self.lineFeed else { return nil }
        self.lines = lines
        var start = 0
        var column = 0
        for (index, byte) in lines.enumerated() where byte == Self.tab || byte == Self.lineFeed {
            if column >= 2 {
                let digits = String(decoding: lines[start..<index], as: UTF8.self)
                guard let number = Int64(digits) else { return nil }
                let time = GrepvineTime(milliseconds: number)
                keyExpiry = column == 2 ? nil : time
                if column == 2 {
                    lastFieldExpiry = max(lastFieldExpiry, time)
                    endOfFields = index
                }
            } else if byte == Self.lineFeed {
                return nil
            }
            start = index + 1
            column = byte == Self.tab ? column + 1 : 0
        }
    }

    /// Returns the text with the given time in the fourth column, or without that column.
    package func text(keyExpiry time: GrepvineTime?) -> [UInt8] {
        guard time != keyExpiry else { return lines }
        var text = Array(lines[..<endOfFields])
        if let time { text += [Self.tab] + String(time.milliseconds).utf8 }
        text.append(Self.lineFeed)
        return text
    }
}
