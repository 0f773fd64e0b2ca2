package import GrepvineDistCore

/// The test of a document that has changed since a job found it. It runs in the atomic command that
/// changes the document, so no writer can intervene, however fast it is (docs/design/jobs.md).
package struct Retest {
    /// The search's verdict on the current value.
    package enum Verdict {
        case noMatch
        case selects(DocumentSelection)
        /// The test would take too long for the node's thread, and is left to another search.
        case undecided
    }

    package typealias Tester = @Sendable (Retest) -> Verdict

    /// The encoded job.
    package let job: ArraySlice<UInt8>
    package let key: [UInt8]
    package let type: GrepvineContentType
    /// The stored bytes of a string or a root, or lines of a collection.
    package let bytes: [UInt8]
    /// Whether the lines are only some of the many documents of their collection.
    package let isExcerpt: Bool
    package let now: GrepvineTime
}

extension AtomicCommand {
    /// Creates a command that applies `action` to a key if it matches. Its reply is a
    /// `ChangeOutcome`.
    package init(retesting job: [UInt8], then action: AtomicCommand) {
        self.init(.retestKey, operands: [job] + action.arguments.map { Array($0) })
    }

    /// Creates a command that removes those elements of a removal that match. Its reply is a
    /// `ChangeOutcome`.
    package init(retesting job: [UInt8], removal: [UInt8]) {
        self.init(.retestElements, operands: [job, removal])
    }

    static let keyRetest = CommandDefinition.operation(
        .retestKey, traits: [.removes, .editsInPlace]
    ) {
        (value, arguments, context) throws(CommandFailure) in
        guard var type = value?.contentType, var bytes = value?.bytes else {
            return ChangeOutcome(isGone: true).reply
        }
        if type == GrepvineContentType.hash.chunked {
            let hash = try TableValue(value, .hash, context)
            if hash.count <= DocumentSelection.maxFieldsOfDocument,
                hash.bytes <= context.maxLoadSize
            {
                bytes = try hash.text()
                type = .hash
            }
        }
        let test = Retest(
            job: try arguments[1], key: context.key, type: type, bytes: bytes, isExcerpt: false,
            now: context.now)
        switch context.tester?(test) ?? .undecided {
        case .noMatch: return ChangeOutcome().reply
        case .selects(.key):
            return AtomicCommand(arguments.copies(from: 2)).apply(to: &value, context)
        case .selects(.elements), .undecided: return ChangeOutcome(isChanged: true).reply
        }
    }

    static let elementRetest = CommandDefinition.operation(
        .retestElements, traits: [.removes, .editsInPlace]
    ) { (value, arguments, context) throws(CommandFailure) in
        let removal = try ElementRemoval(decoding: arguments[2])
        // Only the value of a field and the score of a member can change.
        guard value?.contentType.unchunked == removal.type,
            removal.type == .hash || removal.type == .sortedSet
        else { return try removal.apply(to: &value, context).reply }
        let test = Retest(
            job: try arguments[1], key: context.key, type: removal.type,
            bytes: try removal.currentLines(in: value, context), isExcerpt: true, now: context.now)
        switch context.tester?(test) ?? .undecided {
        case .noMatch: return ChangeOutcome().reply
        case .selects(.elements(removals: let removals, isComplete: true)) where removals.count == 1:
            return try ElementRemoval(decoding: removals[0][...]).apply(to: &value, context).reply
        case .selects, .undecided: return ChangeOutcome(isChanged: true).reply
        }
    }
}
