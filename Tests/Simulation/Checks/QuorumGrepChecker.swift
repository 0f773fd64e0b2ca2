import GrepvineDistCore

/// Checks the results of greps at QUORUM against the history of the clients' writes (rule G5),
/// and the events of followers against the same history.
struct QuorumGrepChecker {
    /// The clients' knowledge of the writes when a grep began.
    struct Start {
        let time: GrepvineTime
        /// The newest version of each key that a QUORUM or ALL operation had returned.
        let committed: [GrepvineKey: GrepvineVersion]
    }

    /// The text and the expiry of one version.
    private struct Document {
        let text: [UInt8]
        let expiry: GrepvineTime?

        /// Keeps only the start of the value, because padding follows the words.
        init(_ value: [UInt8], expiry: GrepvineTime?) {
            text = Array(value.prefix(textLength))
            self.expiry = expiry
        }
    }

    private struct Write {
        /// Nil for a delete or a change of the expiry.
        let document: Document?
        /// Nil while the client does not know it.
        var version: GrepvineVersion?
        let isDelete: Bool
    }

    /// The number of bytes that are kept of each value.
    static let textLength = 100

    /// The writes of each key by call number, without those that certainly reached no replica.
    private var writes: [GrepvineKey: [Int: Write]] = [:]
    private var documents: [GrepvineKey: [GrepvineVersion: Document]] = [:]
    private var deletes: [GrepvineKey: Set<GrepvineVersion>] = [:]
    /// The versions of acknowledged exchanges. The commands of one Paxos round share a version,
    /// and their replies do not show which of them wrote its value.
    private var roundVersions: [GrepvineKey: Set<GrepvineVersion>] = [:]

    mutating func invoke(_ operation: HistoryChecker.Operation, _ call: Int) {
        let document: Document?
        switch operation.kind {
        case .get: return
        case .set(let value, let expiry): document = Document(value, expiry: expiry)
        case .exchange(let value): document = Document(value, expiry: nil)
        case .delete, .expire: document = nil
        }
        writes[operation.key, default: [:]][call] = Write(
            document: document, isDelete: operation.kind == .delete)
    }

    mutating func complete(_ call: Int, of key: GrepvineKey, _ outcome: HistoryChecker.Outcome) {
        switch outcome {
        case .entry(let entry?):
            documents[key, default: [:]][entry.version] = Document(
                entry.value, expiry: entry.expiry)
        case .written(let receipt): acknowledge(call, of: key, receipt.version)
        case .exchanged(_, let version):
            writes[key]?[call]?.version = version
            roundVersions[key, default: []].insert(version)
        case .failed(let failure) where failure.isDefinite && failure.code == .unavailable:
            writes[key]?[call] = nil
        case .failed(let failure): writes[key]?[call]?.version = failure.version
        case .entry(nil), .noReply: break
        }
    }

    private mutating func acknowledge(_ call: Int, of key: GrepvineKey, _ version: GrepvineVersion)
    {
        writes[key]?[call]?.version = version
        if writes[key]?[call]?.isDelete == true { deletes[key, default: []].insert(version) }
        if let document = writes[key]?[call]?.document {
            documents[key, default: [:]][version] = document
        }
    }

    /// Returns the documents of which a version holds one. Nil stands for any other content.
    private func candidates(for version: GrepvineVersion, of key: GrepvineKey) -> [Document?] {
        if let document = documents[key]?[version] { return [document] }
        guard roundVersions[key]?.contains(version) == true else { return [nil] }
        return (writes[key] ?? [:]).values.filter { $0.version ?? version == version }
            .map(\.document)
    }

    /// Returns the fault of a hit, or nil if it is valid.
    func fault(of hit: GrepHit, _ query: GrepQuery, _ start: Start, skew: Duration) -> String? {
        if let committed = start.committed[hit.key], hit.version < committed {
            return "returned \(hit.version) of \(hit.key), which \(committed) had superseded"
        }
        let live = candidates(for: hit.version, of: hit.key).filter { document in
            document?.expiry.map { $0 + skew >= start.time } ?? true
        }
        guard !live.isEmpty else { return "returned \(hit.key), which had expired" }
        let mayMatch = live.contains { document in document.map { Self.selects(query, $0) } ?? true
        }
        return mayMatch ? nil : "returned \(hit.key), which does not match"
    }

    /// Returns the fault of a change whose value is cut to `textLength`, or nil if it is valid.
    func fault(of change: GrepvineChange) -> String? {
        let key = change.key
        let version = change.version
        func fault(_ truth: String) -> String {
            "delivered \(change.kind) \(key) \(version), \(truth)"
        }
        // The fence of a command that was not applied rewrites a missing key as a tombstone.
        guard let calls = writes[key], !calls.isEmpty || change.kind == .delete else {
            return fault("but the key was never written")
        }
        if deletes[key]?.contains(version) == true {
            return change.kind == .delete ? nil : fault("which is a delete")
        }
        guard let document = documents[key]?[version] else { return nil }
        guard change.kind == .set else {
            return document.expiry == nil ? fault("which is a value without an expiry") : nil
        }
        if change.expiry != document.expiry { return fault("which has another expiry") }
        return change.value ?? document.text == document.text
            ? nil : fault("which has another value")
    }

    /// Whether the grep had to find the key: its committed version matches, and no write that may
    /// be newer explains its absence.
    ///
    /// - Parameter end: The latest time that a node's clock may have shown during the grep.
    func mustFind(_ key: GrepvineKey, _ query: GrepQuery, _ start: Start, end: GrepvineTime) -> Bool
    {
        func isFound(_ document: Document?) -> Bool {
            guard let document, document.expiry.map({ $0 > end }) ?? true else { return false }
            return Self.selects(query, document)
        }
        guard let committed = start.committed[key],
            candidates(for: committed, of: key).allSatisfy(isFound)
        else { return false }
        return (writes[key] ?? [:]).values.allSatisfy { write in
            write.version.map { $0 <= committed } ?? false || isFound(write.document)
        }
    }

    /// Whether a grep returns a key that has this value.
    static func selects(_ query: GrepQuery, value: [UInt8]) -> Bool {
        selects(query, Document(value, expiry: nil))
    }

    private static func selects(_ query: GrepQuery, _ document: Document) -> Bool {
        let isListing = query.pattern.isEmpty && query.options.inverted
        guard query.pattern != "^", !isListing else { return true }
        let text = EncodedValues.text(of: document.text)
        let hasMatch = Simulator.holds(text[...], Array(query.pattern.utf8))
        guard query.output == .keysWithoutMatch else { return hasMatch }
        return !hasMatch && !EncodedValues.isUnreadable(document.text)
    }
}
