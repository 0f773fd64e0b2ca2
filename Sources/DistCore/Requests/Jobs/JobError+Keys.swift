/// The reasons for which a key keeps a match. A job counts such a key as `rejected`.
extension JobError {
    private enum KeyCode: String {
        case denied = "permission-denied"
        case manyDocuments = "many-documents"
        case hiddenName = "hidden-name"
        case keepsChanging = "keeps-changing"
        case runAgain = "run-again"
    }

    private init(_ code: KeyCode, _ key: GrepvineKey, _ reason: String) {
        // A job stores 300 bytes of a message, which must include the reason.
        let name = HiddenName(hitKey: key).map { "\($0)" } ?? "key \(key)"
        let shown = String(decoding: name.utf8.prefix(160), as: UTF8.self)
        self.init(code: code.rawValue, message: "\(shown): \(reason)")
    }

    /// Whether the error is about one key, and so is not merged with those about others.
    package var namesKey: Bool { KeyCode(rawValue: code) != nil }

    fileprivate static func denied(_ key: GrepvineKey, to user: String) -> JobError {
        JobError(.denied, key, "\(user) may not change it")
    }

    package static func keepsChanging(_ key: GrepvineKey) -> JobError {
        JobError(.keepsChanging, key, "its matches changed or moved before each attempt")
    }

    package static func tooManyElements(_ key: GrepvineKey) -> JobError {
        JobError(.runAgain, key, "too many elements match for one job with a condition on age")
    }

    package static func mayHaveShrunk(_ key: GrepvineKey) -> JobError {
        JobError(
            .runAgain, key, "this hash may be one document only because the job removed fields")
    }

    fileprivate static func manyDocuments(_ key: GrepvineKey) -> JobError {
        JobError(.manyDocuments, key, "it holds many documents, which would all expire")
    }

    fileprivate static func hiddenName(_ key: GrepvineKey, _ reason: String) -> JobError {
        JobError(.hiddenName, key, reason)
    }
}

extension GrepJob {
    /// Returns why the job leaves a hit of its `searchQuery`; nil if it does not. The count before a
    /// job and its workers both ask this.
    package func obstacle(to hit: GrepHit, for owner: JobOwner) -> JobError? {
        switch HiddenName(hitKey: hit.key) {
        case .lease?: return .hiddenName(hit.key, "it is held; end it with `grepvine leases break`")
        case .tag? where action != .delete: return .hiddenName(hit.key, "a tag can only be deleted")
        case nil where action != .delete && hit.selectedElements > 0: return .manyDocuments(hit.key)
        default:
            let isWritable = owner.writeScope?.contains(TagKey.authorizedName(of: hit.key).bytes)
            return isWritable == false ? .denied(hit.key, to: owner.name) : nil
        }
    }
}

extension GrepHit {
    /// In a hit of `GrepJob.searchQuery`, the number of selected documents if the key holds many,
    /// and 0 if the whole key is selected.
    package var selectedElements: Int { matches > 0 ? matchingLines : 0 }
}

extension [JobError] {
    /// Appends an error, which replaces a worker's earlier one of the same kind and adds its count.
    /// The oldest are dropped beyond `Job.maxErrors`.
    package mutating func add(_ error: JobError) {
        var error = error
        let index = firstIndex {
            $0.worker == error.worker && $0.code == error.code
                && (!error.namesKey || $0.message == error.message)
        }
        if let index { error.count += remove(at: index).count }
        self = suffix(Job.maxErrors - 1) + [error]
    }
}
