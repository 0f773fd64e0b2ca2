import Glibc
import GrepvineDistCore

/// Prints grep hits byte for byte in the format of ripgrep 13, with the key in place of the path.
struct GrepPrinter {
    let style: GrepStyle
    private(set) var statistics = GrepStatistics()
    private var hasPrintedLines = false
    /// Whether the last document was printed on one line, without a heading.
    private var followsRecord = false
    private var linePrinter: LinePrinter
    private var recordPrinter: LinePrinter
    private var json = RipgrepJSONEncoder()

    init(_ style: GrepStyle) {
        self.style = style
        linePrinter = LinePrinter(style)
        recordPrinter = LinePrinter(style.ofRecord)
    }

    mutating func print(_ hit: GrepHit, to bytes: inout [UInt8]) {
        guard !style.omitsHits else { return statistics.add(hit, printed: 0) }
        if style.timestamps {
            let time = hit.time.rfc3339
            json.writeTime = time
            linePrinter.timestamp = Array("\(time) ".utf8)
        }
        let start = bytes.count
        switch style.format {
        case .lines: printLines(hit, to: &bytes)
        case .counts: printCount(hit.matchingLines, hit, to: &bytes)
        case .matchCounts: printCount(hit.matches, hit, to: &bytes)
        case .keys: printKeyLine(hit, to: &bytes)
        case .json:
            json.begin(hit, to: &bytes)
            for line in hit.lines { json.append(line, of: hit.key, to: &bytes) }
            json.end(hit, printed: bytes.count - start, to: &bytes)
        }
        statistics.add(hit, printed: bytes.count - start)
    }

    /// Appends the JSON summary or the `--stats` output. `elapsed` is the duration of the entire
    /// search.
    mutating func finish(_ summary: GrepSummary, elapsed: Duration, to bytes: inout [UInt8]) {
        if style.format == .json {
            json.append(summary, statistics, elapsed: elapsed, to: &bytes)
        } else if style.statistics {
            statistics.append(summary, elapsed: elapsed, to: &bytes)
        }
    }

    private mutating func printLines(_ hit: GrepHit, to bytes: inout [UInt8]) {
        let hit = style.hidesBinaryLines ? hit.withoutBinaryLines : hit
        if style.joinsRecords, let line = hit.lines.first, line.number == 1, !line.hasLineFeed,
            hit.binaryOffset == nil
        {
            if hasPrintedLines, !followsRecord { bytes += style.lineEnd }
            hasPrintedLines = true
            followsRecord = true
            recordPrinter.timestamp = linePrinter.timestamp
            recordPrinter.keyNote = encodings(of: hit)
            return recordPrinter.print(line, of: hit.key, to: &bytes)
        }
        followsRecord = false
        if !hit.lines.isEmpty { printPrelude(hit, to: &bytes) }
        var nextLine = hit.lines.first?.number
        for line in hit.lines {
            if style.hasContext, line.number != nextLine {
                printGroupSeparator(to: &bytes)
            }
            nextLine = line.number + 1
            linePrinter.print(line, of: hit.key, to: &bytes)
        }
        if let offset = hit.binaryOffset { printBinary(hit.key, at: offset, to: &bytes) }
    }

    private mutating func printPrelude(_ hit: GrepHit, to bytes: inout [UInt8]) {
        if hasPrintedLines {
            if style.heading {
                bytes += style.lineEnd
            } else if style.hasContext {
                printGroupSeparator(to: &bytes)
            }
        }
        hasPrintedLines = true
        if style.heading, style.showsKeys { printKeyLine(hit, to: &bytes) }
    }

    private func printKeyLine(_ hit: GrepHit, to bytes: inout [UInt8]) {
        bytes += linePrinter.timestamp
        linePrinter.print(key: hit.key, to: &bytes)
        bytes += encodings(of: hit)
        bytes += style.endsKeysWithNUL ? [0] : style.lineEnd
    }

    private func encodings(of hit: GrepHit) -> [UInt8] {
        style.showsEncodings && !hit.encodings.isEmpty ? Array(" (\(hit.encodings))".utf8) : []
    }

    private func printGroupSeparator(to bytes: inout [UInt8]) {
        guard let separator = style.groupSeparator else { return }
        bytes += separator + style.lineEnd
    }

    /// Appends ripgrep's notice for a binary document, which explains why no more lines follow.
    private mutating func printBinary(_ key: GrepvineKey, at offset: Int, to bytes: inout [UInt8]) {
        bytes += linePrinter.timestamp
        if style.showsKeys {
            linePrinter.print(key: key, to: &bytes)
            bytes += ": ".utf8
        }
        bytes += "binary file matches (found \"\\0\" byte around offset \(offset))\n".utf8
        hasPrintedLines = true
    }

    private func printCount(_ count: Int, _ hit: GrepHit, to bytes: inout [UInt8]) {
        guard count > 0 else { return }
        bytes += linePrinter.timestamp
        if style.showsKeys {
            linePrinter.print(key: hit.key, to: &bytes)
            bytes += style.endsKeysWithNUL ? [0] : style.matchSeparator
        }
        bytes += String(count).utf8
        bytes += encodings(of: hit)
        bytes += style.lineEnd
    }
}

extension GrepHit {
    /// The hit without its lines that contain a NUL byte. If one of them matches, the hit has the
    /// offset of that byte instead.
    fileprivate var withoutBinaryLines: GrepHit {
        guard lines.contains(where: { memchr($0.bytes, 0, $0.bytes.count) != nil }) else {
            return self
        }
        var hit = self
        hit.lines.removeAll { $0.bytes.contains(0) }
        for line in lines where line.isMatch && hit.binaryOffset == nil {
            hit.binaryOffset = line.bytes.firstIndex(of: 0).map { line.offset + $0 }
        }
        return hit
    }
}

extension BufferedOutput {
    /// Writes the output of a printer, which escapes the text between its colours, but not JSON.
    func write(printed bytes: [UInt8], isJSON: Bool) {
        if isJSON { write(bytes: bytes) } else { write(formatted: bytes) }
    }
}
