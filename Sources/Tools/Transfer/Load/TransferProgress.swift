import GrepvineDistCore

/// Tracks the progress of a transfer of files or keys and formats periodic status lines. Times are
/// monotonic nanoseconds.
package struct TransferProgress: Sendable {
    /// The noun for the counted items, as `counted` takes it.
    private let noun: (singular: String, plural: String?)
    /// The total number of items; nil if unknown.
    private let total: Int?
    /// The total size; 0 if unknown. With a total size but no total number, a bar is drawn.
    private let totalBytes: Int
    /// On a terminal one line is redrawn ten times a second; otherwise a new line is printed every
    /// five seconds.
    private var isTerminal: Bool { console.errors.isTerminal }
    private let console: Console
    package private(set) var itemCount = 0
    package private(set) var bytes = 0
    private var earlier: (items: Int, bytes: Int)?
    private let start: Int64
    private var lastShown: Int64

    package init(
        _ singular: String, _ plural: String? = nil, total: Int? = nil, totalBytes: Int = 0,
        on console: Console, start: Int64 = CurrentProcess.monotonicNanoseconds
    ) {
        noun = (singular, plural)
        self.total = total
        self.totalBytes = totalBytes
        self.console = console
        self.start = start
        lastShown = start
    }

    package mutating func add(items: Int = 1, bytes: Int) {
        itemCount += items
        self.bytes += bytes
    }

    /// Replaces the counts with those of a job that several processes may share. The counts of the
    /// first call are earlier work, which does not count towards the rates.
    mutating func update(items: Int, bytes: Int) {
        earlier = earlier ?? (items, bytes)
        itemCount = items
        self.bytes = bytes
    }

    /// Returns the text to write to standard error, or nil if no update is due yet.
    mutating func lineIfDue(at now: Int64) -> String? {
        let interval: Int64 = isTerminal ? 100_000_000 : 5_000_000_000
        guard now - lastShown >= interval else { return nil }
        lastShown = now
        return isTerminal ? "\r\u{1b}[K" + text(at: now) : text(at: now) + "\n"
    }

    var elapsedSeconds: Double { Double(CurrentProcess.monotonicNanoseconds - start) / 1e9 }

    /// Writes a progress line to standard error if one is due.
    package mutating func show() {
        guard let line = lineIfDue(at: CurrentProcess.monotonicNanoseconds) else { return }
        console.printMessage(line, terminator: "")
    }

    /// Erases the progress line on a terminal.
    package func clear() { if isTerminal { console.printMessage("\r\u{1b}[K", terminator: "") } }

    /// Writes a diagnostic in place of the progress line.
    package func warn(_ message: String) {
        clear()
        console.warn(message)
    }

    /// The items so far and their size, such as `3 keys (12 B)`.
    package var summary: String { "\(counted(itemCount)) (\(ByteSizeFormat.approximate(bytes)))" }

    private func counted(_ items: Int) -> String {
        items.counted(noun.singular, noun.plural, grouped: true)
    }

    private func text(at now: Int64) -> String {
        let seconds = Double(max(1, now - start)) / 1e9
        let items = itemCount - (earlier?.items ?? 0)
        let size = bytes - (earlier?.bytes ?? 0)
        if total == nil, totalBytes > 0 { return bar(bytesPerSecond: Double(size) / seconds) }
        var text = total.map { "\(itemCount.grouped) of \(counted($0))" } ?? counted(itemCount)
        text += ", \(ByteSizeFormat.approximate(bytes))"
        if totalBytes > 0 { text += " of \(ByteSizeFormat.approximate(totalBytes))" }
        text += ", \(counted(Int(Double(items) / seconds)))/s"
        text += ", \(ByteSizeFormat.approximate(Int(Double(size) / seconds)))/s"
        if let total, itemCount > 0, itemCount < total {
            let rest = seconds * (Double(total) / Double(itemCount) - 1)
            text += ", \(Int(rest.rounded(.up))) s left"
        }
        return text
    }

    /// A line that fits a terminal of 80 columns, so that it can be redrawn.
    private func bar(bytesPerSecond rate: Double) -> String {
        let width = 20
        let done = min(max(0, bytes), totalBytes)
        let filled = done * width / totalBytes
        let bar =
            String(repeating: "#", count: filled)
            + String(repeating: "-", count: width - filled)
        let rest =
            rate >= 1 ? ", \(Int((Double(totalBytes - done) / rate).rounded(.up))) s left" : ""
        return (isTerminal ? "[\(bar)] " : "") + "\(done * 100 / totalBytes)%,"
            + " \(counted(itemCount)),"
            + " \(ByteSizeFormat.approximate(Int(max(0, rate))))/s\(rest)"
    }
}
