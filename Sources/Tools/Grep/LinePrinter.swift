import GrepvineDistCore
import GrepvineReports

/// Prints one line of a grep hit: the key, line number and other prefix fields, then the text with
/// matches highlighted.
struct LinePrinter {
    private let style: GrepStyle
    /// The time of the current document and a space; empty without `--timestamps`.
    var timestamp: [UInt8] = []
    /// The text between a line's key and its separator.
    var keyNote: [UInt8] = []

    init(_ style: GrepStyle) { self.style = style }

    func print(key: GrepvineKey, to bytes: inout [UInt8]) {
        if style.color { bytes += GrepColors.key }
        append(key.bytes[...], as: .line, to: &bytes)
        if style.color { bytes += GrepColors.reset }
    }

    private func append(
        _ text: ArraySlice<UInt8>, as layout: TerminalText.Layout = .lines, to bytes: inout [UInt8]
    ) {
        if style.escapesControls {
            TerminalText.append(text, as: layout, to: &bytes)
        } else {
            bytes += text
        }
    }

    func print(_ line: GrepHit.Line, of key: GrepvineKey, to bytes: inout [UInt8]) {
        let matches = style.showsMatches ? line.matches : []
        guard style.onlyMatching || style.perMatch, !matches.isEmpty else {
            printPrefix(line, key, line.offset, column: matches.first?.lowerBound, to: &bytes)
            return printText(line.terminatedBytes, line, matches, to: &bytes)
        }
        for match in matches {
            let column = match.lowerBound
            printPrefix(line, key, line.offset + column, column: column, to: &bytes)
            let text = style.onlyMatching ? line.bytes[match] : line.terminatedBytes
            printText(text, line, [match], to: &bytes)
        }
    }

    private func printPrefix(
        _ line: GrepHit.Line, _ key: GrepvineKey, _ offset: Int, column: Int?,
        to bytes: inout [UInt8]
    ) {
        let separator = line.isMatch ? style.matchSeparator : style.contextFieldSeparator
        if style.timestamps, !(style.heading && style.showsKeys) { bytes += timestamp }
        if !style.heading, style.showsKeys {
            print(key: key, to: &bytes)
            bytes += keyNote
            bytes += style.endsKeysWithNUL ? [0] : separator
        }
        if style.lineNumbers { printField(line.number, GrepColors.line, separator, to: &bytes) }
        // ripgrep surrounds a field without a colour with reset sequences.
        let plain = GrepColors.reset
        if style.columns, let column { printField(column + 1, plain, separator, to: &bytes) }
        if style.offsets { printField(offset, plain, separator, to: &bytes) }
    }

    private func printField(
        _ number: Int, _ color: [UInt8], _ separator: [UInt8], to bytes: inout [UInt8]
    ) {
        if style.color { bytes += color }
        bytes += String(number).utf8
        if style.color { bytes += GrepColors.reset }
        bytes += separator
    }

    /// Prints `text` and a line terminator, even if `text` has none. `matches` are ranges of
    /// indexes into `text`.
    private func printText(
        _ text: ArraySlice<UInt8>, _ line: GrepHit.Line, _ matches: [Range<Int>],
        to bytes: inout [UInt8]
    ) {
        var text = text
        var matches = matches
        if style.escapesBinaryLines,
            let excerpt = BinaryExcerpt(
                withoutLineEnding(text), around: matches.isEmpty ? line.matches : matches)
        {
            text = excerpt.text[...]
            matches = excerpt.matches
        }
        let highlights = style.color && !matches.isEmpty
        let trimmed = trimmed(text)
        // Highlighted lines are checked against `--max-columns` before trimming, as in ripgrep.
        if let limit = style.maxColumns, limit > 0, (highlights ? text : trimmed).count > limit {
            return printLongLine(highlights ? text : trimmed, line, matches, to: &bytes)
        }
        if highlights {
            highlight(withoutLineEnding(trimmed), matches, to: &bytes)
            bytes += style.lineEnd
        } else {
            append(trimmed, to: &bytes)
            if trimmed.last != .lineFeed { bytes += style.lineEnd }
        }
    }

