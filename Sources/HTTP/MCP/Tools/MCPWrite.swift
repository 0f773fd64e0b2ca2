import GrepvineDistCore
import GrepvineDocuments
import GrepvineJSON
import GrepvineReports

/// A write or an edit. It fetches the key's prefix rule, reads the document if the new one depends
/// on it, and then writes on the condition that the version is unchanged (rule C1). An edit that
/// loses to a concurrent write starts again from the read; one with an unknown outcome does not.
struct MCPWrite: MCPToolRun {
    private enum Change {
        case replace([UInt8])
        case edit(TextEdit)
    }

    private enum Stage { case rule, read, write }

    private let key: GrepvineKey
    private let change: Change
    /// The version that the caller requires.
    private let version: GrepvineVersion?
    private var mustBeAbsent = false
    private var requestedType: GrepvineContentType?
    private var defaultType = GrepvineContentType.text
    private var lifetime: PrefixRule.Lifetime?
    private var rule = PrefixRule()
    private var stage = Stage.rule
    private var attempts = 0
    private var replacements: Int?

    static let maxAttempts = 100
    private static let maxDuration = Duration.seconds(10)

    init(writing arguments: MCPArguments) throws(GrepvineError) {
        key = try arguments.key()
        version = try arguments.version()
        var content = arguments.bytes("content")
        if arguments.text("encoding") == "base64" {
            guard let decoded = Base64.decoded(content) else {
                throw .badArgument("content is not valid Base64")
            }
            content = decoded
            defaultType = .bytes
        }
        change = .replace(content)
        mustBeAbsent = arguments.flag("if_absent")
        guard !mustBeAbsent || version == nil else {
            throw .badArgument("if_absent and version are mutually exclusive")
        }
        requestedType = [GrepvineContentType.text, .json, .bytes].first {
            $0.recordName == arguments.text("content_type")
        }
        guard let ttl = arguments.text("ttl") else { return }
        lifetime = PrefixRule.Lifetime(ttl)
        guard lifetime != nil else {
            throw .badArgument("ttl must be never, or a duration with a unit, such as 90s or 7d")
        }
    }

    init(editing arguments: MCPArguments) throws(GrepvineError) {
        key = try arguments.key()
        version = try arguments.version()
        change = .edit(
            try TextEdit(
                old: arguments.bytes("old_text"), new: arguments.bytes("new_text"),
                replacesAll: arguments.flag("replace_all")))
    }

    func start() -> MCPToolStep { .send(.prefixRule(key)) }

    mutating func receive(_ response: Response, elapsed: Duration) throws(GrepvineError)
        -> MCPToolStep
    {
        guard stage != .write else { return try conclude(response, elapsed: elapsed) }
        do throws(GrepvineError) {
            guard stage == .rule else {
                return try write(over: StoredEntry(document: response, of: key))
            }
            guard case .prefixRule(let found) = response else {
                throw GrepvineError(unexpected: response)
            }
            rule = found
            if case .replace(let value) = change, version == nil { return try write(value, nil) }
            return read()
        } catch {
            throw error.with(.notApplied)
        }
    }

    private mutating func read() -> MCPToolStep {
        stage = .read
        return .send(.get(key, .quorum))
    }

    private mutating func write(over entry: StoredEntry) throws(GrepvineError) -> MCPToolStep {
        guard version ?? entry.version == entry.version else { throw Self.changed }
        switch change {
        case .replace(let value): return try write(value, entry)
        case .edit(let edit):
            let (value, count) = try edit.applied(to: entry.value)
            replacements = count
            return try write(value, entry)
        }
    }

    /// Returns the write of a value, which replaces `entry` or is independent of the old value.
    private mutating func write(_ value: [UInt8], _ entry: StoredEntry?) throws(GrepvineError)
        -> MCPToolStep
    {
        var value = value
        let plan: DocumentPlan
        do throws(SchemaViolation) {
            var schema: DocumentSchema?
            if case .schema(let text)? = rule.validation {
                schema = try DocumentSchema(Array(text.utf8))
            }
            plan = DocumentPlan(
                type: requestedType, expiration: lifetime?.expiration,
                inheritedType: entry?.contentType ?? defaultType, isEdit: entry != nil,
                rule: (rule.lifetime?.duration, schema))
            value = try plan.check(value) ?? value
        } catch {
            throw .notApplied(GrepvineError.Code(rawValue: error.code), error.reason)
        }
        let type = plan.type
        let expiration = plan.expiration
        stage = .write
        attempts += 1
        guard entry != nil || mustBeAbsent else {
            return .send(.set(key, value: value, type, expiration, .quorum))
        }
        let precondition = VersionPrecondition(
            required: entry.map { .versions([$0.version]) }, excluded: mustBeAbsent ? .any : nil)
        let command = AtomicCommand(setting: value, type, expiration)
        return .send(.atomic(key, AtomicCommand(batching: [command], if: .meets(precondition))))
    }

    private mutating func conclude(_ response: Response, elapsed: Duration) throws(GrepvineError)
        -> MCPToolStep
    {
        switch WriteOutcome(response) {
        case .applied(let written, _): return .finish(result(written))
        case .unmet where mustBeAbsent:
            throw GrepvineError.preconditionFailed("the key already exists").with(.notApplied)
        case .unmet where version != nil: throw Self.changed.with(.notApplied)
        case .unmet: break
        case .failed(let failure):
            guard failure.code == .conflict, failure.isDefinite, replacements != nil else {
                throw failure
            }
        }
        guard attempts < Self.maxAttempts, elapsed < Self.maxDuration else {
            throw GrepvineError(
                .conflict, cause: "other clients changed the document in \(attempts) attempts",
                outcome: .notApplied)
        }
        return read()
    }

    private func result(_ written: GrepvineVersion) -> MCPResult {
        let name = MCPKeyText.encoded(key.bytes)
        let action = replacements.map { "Replaced \($0.counted("occurrence")) in" }
        return MCPResult(nil, lines: ["\(action ?? "Wrote") \(name) (version \(written))."]) {
            $0.member("key", name)
            $0.member("version", written.description)
            if let replacements { $0.member("replacements", replacements) }
        }
    }

    static let changed = GrepvineError.preconditionFailed(
        "the document no longer has that version, so it must be read again")
}

/// The meaning of the response to a set, a delete or a conditional batch of one such command.
enum WriteOutcome {
    /// The write took effect. `existed` is false for a delete of a key that had no value.
    case applied(GrepvineVersion, existed: Bool)
    /// The precondition did not hold.
    case unmet
    /// The message says whether the write may have been applied.
    case failed(GrepvineError)

    init(_ response: Response) {
        switch response {
        case .written(let receipt): self = .applied(receipt.version, existed: receipt.existed)
        case .atomic(.null, _): self = .unmet
        case .atomic(let reply, let version):
            guard case .error(let text, let cause) = reply.elements.last ?? reply else {
                self = .applied(version, existed: true)
                return
            }
            let code: GrepvineError.Code = cause == .tooLarge ? .tooLarge : .badRequest
            let message = text.hasPrefix("ERR ") ? String(text.dropFirst(4)) : text
            self = .failed(GrepvineError.notApplied(code, message).with(.notApplied))
        default:
            var failure = GrepvineError(unexpected: response)
            failure = failure.with(failure.outcome)
            if !failure.isDefinite { failure.message += ", so read the key before trying again" }
            self = .failed(failure)
        }
    }
}
