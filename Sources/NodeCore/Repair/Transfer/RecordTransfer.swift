import GrepvineDistCore

/// Decides when a component requests the pages of its copies, and when it stops waiting for one
/// (docs/design/replication.md).
///
/// A copy is either waiting for its turn or has one page in flight. The component takes it out when
/// the page arrives or is overdue, and puts it back to continue. It sends the requests and merges
/// the records itself.
///
/// All transfers of a node share one `TransferBudget`, but each may always have one page in flight
/// from a peer. None can therefore starve another, and a copy that waits for the budget has its turn
/// after a page of its own component.
struct RecordTransfer<Copy: PagedCopy> {
    private struct PageID: Hashable, Comparable {
        let number: UInt64
        let peer: NodeID

        static func < (left: Self, right: Self) -> Bool {
            (left.number, left.peer) < (right.number, right.peer)
        }
    }

    private struct Page {
        let copy: Copy
        let requestedAt: Instant
        /// The bytes that the rate limit has charged for the request.
        let chargedBytes: Int
    }

    private var pages: [PageID: Page] = [:]
    /// The copies that wait for the rate limit or for their peer's window, in order.
    private(set) var waiting: [Copy] = []
    private(set) var pacer: TransferPacer
    /// When the rate limit next lets `takeReady` return a copy.
    private(set) var resumeAt = Instant.distantFuture

    init(limit: TransferPacer.Limit) { pacer = TransferPacer(limit: limit) }

    /// The copies whose page has been requested, in no particular order.
    var inFlight: some Collection<Copy> { pages.values.lazy.map { $0.copy } }

    var count: Int { pages.count + waiting.count }

    func contains(where isMatch: (Copy) -> Bool) -> Bool {
        waiting.contains(where: isMatch) || inFlight.contains(where: isMatch)
    }

    /// The peers that have as many pages in flight as their links can carry promptly.
    func busyPeers(_ context: NodeContext) -> Set<NodeID> {
        context.transferBudget.exhaustedPeers.filter { peer in
            pages.keys.contains { $0.peer == peer }
        }
    }

    /// Queues a copy for its first page, or for a further one.
    mutating func enqueue(_ copy: Copy, hasBegun: Bool, _ context: NodeContext) {
        if copy.kind == .catchUp {
            waiting.insert(copy, at: 0)
        } else if hasBegun, context.transferBudget.isLimited(copy.peer) {
            // A slow peer sends one copy after the other, so that none stays idle for long.
            waiting.insert(copy, at: waiting.count { $0.kind == .catchUp })
        } else {
            waiting.append(copy)
        }
    }

    /// Removes the next copy whose turn has come. The caller passes it to `recordRequest`, and calls
    /// again until there is none.
    mutating func takeReady(_ context: NodeContext) -> Copy? {
        resumeAt = .distantFuture
        guard !waiting.isEmpty else { return nil }
        let busy = busyPeers(context)
        guard let index = waiting.firstIndex(where: { $0.isUrgent || !busy.contains($0.peer) })
        else { return nil }
        let readyAt = pacer.readyAt(context)
        guard waiting[index].isUrgent || readyAt <= context.now.instant else {
            resumeAt = readyAt
            return nil
        }
        return waiting.remove(at: index)
    }

    /// Records that the caller requests a page under this request number.
    mutating func recordRequest(_ number: UInt64, for copy: Copy, _ context: NodeContext) {
        let charged = copy.kind.isPaced && !copy.isUrgent ? pacer.recordRequest(context) : 0
        let page = Page(copy: copy, requestedAt: context.now.instant, chargedBytes: charged)
        let replaced = pages.updateValue(page, forKey: PageID(number: number, peer: copy.peer))
        invariant(replaced == nil, rule: "A4", "page \(number) is requested while it is in flight")
        context.transferBudget.beginPage(from: copy.peer)
    }

    /// Removes and returns the copy whose page has arrived; nil if none waits for that page.
    ///
    /// - Parameter isSourceBusy: Whether the peer has reported that it serves clients.
    mutating func takeAnswered(
        _ number: UInt64, from peer: NodeID, bytes: Int, isSourceBusy: Bool = false,
        _ context: NodeContext
    ) -> Copy? {
        let id = PageID(number: number, peer: peer)
        guard let page = pages[id] else { return nil }
        let copy = page.copy
        // A reply proves the link's progress only if its number tells when it was requested.
        if copy.kind.isRepeatable { context.recordAnswer(from: peer, sentAt: page.requestedAt) }
        context.transferBudget.adjustWindow(
            of: peer, latency: context.now.instant - page.requestedAt, isUrgent: copy.isUrgent,
            context)
        if copy.kind.isPaced {
            pacer.recordReply(
                bytes: bytes, charged: page.chargedBytes, isSourceBusy: isSourceBusy, context)
        }
        return remove(id, context)
    }

    /// Removes and returns a copy whose page will not arrive (rule A4). Call it at every tick, until
    /// there is none.
    ///
    /// - Returns: With `mayRepeat`, the peer has answered a later request, so that the page cannot be
    ///   in transit and may be requested again.
    mutating func takeOverdue(_ context: NodeContext) -> (copy: Copy, mayRepeat: Bool)? {
        let timeouts = context.timeouts
        for id in pages.keys.sorted() {
            guard let page = pages[id], page.requestedAt + timeouts.retry <= context.now.instant
            else { continue }
            let isLost = context.hasAnswered(id.peer, after: page.requestedAt)
            let mayRepeat = isLost && page.copy.kind.isRepeatable
            guard
                mayRepeat || page.requestedAt + timeouts.operation <= context.linkTime(of: id.peer)
            else { continue }
            invariant(
                isLost || !context.isDelivering(id.peer), rule: "A4",
                "page \(id.number) times out while its link is delivering")
            return (remove(id, context), mayRepeat)
        }
        return nil
    }

    /// Gives up copies, and returns them. A page that still arrives is ignored.
    @discardableResult
    mutating func cancel(_ context: NodeContext, where isCancelled: (Copy) -> Bool) -> [Copy] {
        let ids = pages.filter { isCancelled($0.value.copy) }.keys.sorted()
        let cancelled = ids.map { remove($0, context) } + waiting.filter(isCancelled)
        waiting.removeAll(where: isCancelled)
        return cancelled
    }

    /// Gives up the waiting copies and returns them, and forgets what the rate limit has charged.
    mutating func reset() -> [Copy] {
        pacer = TransferPacer(limit: pacer.limit)
        resumeAt = .distantFuture
        return exchange(&waiting, with: [])
    }

    private mutating func remove(_ id: PageID, _ context: NodeContext) -> Copy {
        guard let page = pages.removeValue(forKey: id) else {
            invariantFailure("page \(id.number) is not in flight")
        }
        context.transferBudget.endPage(from: id.peer)
        return page.copy
    }
}
