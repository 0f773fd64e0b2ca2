import GrepvineDistCore
import GrepvineNodeCore
import GrepvineSearch

/// The entries of one followed grep that await the coordinator's credit.
final class FollowerBuffer {
    typealias Entry = JournalBatchMessage.Entry

    let subscription: JournalSubscription
    private let selector: DocumentSelector
    private var entries: [Entry] = []
    private(set) var bytes = 0

    private static let maxEntries = 2048
    private static let maxBytes = 256 << 10

    init(_ subscription: JournalSubscription, _ selector: DocumentSelector) {
        self.subscription = subscription
        self.selector = selector
    }

    var isEmpty: Bool { entries.isEmpty }
    var nextBytes: Int? { entries.first?.encodedSize }
    /// The remaining capacity of the buffer, in entries and in bytes.
    var room: (entries: Int, bytes: Int) {
        (Self.maxEntries - entries.count, Self.maxBytes - bytes)
    }

    /// Returns whether the query covers the flush or the unsearched version of a notice.
    func selects(_ notice: Entry, of type: GrepvineContentType) -> Bool {
        guard case .unsearched(let key, let version) = notice.content else { return true }
        return key.bytes.withUnsafeBytes {
            selector.admits(key: $0, contentType: type, written: version.clock.wall)
        }
    }

    /// Appends entries that follow all buffered ones in the journal.
    func append(_ found: [Entry]) {
        let found = found.count > 1 ? found.sorted { $0.next < $1.next } : found
        for entry in found { bytes += entry.encodedSize }
        if entries.isEmpty { entries = found } else { entries += found }
    }

    /// Sends the next batch.
    ///
    /// - Parameters:
    ///   - position: The first entry that has not been searched.
    ///   - deferredBytes: The size of the hit at that position, or 0 if it is unknown.
    func send(
        withEntries: Bool, searchedUpTo position: UInt64, deferredBytes: Int, isAtHead: Bool,
        _ source: ActiveJournal, _ context: NodeContext
    ) {
        var count = 0
        var size = 0
        while withEntries, count < min(entries.count, subscription.maxEntries),
            size < subscription.maxBytes,
            size + entries[count].encodedSize <= subscription.creditBytes
        {
            size += entries[count].encodedSize
            count += 1
        }
        var batch = JournalBatchMessage()
        if count == entries.count {
            swap(&batch.entries, &entries)
        } else {
            batch.entries = Array(entries[..<count])
            entries.removeFirst(count)
        }
        bytes -= size
        batch.reached.offset = entries.first.map { $0.next - 1 } ?? position
        batch.isAtHead = isAtHead && entries.isEmpty
        batch.nextBytes = nextBytes ?? deferredBytes
        subscription.awaitsStep = batch.nextBytes > 0
        subscription.send(batch, from: source, context)
    }
}
