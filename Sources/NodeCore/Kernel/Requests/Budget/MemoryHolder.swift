/// A buffer, request or stream whose memory counts towards the `MemoryBudget`.
package struct MemoryHolder: Hashable, Sendable {
    /// The category under which the memory is reported.
    package enum Use: Int, CaseIterable, Sendable {
        /// Requests that are being received, including HTTP bodies and open MULTI blocks.
        case requests
        /// Replies that are being computed.
        case reads
        /// Replies that clients have not read.
        case replies
        /// Payloads that are held once for several receivers.
        case shared
        /// The key names that KEYS and similar commands have collected.
        case listings
        case transactions
        case greps
        case feeds
        case decoding
    }

    package let use: Use
    /// The connection or the component for which the memory is held.
    package let session: UInt64
    /// Distinguishes the holders of one session and use.
    package let number: UInt64

    package init(_ use: Use, session: UInt64, number: UInt64 = 0) {
        self.use = use
        self.session = session
        self.number = number
    }

    package init(_ use: Use, _ request: RequestID) {
        self.init(use, session: request.session, number: request.number)
    }
}