    private func trimmed(_ text: ArraySlice<UInt8>) -> ArraySlice<UInt8> {
        guard style.trims else { return text }
        return text.drop { byte in
            let isSpace = byte == 32 || (9...13).contains(byte)
            return isSpace && !style.lineEnd.contains(byte)
        }
    }

    private func withoutLineEnding(_ text: ArraySlice<UInt8>) -> ArraySlice<UInt8> {
        guard text.last == .lineFeed else { return text }
        let rest = text.dropLast()
        let dropsReturn = style.endsLinesWithCRLF || style.escapesControls
        return dropsReturn && rest.last == 13 ? rest.dropLast() : rest
    }

    /// Appends `text` with its matches highlighted. Adjacent matches share one escape sequence.
    private func highlight(
        _ text: ArraySlice<UInt8>, _ matches: [Range<Int>], to bytes: inout [UInt8]
    ) {
        var position = text.startIndex
        var isHighlighting = false
        for match in matches where !match.isEmpty && match.upperBound > position {
            if match.lowerBound >= text.endIndex { break }
            if match.lowerBound > position {
                if isHighlighting { bytes += GrepColors.reset }
                isHighlighting = false
                append(text[position..<match.lowerBound], to: &bytes)
                position = match.lowerBound
            }
            if !isHighlighting, position < text.endIndex { bytes += GrepColors.match }
            isHighlighting = true
            let end = min(match.upperBound, text.endIndex)
            append(text[position..<end], to: &bytes)
            position = end
        }
        if isHighlighting { bytes += GrepColors.reset }
        append(text[position...], to: &bytes)
    }
}

extension LinePrinter {
    /// Prints the placeholder or preview for a line longer than `--max-columns`.
    private func printLongLine(
        _ text: ArraySlice<UInt8>, _ line: GrepHit.Line, _ matches: [Range<Int>],
        to bytes: inout [UInt8]
    ) {
        defer { bytes += style.lineEnd }
        let count = style.showsMatches ? line.matches.count : 0
        guard style.previewsLongLines, let limit = style.maxColumns else {
            if count > 0, !style.onlyMatching {
                bytes += "[Omitted long line with \(count) matches]".utf8
            } else {
                bytes += "[Omitted long \(line.isMatch ? "matching" : "context") line]".utf8
            }
            return
        }
        let shown = trimmed(withoutLineEnding(Graphemes.prefix(limit, of: text)))
        if style.color, !matches.isEmpty {
            highlight(shown, matches, to: &bytes)
        } else {
            append(shown, to: &bytes)
        }
        if count == 0 {
            bytes += " [... omitted end of long line]".utf8
        } else {
            let end = shown.endIndex
            let more = matches.count { $0.lowerBound >= end }
            bytes += " [... \(more.counted("more match", "more matches"))]".utf8
        }
    }
}

extension GrepHit.Line {
    /// The line's text, including its line feed if it has one.
    var terminatedBytes: ArraySlice<UInt8> { (hasLineFeed ? bytes + [.lineFeed] : bytes)[...] }
}

/// Truncates UTF-8 text at grapheme cluster boundaries.
enum Graphemes {
    /// Returns the first `count` grapheme clusters. Text that is not valid UTF-8 is split before
    /// each non-continuation byte instead.
    static func prefix(_ count: Int, of text: ArraySlice<UInt8>) -> ArraySlice<UInt8> {
        // In practice no grapheme cluster exceeds 64 bytes, so the rest need not be decoded.
        let head = text.prefix(count < 1 << 20 ? count * 64 : text.count)
        if let decoded = String(validating: head, as: UTF8.self) {
            return text.prefix(decoded.prefix(count).utf8.count)
        }
        var end = text.startIndex
        for _ in 0..<count where end < text.endIndex {
            end += 1
            while end < text.endIndex, text[end] & 0xc0 == 0x80 { end += 1 }
        }
        return text[..<end]
    }
}
